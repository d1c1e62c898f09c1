//! Decides what the [keeper](super::keeper) does next.

use std::collections::BTreeSet;
use std::time::Duration;

use uuid::Uuid;

use tumen_model::cluster::member_name::{MemberName, REMOVED, RemovedAgents, WITHOUT_CERTIFICATE};
use tumen_model::cluster::trust::{AUTHORITIES, CERTIFICATES, Order};
use tumen_model::{Timestamp, VariableMeta};

/// How long agents have to take over a change before the next step.
const STEP: Duration = Duration::from_secs(5);
/// How long a removed server may still take part in the gossip, by which servers are added.
const SERVER_LEAVES: Duration = Duration::from_secs(60);

/// What the cluster has stored. All lists are sorted by their age, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) authorities: Vec<VariableMeta>,
    pub(super) gossip_keys: Vec<VariableMeta>,
    pub(super) orders: Vec<VariableMeta>,
    pub(super) certificates: Vec<VariableMeta>,
    pub(super) removed: Vec<VariableMeta>,
}

/// The next thing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    StoreAuthority,
    ReplaceAuthority,
    StoreGossipKey,
    AddGossipKey,
    /// Puts this key behind the newest one.
    RetireGossipKey(String),
    Delete(Vec<String>),
    Nothing,
}

/// Whom a certificate is for.
pub(super) fn member(meta: &VariableMeta) -> Option<MemberName> {
    let (_, name) = meta.path.rsplit_once('/')?;
    Some(MemberName::from(name))
}

/// Whether a removed agent has no valid certificate any more. One that was not written down expires in
/// time.
pub(super) fn is_forgotten(
    removed: &VariableMeta,
    valid: &[MemberName],
    now: Timestamp,
    ttl: Duration,
) -> bool {
    let name = removed.path.trim_start_matches(REMOVED).to_owned();
    if name == WITHOUT_CERTIFICATE || now.since(removed.create_time) < ttl {
        return false;
    }
    let removed = RemovedAgents::from_iter([name]);
    !valid.iter().any(|member| removed.includes(member))
}

/// `is_encrypted`: whether all gossip is.
pub(super) fn next_step(stored: &Stored, now: Timestamp, is_encrypted: bool) -> Step {
    let order = |order: Order| {
        stored
            .orders
            .iter()
            .find(|found| found.path == order.path())
    };
    let settled = |all: &[VariableMeta]| {
        let newest = all.iter().map(|meta| meta.modify_time).max();
        newest.is_none_or(|newest| now.since(newest) >= STEP)
    };
    let Some(newest) = stored.authorities.last() else {
        return Step::StoreAuthority;
    };
    if let Some(order) = order(Order::Authority) {
        return if newest.create_index > order.modify_index {
            Step::Delete(vec![order.path.clone()])
        } else {
            Step::ReplaceAuthority
        };
    }
    let old = &stored.authorities[..stored.authorities.len() - 1];
    if !old.is_empty() && settled(&stored.authorities) && !is_needed(old, stored) {
        return Step::Delete(old.iter().map(|meta| meta.path.clone()).collect());
    }

    // The key in use is the one that was written first.
    let mut keys: Vec<_> = stored.gossip_keys.iter().collect();
    keys.sort_by_key(|meta| meta.modify_index);
    if let Some(order) = order(Order::GossipKey).filter(|_| is_encrypted) {
        let is_new = |meta: &VariableMeta| meta.create_index > order.modify_index;
        return match keys.first() {
            None => Step::StoreGossipKey,
            Some(first) if is_new(first) => Step::Delete(vec![order.path.clone()]),
            Some(_) if !keys.iter().any(|meta| is_new(meta)) => Step::AddGossipKey,
            Some(first) if settled(&stored.gossip_keys) => {
                Step::RetireGossipKey(first.path.clone())
            }
            Some(_) => Step::Nothing,
        };
    }
    if keys.len() > 1 && settled(&stored.gossip_keys) {
        return Step::Delete(keys[1..].iter().map(|meta| meta.path.clone()).collect());
    }

    let is_server = |meta: &&VariableMeta| {
        let id = meta.path.trim_start_matches(REMOVED);
        id.parse::<Uuid>().is_ok() && now.since(meta.create_time) >= SERVER_LEAVES
    };
    match stored.removed.iter().find(is_server) {
        Some(gone) => Step::Delete(vec![gone.path.clone()]),
        None => Step::Nothing,
    }
}

