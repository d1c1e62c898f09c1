//! The list of members with their status, derived from SWIM's states and the records.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use foca::State;
use tokio::time::Instant;
use uuid::Uuid;

use super::records::{MemberEntry, Presence};
use tumen_env::Metrics;
use tumen_model::{Member, MemberStatus, Members};

/// How long a failed server stays in the list.
pub(super) const REAP_SERVER_AFTER: Duration = Duration::from_secs(72 * 3600);

/// How long a failed client, or a member that has left, stays in the list.
const REAP_OTHER_AFTER: Duration = Duration::from_secs(24 * 3600);

/// A failed member that is alive again within this time counts as flapping.
const FLAP_TIME: Duration = Duration::from_secs(60);

/// The members as last published, and since when each has its status.
pub(super) struct MemberList {
    members: BTreeMap<Uuid, (Member, Instant)>,
    metrics: Metrics,
}

impl MemberList {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self {
            members: BTreeMap::new(),
            metrics,
        }
    }

    pub(super) fn members(&self) -> Members {
        self.members
            .iter()
            .map(|(id, (member, _))| (*id, member.clone()))
            .collect()
    }

    /// Updates the list; returns whether anything has changed.
    pub(super) fn update(
        &mut self,
        own: Uuid,
        states: &BTreeMap<SocketAddr, State>,
        records: &[MemberEntry],
        now: Instant,
    ) -> bool {
        // An address has one agent: the one with the newest record.
        let mut newest: BTreeMap<SocketAddr, &MemberEntry> = BTreeMap::new();
        for entry in records {
            let held = newest.entry(entry.record.serf_addr).or_insert(entry);
            if entry.record.id == own || entry.record.version > held.record.version {
                *held = entry;
            }
        }
        let mut next = BTreeMap::new();
        for entry in newest.into_values() {
            let id = entry.record.id;
            let before = self.members.get(&id);
            let state = states.get(&entry.record.serf_addr);
            let Some(status) = status(entry, id == own, state, before.is_some()) else {
                continue;
            };
            let since = match before {
                Some((member, since)) if member.status == status => *since,
                Some(_) | None => now,
            };
            let record = entry.record.clone();
            next.insert(id, (Member { record, status }, since));
        }
        self.count_flaps(&next, now);
        let changed = self.log_changes(&next);
        self.members = next;
        changed
    }

    fn count_flaps(&self, next: &BTreeMap<Uuid, (Member, Instant)>, now: Instant) {
        let flapped = |(id, (member, since)): &(&Uuid, &(Member, Instant))| {
            let recently = now.saturating_duration_since(*since) < FLAP_TIME;
            let back = next.get(id).map(|(member, _)| member.status) == Some(MemberStatus::Alive);
            member.status == MemberStatus::Failed && recently && back
        };
        let flaps = self.members.iter().filter(flapped).count();
        if flaps > 0 {
            self.metrics.count("tumen.gossip.flaps", &[], flaps as f64);
        }
    }

    /// Logs each change of status; returns whether anything has changed.
    fn log_changes(&self, next: &BTreeMap<Uuid, (Member, Instant)>) -> bool {
        let mut changed = false;
        for (id, (member, _)) in next {
            let before = self.members.get(id).map(|(member, _)| member);
            changed |= before != Some(member);
            if before.map(|before| before.status) == Some(member.status) {
                continue;
            }
            let (name, addr) = (&member.record.name, member.record.serf_addr);
            match member.status {
                MemberStatus::Alive => {
                    tracing::info!(target: "gossip", %name, %addr, "member joined");
                }
                MemberStatus::Leaving => {
                    tracing::info!(target: "gossip", %name, %addr, "member is leaving");
                }
                MemberStatus::Left => tracing::info!(target: "gossip", %name, %addr, "member left"),
                MemberStatus::Failed => {
                    tracing::warn!(target: "gossip", %name, %addr, "member failed");
                }
            }
        }
        changed || self.members.keys().any(|id| !next.contains_key(id))
    }

    /// The members that have failed or left long enough ago to be removed.
    pub(super) fn reap(&self, now: Instant) -> Vec<Uuid> {
        let expired = |(_, (member, since)): &(&Uuid, &(Member, Instant))| {
            let limit = match member.status {
                MemberStatus::Alive | MemberStatus::Leaving => return false,
                MemberStatus::Failed if member.record.server.is_some() => REAP_SERVER_AFTER,
                MemberStatus::Failed | MemberStatus::Left => REAP_OTHER_AFTER,
            };
            now.saturating_duration_since(*since) >= limit
        };
        let expired = self.members.iter().filter(expired);
        expired.map(|(id, _)| *id).collect()
    }

    /// The members that are alive, this agent included.
    pub(super) fn alive(&self) -> impl Iterator<Item = &Member> {
        let members = self.members.values().map(|(member, _)| member);
        members.filter(|m| m.status == MemberStatus::Alive)
    }

    /// The addresses of the failed members.
    pub(super) fn failed(&self) -> Vec<SocketAddr> {
        let members = self.members.values().map(|(member, _)| member);
        let failed = members.filter(|m| m.status == MemberStatus::Failed);
        failed.map(|member| member.record.serf_addr).collect()
    }

    /// The address of an active member whose record is missing.
    pub(super) fn without_record(
        &self,
        states: &BTreeMap<SocketAddr, State>,
        records: &[MemberEntry],
    ) -> Option<SocketAddr> {
        let known: BTreeSet<_> = records.iter().map(|e| e.record.serf_addr).collect();
        let mut active = states.iter().filter(|(_, state)| **state != State::Down);
        active
            .find(|(addr, _)| !known.contains(addr))
            .map(|(addr, _)| *addr)
    }
}

