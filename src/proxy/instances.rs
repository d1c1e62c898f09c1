//! Which instances of a service a request may go to.
//!
//! Pure.

use tumen_model::service::ServiceHealth;
use tumen_model::{NodeId, ServiceRegistration};

/// What an instance must have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    pub tag: Option<String>,
    pub datacenter: Option<String>,
}

/// Where requests come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub node: NodeId,
    pub datacenter: String,
}

impl Origin {
    /// The distance to an instance: the same node, the same datacenter, or farther.
    fn distance(&self, instance: &ServiceRegistration) -> u8 {
        if instance.node_id == self.node {
            0
        } else if instance.datacenter == self.datacenter {
            1
        } else {
            2
        }
    }
}

/// Whether requests may go to an instance.
pub fn works(instance: &ServiceRegistration) -> bool {
    instance.health != ServiceHealth::Critical
}

/// The instances that work and pass `filter`, nearest first. `random` orders those that are equally
/// near.
pub fn choose<'a>(
    instances: &'a [ServiceRegistration],
    filter: &Filter,
    origin: &Origin,
    random: impl Fn() -> u64,
) -> Vec<&'a ServiceRegistration> {
    let same = |wanted: &Option<String>, is: &str| {
        let wanted = wanted.as_ref();
        wanted.is_none_or(|wanted| wanted.eq_ignore_ascii_case(is))
    };
    let mut chosen: Vec<_> = instances
        .iter()
        .filter(|instance| works(instance))
        .filter(|instance| same(&filter.datacenter, &instance.datacenter))
        .filter(|instance| {
            filter.tag.is_none() || instance.tags.iter().any(|tag| same(&filter.tag, tag))
        })
        .collect();
    chosen.sort_by_cached_key(|instance| (origin.distance(instance), random()));
    chosen
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::catalog::testing::instance;

    fn origin() -> Origin {
        Origin {
            node: NodeId(uuid::Uuid::from_u128(1)),
            datacenter: "dc1".to_string(),
        }
    }

    fn addresses(filter: &Filter, instances: &[ServiceRegistration], seed: u64) -> Vec<String> {
        let next = Cell::new(seed);
        let random = || {
            next.set(next.get().wrapping_mul(6_364_136_223_846_793_005) + 1);
            next.get() >> 33
        };
        let chosen = choose(instances, filter, &origin(), random);
        chosen.iter().map(|i| i.address.clone()).collect()
    }

    #[test]
    fn near_instances_come_first_and_equally_near_ones_in_any_order() {
        let instances = [
            instance("10.0.0.4", 4, "dc2"),
            instance("10.0.0.2", 2, "dc1"),
            instance("10.0.0.3", 3, "dc1"),
            instance("10.0.0.1", 1, "dc1"),
        ];
        let orders: std::collections::BTreeSet<_> = (0..20)
            .map(|seed| addresses(&Filter::default(), &instances, seed))
            .collect();
        assert_eq!(
            orders.into_iter().collect::<Vec<_>>(),
            [
                ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"],
                ["10.0.0.1", "10.0.0.3", "10.0.0.2", "10.0.0.4"],
            ]
        );
    }

    #[test]
    fn only_instances_that_work_and_pass_the_filter_are_chosen() {
        let mut instances = [
            instance("10.0.0.1", 1, "dc1"),
            instance("10.0.0.2", 2, "dc1"),
            instance("10.0.0.3", 3, "dc2"),
            instance("10.0.0.4", 4, "dc1"),
        ];
        instances[0].health = ServiceHealth::Critical;
        instances[1].health = ServiceHealth::Warning;
        for tagged in [0, 1, 2] {
            instances[tagged].tags = vec!["Primary".to_string()];
        }
        let found = |tag: Option<&str>, datacenter: Option<&str>| {
            let filter = Filter {
                tag: tag.map(str::to_string),
                datacenter: datacenter.map(str::to_string),
            };
            addresses(&filter, &instances, 1).len()
        };
        assert_eq!(found(None, None), 3);
        assert_eq!(found(Some("primary"), None), 2);
        assert_eq!(found(None, Some("DC1")), 2);
        assert_eq!(found(Some("primary"), Some("dc1")), 1);
        assert_eq!(found(Some("other"), None), 0);
    }
}