/// Whether an agent that was not removed has a certificate of one of these authorities.
fn is_needed(authorities: &[VariableMeta], stored: &Stored) -> bool {
    let removed = stored.removed.iter();
    let removed = removed.map(|meta| meta.path.trim_start_matches(REMOVED).to_owned());
    let removed: RemovedAgents = removed.collect();
    let old = authorities.iter();
    let old: BTreeSet<_> = old
        .map(|meta| meta.path.trim_start_matches(AUTHORITIES))
        .collect();
    stored.certificates.iter().any(|meta| {
        let path = meta.path.trim_start_matches(CERTIFICATES);
        let authority = path.split('/').next().unwrap_or_default();
        old.contains(authority) && member(meta).is_some_and(|member| !removed.includes(&member))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::cluster::trust::{GOSSIP_KEYS, ORDERS};

    /// Variables with their indexes, which are also their times in seconds.
    struct Cluster {
        index: u64,
        stored: Stored,
    }

    impl Cluster {
        fn put(&mut self, path: &str) {
            self.index += 1;
            let index = self.index;
            let time = Timestamp::UNSET.plus(Duration::from_secs(index));
            let dir = self.dir(path);
            if let Some(found) = dir.iter_mut().find(|meta| meta.path == path) {
                (found.modify_index, found.modify_time) = (index, time);
                return;
            }
            dir.push(VariableMeta {
                path: path.to_owned(),
                create_index: index,
                modify_index: index,
                create_time: time,
                modify_time: time,
                ..VariableMeta::default()
            });
        }

        fn dir(&mut self, path: &str) -> &mut Vec<VariableMeta> {
            let stored = &mut self.stored;
            let dirs = [
                (AUTHORITIES, &mut stored.authorities),
                (GOSSIP_KEYS, &mut stored.gossip_keys),
                (ORDERS, &mut stored.orders),
                (CERTIFICATES, &mut stored.certificates),
                (REMOVED, &mut stored.removed),
            ];
            let mut dirs = dirs.into_iter();
            dirs.find(|(dir, _)| path.starts_with(dir)).unwrap().1
        }

        fn delete(&mut self, path: &str) {
            self.dir(path).retain(|meta| meta.path != path);
        }

        /// Carries out steps until there is nothing to do for now; returns them. `pass`: the seconds until
        /// then.
        fn settle(&mut self, pass: u64) -> Vec<Step> {
            self.index += pass;
            let mut steps = Vec::new();
            loop {
                let now = Timestamp::UNSET.plus(Duration::from_secs(self.index));
                let step = next_step(&self.stored, now, true);
                let name = self.index;
                match &step {
                    Step::Nothing => return steps,
                    Step::StoreAuthority => self.put(&format!("{AUTHORITIES}a")),
                    Step::ReplaceAuthority => self.put(&format!("{AUTHORITIES}{name}")),
                    Step::StoreGossipKey => {
                        self.put(&format!("{GOSSIP_KEYS}k"));
                        self.put(&Order::GossipKey.path());
                    }
                    Step::AddGossipKey => self.put(&format!("{GOSSIP_KEYS}{name}")),
                    Step::RetireGossipKey(path) => self.put(path),
                    Step::Delete(paths) => paths.iter().for_each(|path| self.delete(path)),
                }
                steps.push(step);
                assert!(steps.len() < 20, "{steps:?}");
            }
        }

        /// The names in a directory, in the order of their last change.
        fn names(&mut self, dir: &str) -> Vec<String> {
            let mut all = self.dir(dir).clone();
            all.sort_by_key(|meta| meta.modify_index);
            let names = all.iter().map(|meta| meta.path.trim_start_matches(dir));
            names.map(str::to_owned).collect()
        }
    }

    fn cluster() -> Cluster {
        let (index, stored) = (0, Stored::default());
        let mut cluster = Cluster { index, stored };
        assert_eq!(cluster.settle(0), [Step::StoreAuthority]);
        cluster
    }

    #[test]
    fn an_authority_is_trusted_until_no_agent_needs_it() {
        let mut cluster = cluster();
        cluster.put(&format!("{CERTIFICATES}a/first-1"));
        cluster.put(&format!("{CERTIFICATES}a/0a1b-2"));
        cluster.put(&Order::Authority.path());
        cluster.settle(0);
        let all = cluster.names(AUTHORITIES);
        assert_eq!((all.len(), all[0].as_str()), (2, "a"));

        let new = format!("{CERTIFICATES}{}/first-1", all[1]);
        cluster.put(&new);
        cluster.delete(&format!("{CERTIFICATES}a/first-1"));
        assert_eq!(cluster.settle(600), []);
        cluster.put(&format!("{REMOVED}0a1b"));
        cluster.settle(0);
        assert_eq!(cluster.names(AUTHORITIES), all[1..]);
    }

    #[test]
    fn a_gossip_key_is_installed_then_used_then_alone() {
        let mut cluster = cluster();
        cluster.put(&Order::GossipKey.path());
        cluster.settle(0);
        let keys = cluster.names(GOSSIP_KEYS);
        assert_eq!((keys.len(), keys[0].as_str()), (2, "k"));
        // Another agent is removed that may know the new key, too.
        cluster.put(&Order::GossipKey.path());
        cluster.settle(0);
        let newest = cluster.names(GOSSIP_KEYS).pop().unwrap();
        assert_ne!(newest, keys[1]);

        cluster.settle(5);
        for _ in 0..3 {
            cluster.settle(5);
        }
        assert_eq!(cluster.names(GOSSIP_KEYS), [newest]);
        assert_eq!(cluster.names(ORDERS), [""; 0]);
    }

    #[test]
    fn the_machine_of_a_removed_server_can_become_one_again() {
        let mut cluster = cluster();
        let id = format!("{REMOVED}{}", Uuid::from_u128(7));
        cluster.put(&id);
        cluster.put(&format!("{REMOVED}0a1b-2"));
        assert_eq!(cluster.settle(30), []);
        assert_eq!(cluster.settle(30), [Step::Delete(vec![id])]);
    }

    #[test]
    fn a_removed_agent_is_refused_until_its_certificate_has_expired() {
        let mut cluster = cluster();
        let (hour, later) = (
            Duration::from_secs(3600),
            Timestamp::UNSET.plus(Duration::from_secs(9000)),
        );
        for name in ["0a1b-2", "0a1b", "first-1", WITHOUT_CERTIFICATE] {
            cluster.put(&format!("{REMOVED}{name}"));
        }
        let check = |valid: &[&str], now| {
            let valid: Vec<_> = valid.iter().map(|name| MemberName::from(*name)).collect();
            let all = cluster.stored.removed.iter();
            let forgotten = all.filter(|meta| is_forgotten(meta, &valid, now, hour));
            forgotten.count()
        };
        assert_eq!(check(&["0a1b-2"], later), 1);
        assert_eq!(check(&["0a1b-3", "first-1"], later), 1);
        assert_eq!(check(&[], later), 3);
        assert_eq!(check(&[], Timestamp::UNSET.plus(hour)), 0);
    }
}