/// The status to show. `None`: not a member, as far as this agent can tell. `known`: it is in the
/// list already.
fn status(
    entry: &MemberEntry,
    own: bool,
    state: Option<&State>,
    known: bool,
) -> Option<MemberStatus> {
    if entry.presence == Presence::Pruned && !own {
        return None;
    }
    let active = own || matches!(state, Some(State::Alive | State::Suspect));
    let present = entry.presence == Presence::Present;
    match (active, present) {
        (true, true) => Some(MemberStatus::Alive),
        // A living member that was forced out is about to refute that.
        (true, false) if entry.presence == Presence::ForcedLeave => Some(MemberStatus::Left),
        (true, false) => Some(MemberStatus::Leaving),
        // A record that was received from another member does not make a member without a SWIM
        // state.
        (false, _) if !known && state.is_none() => None,
        (false, true) => Some(MemberStatus::Failed),
        (false, false) => Some(MemberStatus::Left),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::records::tests::record, *};

    fn entry(number: u128, presence: Presence) -> MemberEntry {
        MemberEntry {
            record: record(number, 1),
            presence,
        }
    }

    #[test]
    fn the_status_follows_from_swim_state_and_record() {
        use MemberStatus::{Alive, Failed, Leaving, Left};
        let check = |presence, state: Option<State>, known, expected: Option<MemberStatus>| {
            let shown = status(&entry(2, presence), false, state.as_ref(), known);
            assert_eq!(shown, expected, "{presence:?} {state:?} {known}");
        };
        check(Presence::Present, Some(State::Alive), false, Some(Alive));
        check(Presence::Present, Some(State::Suspect), true, Some(Alive));
        check(Presence::Present, Some(State::Down), true, Some(Failed));
        check(Presence::Present, None, false, None);
        check(Presence::Present, None, true, Some(Failed));
        check(Presence::Leaving, Some(State::Alive), true, Some(Leaving));
        check(Presence::Leaving, Some(State::Down), true, Some(Left));
        check(Presence::ForcedLeave, Some(State::Down), true, Some(Left));
        check(Presence::Pruned, Some(State::Down), true, None);
    }

    #[test]
    fn a_new_agent_at_an_old_address_replaces_its_predecessor() {
        let mut list = MemberList::new(tumen_env::Env::sim(1).metrics);
        let mut successor = entry(3, Presence::Present);
        successor.record.serf_addr = record(2, 1).serf_addr;
        successor.record.version = 2;
        let states = BTreeMap::from([(record(2, 1).serf_addr, State::Alive)]);
        list.update(
            Uuid::from_u128(1),
            &states,
            &[entry(2, Presence::Present), successor],
            Instant::now(),
        );
        let members = list.members();
        assert_eq!(members.keys().collect::<Vec<_>>(), [&Uuid::from_u128(3)]);
    }
}
