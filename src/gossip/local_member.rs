//! Operations of the local agent and its operator: updates of its own record, leaves, forced
//! leaves, and the defence of its own record against newer ones.

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use super::{
    core::{Actions, Core},
    records::{MemberEntry, Presence, RecordError},
    swim::{Effects, Swim},
};
use tumen_model::MemberRecord;

/// The shortest time between two new versions of our record while another agent claims our id or
/// address.
const CONFLICT_INTERVAL: Duration = Duration::from_secs(10);

impl Core {
    /// Changes our own record and raises its version.
    pub(super) fn update(
        &mut self,
        change: impl FnOnce(&mut MemberRecord),
        now: Instant,
    ) -> Result<Actions, RecordError> {
        if let Some(mut entry) = self.records.get(&self.own) {
            change(&mut entry.record);
            entry.record.id = self.own;
            entry.record.version += 1;
            self.publish(entry)?;
        }
        let mut actions = Actions::default();
        self.apply(Effects::default(), now, &mut actions);
        Ok(actions)
    }

    /// Forces the members with this name out. `false` if there are none.
    pub(super) fn force_leave(&mut self, name: &str, prune: bool, now: Instant) -> (bool, Actions) {
        let presence = if prune {
            Presence::Pruned
        } else {
            Presence::ForcedLeave
        };
        let entries = self.records.all().into_iter();
        let targets: Vec<Uuid> = entries
            .filter(|entry| entry.record.id != self.own && is_named(&entry.record, name))
            .map(|entry| entry.record.id)
            .collect();
        for id in &targets {
            if let Some(entry) = self.records.force(*id, presence) {
                self.broadcast(&entry);
            }
        }
        let mut actions = Actions::default();
        self.apply(Effects::default(), now, &mut actions);
        (!targets.is_empty(), actions)
    }

    /// Announces that this agent is about to leave.
    pub(super) fn announce_leave(&mut self, now: Instant) -> Result<Actions, RecordError> {
        if let Some(mut entry) = self.records.get(&self.own) {
            entry.record.version += 1;
            entry.presence = Presence::Leaving;
            self.publish(entry)?;
        }
        Ok(self.gossip(now))
    }

    /// Leaves. Afterwards, only [`Core::gossip`] may be called.
    pub(super) fn leave(&mut self, now: Instant) -> Actions {
        self.with_swim(now, |swim, effects| swim.leave_cluster(effects))
    }

    /// Sends the pending updates at once.
    pub(super) fn gossip(&mut self, now: Instant) -> Actions {
        self.with_swim(now, |swim, effects| swim.gossip(effects))
    }

    fn with_swim(
        &mut self,
        now: Instant,
        act: impl FnOnce(&mut Swim, &mut Effects) -> Result<(), foca::Error>,
    ) -> Actions {
        let mut effects = Effects::default();
        if let Err(error) = act(&mut self.swim, &mut effects) {
            tracing::debug!(target: "gossip", %error, "could not gossip");
        }
        let mut actions = Actions::default();
        self.apply(effects, now, &mut actions);
        actions
    }

    /// Replaces our own record and broadcasts it.
    pub(super) fn publish(&mut self, entry: MemberEntry) -> Result<(), RecordError> {
        entry.encode()?; // refuses a record that does not fit into a datagram
        self.records.set_own(entry.clone());
        self.broadcast(&entry);
        Ok(())
    }

    pub(super) fn broadcast(&mut self, entry: &MemberEntry) {
        let added = entry.encode().map(|bytes| self.swim.add_broadcast(&bytes));
        if let Err(error) = added {
            let name = &entry.record.name;
            tracing::warn!(target: "gossip", name, %error, "could not broadcast a member record");
        }
    }

    /// Raises the version of our record if others hold a newer one that supersedes it: ours from an
    /// earlier start, a forced leave, or the record of a previous agent at our address whose clock
    /// was ahead of ours.
    pub(super) fn defend_own_record(&mut self, now: Instant) {
        let Some(conflict) = self.records.conflict() else {
            return;
        };
        let Some(mut entry) = self.records.get(&self.own) else {
            return;
        };
        if entry.presence != Presence::Present {
            return; // we are leaving: the newer record may stand
        }
        let elsewhere = conflict.addr != entry.record.serf_addr;
        let duplicate_id = elsewhere && conflict.stamp.presence == Presence::Present;
        if duplicate_id || conflict.id != self.own {
            // If the other agent is alive, it raises its version in turn, and so on without end.
            if now < self.next_conflict {
                return;
            }
            self.next_conflict = now + CONFLICT_INTERVAL;
        }
        if duplicate_id {
            let other = conflict.addr;
            tracing::warn!(target: "gossip", id = %self.own, %other, "another agent has our id");
        }
        entry.record.version = conflict.stamp.version + 1;
        if let Err(error) = self.publish(entry) {
            tracing::warn!(target: "gossip", %error, "could not renew our own record");
        }
    }
}

/// Whether the member has this `name`, which may have the form `name.region`, as servers use it.
fn is_named(record: &MemberRecord, name: &str) -> bool {
    let region = name
        .strip_prefix(&record.name)
        .and_then(|rest| rest.strip_prefix('.'));
    record.name == name || region == Some(&record.region)
}
