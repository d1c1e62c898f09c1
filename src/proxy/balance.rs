//! The order in which the instances of a service are tried.

use std::collections::{BTreeMap, VecDeque};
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
    /// If their weights differ: how far each is behind its share.
    credits: Option<Mutex<Vec<i64>>>,
}

impl FromIterator<Target> for Targets {
    /// Leaves out those without weight.
    fn from_iter<I: IntoIterator<Item = Target>>(targets: I) -> Self {
        let list: Vec<_> = targets.into_iter().filter(|one| one.weight > 0).collect();
        let is_uneven = list.iter().any(|one| one.weight != list[0].weight);
        Self {
            credits: is_uneven.then(|| Mutex::new(vec![0; list.len()])),
            list,
            turn: AtomicUsize::new(0),
        }
    }
}

impl Targets {
    /// The position of the one whose turn it is.
    fn take_turn(&self) -> usize {
        let Some(credits) = &self.credits else {
            return self.turn.fetch_add(1, Ordering::Relaxed) % self.len().max(1);
        };
        let (mut credits, mut total, mut best) = (credits.lock(), 0, 0);
        for (at, target) in self.iter().enumerate() {
            credits[at] += i64::from(target.weight);
            total += i64::from(target.weight);
            if credits[at] > credits[best] {
                best = at;
            }
        }
        credits[best] -= total;
        best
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
        order.rotate_left(targets.take_turn());
        let mut avoided = self.avoided.lock();
        if avoided.is_empty() && preferred.is_none() {
            return order;
        }
        avoided.retain(|_, until| now < *until);
        let is_avoided = |target: &Target| avoided.contains_key(&target.address);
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

/// The instances that are left to try.
///
/// A dead machine and a full listen queue both drop handshakes. So an attempt to connect is short, which
/// lets others have their turn, and those that were silent are tried again for a long time.
pub(super) struct Attempts<'a> {
    left: VecDeque<&'a Target>,
    began: Instant,
    patience: Duration,
}

impl<'a> Attempts<'a> {
    pub(super) fn new(order: Vec<&'a Target>, began: Instant, patience: Duration) -> Self {
        Self {
            left: order.into(),
            began,
            patience,
        }
    }

    pub(super) fn next(&mut self) -> Option<&'a Target> {
        self.left.pop_front()
    }

    /// Records that an instance has not answered in time.
    pub(super) fn again(&mut self, target: &'a Target, now: Instant) {
        if now.saturating_duration_since(self.began) < self.patience {
            self.left.push_back(target);
        } else {
            self.left.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(names: &[&str]) -> Targets {
        let target = |name: &&str| Target::new(name.to_string(), name.to_uppercase());
        names.iter().map(target).collect()
    }

    #[test]
    fn weights_are_shares_that_take_turns() {
        let weighted = |(name, weight): (&str, u32)| Target {
            weight,
            ..Target::new(name.to_string(), String::new())
        };
        let targets = Targets::from_iter([("a", 300), ("b", 200), ("c", 0)].map(weighted));
        let turns = (0..10).map(|_| targets[targets.take_turn()].address.as_str());
        assert_eq!(turns.collect::<String>(), "ababaababa");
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
