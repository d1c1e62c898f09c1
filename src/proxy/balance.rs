//! The order in which the instances of a service are tried.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::routes::Target;

/// How long an instance that could not be reached is only tried after the others.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// The instances of one service, which take turns.
#[derive(Debug, Default)]
pub struct Targets {
    list: Vec<Target>,
    turn: AtomicUsize,
}

impl FromIterator<Target> for Targets {
    fn from_iter<I: IntoIterator<Item = Target>>(targets: I) -> Self {
        Self {
            list: targets.into_iter().collect(),
            turn: AtomicUsize::new(0),
        }
    }
}

impl Deref for Targets {
    type Target = [Target];

    fn deref(&self) -> &[Target] {
        &self.list
    }
}

/// Remembers which instances could not be reached.
#[derive(Default)]
pub(super) struct Balancer {
    /// Until when some addresses are avoided.
    avoided: Mutex<BTreeMap<String, Instant>>,
}

impl Balancer {
    /// All instances, the one to try first at the start: that with the id `preferred`, if it exists.
    pub(super) fn order<'a>(
        &self,
        targets: &'a Targets,
        preferred: Option<&str>,
        now: Instant,
    ) -> Vec<&'a Target> {
        let mut order: Vec<&Target> = targets.iter().collect();
        if !order.is_empty() {
            let turn = targets.turn.fetch_add(1, Ordering::Relaxed);
            order.rotate_left(turn % targets.len());
        }
        let avoided = self.avoided.lock();
        let is_avoided = |target: &Target| {
            let until = avoided.get(&target.address);
            until.is_some_and(|until| now < *until)
        };
        order.sort_by_key(|target| (is_avoided(target), Some(target.id.as_str()) != preferred));
        order
    }

    /// Remembers that an instance could not be reached. Returns whether that is new.
    pub(super) fn avoid(&self, address: &str, now: Instant) -> bool {
        let mut avoided = self.avoided.lock();
        avoided.retain(|_, until| now < *until);
        avoided
            .insert(address.to_string(), now + AVOIDED_FOR)
            .is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(names: &[&str]) -> Targets {
        let target = |name: &&str| Target {
            address: name.to_string(),
            id: name.to_uppercase(),
        };
        names.iter().map(target).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn each_service_has_its_own_turn() {
        let balancer = Balancer::default();
        let (web, api) = (targets(&["a", "b"]), targets(&["x", "y"]));
        let first =
            [&web, &api, &web, &api].map(|of| &balancer.order(of, None, Instant::now())[0].address);
        assert_eq!(first, ["a", "x", "b", "y"]);
    }

    #[tokio::test(start_paused = true)]
    async fn instances_take_turns_and_unreachable_ones_come_last() {
        let balancer = Balancer::default();
        let targets = targets(&["a", "b", "c"]);
        let order = |preferred| {
            let order = balancer.order(&targets, preferred, Instant::now());
            order.iter().map(|t| t.address.as_str()).collect::<String>()
        };
        assert_eq!(
            [order(None), order(None), order(None)],
            ["abc", "bca", "cab"]
        );
        balancer.avoid("b", Instant::now());
        assert_eq!(
            [order(None), order(None), order(None)],
            ["acb", "cab", "cab"]
        );
        assert_eq!([order(Some("C")), order(Some("B"))], ["cab", "cab"]);
        tokio::time::advance(AVOIDED_FOR).await;
        assert_eq!(order(Some("B")), "bca");
        assert!(
            balancer
                .order(&Targets::default(), None, Instant::now())
                .is_empty()
        );
    }
}
