//! The core's part of a push/pull exchange: provides the local state and merges the remote state.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use foca::{Member as SwimMember, State};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    core::{Actions, Core},
    handshake::{self, AgentInfo, JoinRefusal},
    identity::Identity,
    push_pull::{RemoteState, Summary},
    records::{MemberEntry, Stamp},
    swim::Effects,
};
use tumen_model::MemberRecord;

impl Core {
    /// This agent's info for the start of an exchange.
    pub(super) fn info(&self) -> AgentInfo {
        let own = self.records.get(&self.own);
        let own = own.expect("our own record is always there").record;
        let cluster = |record: &MemberRecord| record.server.as_ref().and_then(|s| s.cluster);
        let known = cluster(&own).or_else(|| {
            let mut alive = self.members.alive();
            alive.find_map(|member| cluster(&member.record))
        });
        AgentInfo::of(&own, known)
    }

    /// Whether the agent may be a member of our cluster.
    pub(super) fn check_join(&self, remote: &AgentInfo) -> Result<(), Box<JoinRefusal>> {
        handshake::check(&self.info(), remote, self.members.alive())
    }

    pub(super) fn summary(&self) -> Summary {
        let own = SwimMember::alive(*self.swim.identity());
        let others = self.swim.iter_membership_state().cloned();
        Summary {
            members: others.chain([own]).collect(),
            stamps: self.records.stamps(),
        }
    }

    /// The records that `remote` lacks, and the ids of those that we lack.
    pub(super) fn compare(&self, remote: &BTreeMap<Uuid, Stamp>) -> (Vec<MemberEntry>, Vec<Uuid>) {
        (self.records.newer_than(remote), self.records.wanted(remote))
    }

    pub(super) fn records_of(&self, ids: &[Uuid]) -> Vec<MemberEntry> {
        ids.iter().filter_map(|id| self.records.get(id)).collect()
    }

    pub(super) fn merge(&mut self, remote: RemoteState, now: Instant) -> Actions {
        let mut actions = Actions::default();
        let mut effects = Effects::default();
        self.raise_generation(&remote.members, &mut effects);
        let known: BTreeMap<SocketAddr, SwimMember<Identity>> = self
            .swim
            .iter_membership_state()
            .map(|member| (member.id().addr, member.clone()))
            .collect();
        let own = *self.swim.identity();
        // Reports that other members are down are not trusted: this member probes them itself.
        let is_accepted = |member: &SwimMember<Identity>| {
            if member.id().addr == own.addr {
                *member.id() == own
            } else {
                member.state() != State::Down
            }
        };
        let news: Vec<_> = remote
            .members
            .into_iter()
            .filter(|m| is_accepted(m) && known.get(&m.id().addr) != Some(m))
            .collect();
        let broadcast = news.len() <= 64 || known.len() <= 500;
        let applied = self
            .swim
            .apply_many(news.into_iter(), broadcast, &mut effects);
        if let Err(error) = applied {
            tracing::debug!(target: "gossip", %error, "could not merge the remote members");
        }
        let active = self.swim.iter_members().map(|member| member.id().addr);
        let active: BTreeSet<_> = active.chain([own.addr]).collect();
        for entry in remote.records {
            let (id, addr) = (entry.record.id, entry.record.serf_addr);
            // The record of a member that this agent has never seen active would never be reaped.
            let known = active.contains(&addr) || self.records.get(&id).is_some();
            if known && self.records.offer(entry.clone()) {
                self.broadcast(&entry);
            }
        }
        self.apply(effects, now, &mut actions);
        actions
    }

    /// If others know a higher generation of our address, ours must be higher still. Otherwise they
    /// would respond to every datagram of ours with "you are down".
    fn raise_generation(&mut self, members: &[SwimMember<Identity>], effects: &mut Effects) {
        let own = *self.swim.identity();
        let ours = members.iter().map(SwimMember::id);
        let ours = ours.filter(|id| id.addr == own.addr);
        let newest = ours.map(|id| id.generation).max();
        if let Some(generation) = newest.filter(|generation| *generation > own.generation) {
            let next = Identity {
                generation: generation.saturating_add(1),
                ..own
            };
            if let Err(error) = self.swim.change_identity(next, &mut *effects) {
                tracing::warn!(target: "gossip", %error, "could not change the SWIM identity");
            }
        }
    }
}
