//! A gossip member without I/O: SWIM (foca), the member records, the timers, and the anti-entropy.
//!
//! In: datagrams, due timers, the remote state from an exchange ([`merge`](super::merge)), and
//! requests of the local agent ([`local_member`](super::local_member)). Out: [`Actions`], which the
//! event loop performs. The current time is always an argument.
//!
//! Invariants:
//! - a refuted suspicion never ends in a failure (see [`Core::is_refuted`]);
//! - foca's timers may be delivered late, but are never dropped;
//! - a report that another member is down is not trusted: this member probes it itself;
//! - a member that was disconnected forgets which members it considered down (see
//!   [`Core::restart_swim`]).

use std::{
    collections::{BTreeMap, BinaryHeap},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use foca::{Identity as _, Member as SwimMember, Message, State, Timer};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    digest,
    identity::Identity,
    keyring::Keyring,
    local_health::LocalHealth,
    member_list::MemberList,
    records::{MemberEntry, Presence, RecordError, Records},
    swim::{self, Effects, Header, ScheduledTimer, Swim, config},
};
use tumen_env::{Entropy, Env, Metrics};
use tumen_model::{MemberRecord, Members};

/// How often [`Core::maintain`] runs.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

/// Two members whose digests differ although nothing has changed for this long exchange state.
const QUIET: Duration = Duration::from_secs(3);

/// The shortest time between two such exchanges.
const REPAIR_INTERVAL: Duration = Duration::from_secs(5);

/// How often a failed member is contacted again.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(10);

/// How often state is exchanged with a random member; the longest interval is twice as long.
const PUSH_PULL_INTERVAL: Duration = Duration::from_secs(60);

/// The suspicion timeout for a member whose port refuses connections. Others may still reach it, and
/// an agent that only restarts is back by then.
const REFUSED_TIMEOUT: Duration = Duration::from_secs(1);

/// The actions that the event loop must perform.
#[derive(Default)]
pub(super) struct Actions {
    pub(super) datagrams: Vec<(SocketAddr, Vec<u8>)>,
    /// Members to exchange state with over TCP.
    pub(super) exchanges: Vec<SocketAddr>,
    /// Unanswered probes, to be repeated over TCP.
    pub(super) tcp_probes: Vec<(SocketAddr, Vec<u8>)>,
    /// The members, if anything about them has changed.
    pub(super) members: Option<Members>,
}

pub(super) struct Core {
    pub(super) swim: Swim,
    pub(super) records: Records,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) metrics: Metrics,
    pub(super) own: Uuid,
    /// A hash of our region. Datagrams with another one are dropped.
    region_tag: u16,
    keys: Keyring,
    timers: BinaryHeap<ScheduledTimer>,
    /// The timer of the periodic gossip, while there is nothing to gossip.
    idle_gossip: Option<ScheduledTimer>,
    timer_count: u64,
    health: LocalHealth,
    pub(super) members: MemberList,
    /// A hash of the state that all members must agree on: the active members and their records.
    pub(super) digest: u64,
    /// The cluster size that foca is configured for.
    configured_size: usize,
    changed_at: Instant,
    next_maintenance: Instant,
    next_repair: Instant,
    next_reconnect: Instant,
    next_push_pull: Instant,
    pub(super) next_conflict: Instant,
}

impl Core {
    pub(super) fn new(
        record: MemberRecord,
        generation: u32,
        keys: Keyring,
        env: &Env,
    ) -> Result<(Self, Actions), RecordError> {
        let (own, now) = (record.id, env.clock.now());
        let identity = Identity {
            addr: record.serf_addr,
            generation,
        };
        let records = Records::new(own);
        let mut core = Self {
            swim: swim::new(identity, 1, &env.entropy, &records),
            records,
            entropy: env.entropy.clone(),
            metrics: env.metrics.clone(),
            own,
            region_tag: digest::region_tag(&record.region),
            keys,
            timers: BinaryHeap::new(),
            idle_gossip: None,
            timer_count: 0,
            health: LocalHealth::default(),
            members: MemberList::new(env.metrics.clone()),
            digest: 0,
            configured_size: 1,
            changed_at: now,
            next_maintenance: now + MAINTENANCE_INTERVAL,
            next_repair: now,
            next_reconnect: now + RECONNECT_INTERVAL,
            next_push_pull: now + PUSH_PULL_INTERVAL + env.entropy.jitter(PUSH_PULL_INTERVAL),
            next_conflict: now,
        };
        let mut actions = Actions::default();
        core.publish(MemberEntry {
            record,
            presence: Presence::Present,
        })?;
        core.apply(Effects::default(), now, &mut actions);
        Ok((core, actions))
    }

    /// When [`Core::tick`] has something to do.
    pub(super) fn next_due(&self) -> Instant {
        self.timers.peek().map_or(self.next_maintenance, |timer| {
            timer.at.min(self.next_maintenance)
        })
    }

    /// Handles a datagram that was received over UDP or, if `over_tcp`, over TCP.
    pub(super) fn datagram(
        &mut self,
        bytes: &[u8],
        from: SocketAddr,
        over_tcp: bool,
        now: Instant,
    ) -> Actions {
        let mut actions = Actions::default();
        if let Err(reason) = self.handle_datagram(bytes, from, over_tcp, now, &mut actions) {
            self.metrics
                .incr("tumen.gossip.dropped", &[("reason", reason)]);
        }
        actions
    }

    /// An error is the reason why the datagram was dropped.
    fn handle_datagram(
        &mut self,
        bytes: &[u8],
        from: SocketAddr,
        over_tcp: bool,
        now: Instant,
        actions: &mut Actions,
    ) -> Result<(), &'static str> {
        let Some(plaintext) = swim::unseal(&self.keys, bytes) else {
            self.keys.warn_undecryptable(from, now);
            return Err("key");
        };
        let (digest, quiet, body) = swim::open(self.region_tag, &plaintext).ok_or("foreign")?;
        let header = swim::header(body).ok_or("malformed")?;
        // The response would be fifty times as large, and a forged source address would direct it
        // at another machine.
        if header.message == Message::Announce && !self.knows(header.src.addr) {
            return Err("stranger");
        }
        self.health.received(&header, over_tcp);
        let mut effects = Effects::default();
        let handled = self.swim.handle_data(body, &mut effects);
        if handled.is_ok() && digest != self.digest && quiet >= QUIET && self.quiet(now) >= QUIET {
            // The datagram's own source address may be that of a gateway.
            self.repair(header.src.addr, now, actions);
        }
        self.apply(effects, now, actions);
        handled.map_err(|error| {
            tracing::debug!(target: "gossip", %from, %error, "dropped a datagram");
            "malformed"
        })
    }

    fn knows(&self, addr: SocketAddr) -> bool {
        let mut members = self.swim.iter_membership_state();
        members.any(|member| member.id().addr == addr)
    }

    /// Handles a datagram that was received over TCP; returns the replies.
    pub(super) fn tcp_datagram(
        &mut self,
        bytes: &[u8],
        from: SocketAddr,
        now: Instant,
    ) -> (Vec<Vec<u8>>, Actions) {
        let mut actions = self.datagram(bytes, from, true, now);
        let (replies, others): (Vec<_>, Vec<_>) =
            actions.datagrams.drain(..).partition(|(to, _)| *to == from);
        actions.datagrams = others;
        (
            replies.into_iter().map(|(_, bytes)| bytes).collect(),
            actions,
        )
    }

    /// The machine at `addr` refused a connection: nothing listens on the port.
    pub(super) fn port_refused(&mut self, addr: SocketAddr) {
        self.health.port_refused(addr);
    }

    /// Delivers all due timers.
    pub(super) fn tick(&mut self, now: Instant) -> Actions {
        let mut actions = Actions::default();
        let mut effects = Effects::default();
        self.health
            .timers_ran(now.saturating_duration_since(self.next_due()));
        while self.timers.peek().is_some_and(|timer| timer.at <= now) {
            let Some(timer) = self.timers.pop() else {
                break;
            };
            let Some(timer) = self.expire(timer, now, &mut actions) else {
                continue;
            };
            if let Err(error) = self.swim.handle_timer(timer, &mut effects) {
                tracing::debug!(target: "gossip", %error, "foca refused a timer");
            }
        }
        if now >= self.next_maintenance {
            self.next_maintenance = now + MAINTENANCE_INTERVAL;
            self.maintain(now, &mut effects, &mut actions);
        }
        self.apply(effects, now, &mut actions);
        actions
    }

    /// Returns the timer if it must be delivered to foca now. `None`: there is nothing to gossip,
    /// or the suspicion was refuted or needs more time.
    fn expire(
        &mut self,
        mut scheduled: ScheduledTimer,
        now: Instant,
        actions: &mut Actions,
    ) -> Option<Timer<Identity>> {
        if matches!(scheduled.timer, Timer::PeriodicGossip(_)) && !self.has_updates() {
            self.idle_gossip = Some(scheduled);
            return None;
        }
        if let Timer::SendIndirectProbe { probed_id, .. } = &scheduled.timer
            && let Some(ping) = self.health.without_response(probed_id)
        {
            let ping = self.seal(ping, now);
            actions.tcp_probes.push((probed_id.addr, ping));
        }
        if let Timer::ChangeSuspectToDown { .. } = &scheduled.timer {
            if self.is_refuted(&scheduled.timer) {
                return None;
            }
            scheduled.at = scheduled.since + self.health.stretch(scheduled.after);
            if scheduled.at > now {
                self.timers.push(scheduled);
                return None;
            }
            self.metrics.incr("tumen.gossip.deaths_found", &[]);
        }
        Some(scheduled.timer)
    }

    /// Whether there are updates to gossip.
    fn has_updates(&self) -> bool {
        self.swim.updates_backlog() + self.swim.custom_broadcast_backlog() > 0
    }

    /// Whether the suspicion that this timer ends was refuted meanwhile. foca would still notify
    /// the member that it is down, and the member would take a new identity needlessly.
    fn is_refuted(&self, timer: &Timer<Identity>) -> bool {
        let Timer::ChangeSuspectToDown {
            member_id,
            incarnation,
            ..
        } = timer
        else {
            return false;
        };
        let suspect = SwimMember::new(*member_id, *incarnation, State::Suspect);
        let mut members = self.swim.iter_membership_state();
        !members.any(|member| *member == suspect)
    }

    /// Runs the periodic work: repairs, reconnects, reaping.
    fn maintain(&mut self, now: Instant, effects: &mut Effects, actions: &mut Actions) {
        self.digest = self.compute_digest();
        if self.swim.num_members() == 0 && self.swim.iter_membership_state().next().is_some() {
            let own = *self.swim.identity();
            self.restart_swim(own.renew().unwrap_or(own), effects);
        }
        for id in self.members.reap(now) {
            self.records.remove(&id);
        }
        let without_record = self
            .members
            .without_record(&self.states(), &self.records.all());
        if let Some(addr) = without_record {
            self.repair(addr, now, actions);
        }
        if now >= self.next_reconnect {
            self.next_reconnect = now + RECONNECT_INTERVAL;
            let (failed, active) = (self.members.failed(), self.swim.num_members());
            // All members together contact each failed one about once per interval.
            if self.entropy.range(0..active.max(1) as u64) < failed.len() as u64 {
                actions.exchanges.extend(self.pick(failed));
            }
        }
        if now >= self.next_push_pull {
            self.next_push_pull =
                now + PUSH_PULL_INTERVAL + self.entropy.jitter(PUSH_PULL_INTERVAL);
            let active = self.swim.iter_members().map(|m| m.id().addr).collect();
            actions.exchanges.extend(self.pick(active));
        }
    }

    fn pick(&self, among: Vec<SocketAddr>) -> Option<SocketAddr> {
        let at = self.entropy.range(0..among.len() as u64);
        among.get(at as usize).copied()
    }

    fn repair(&mut self, with: SocketAddr, now: Instant, actions: &mut Actions) {
        if now >= self.next_repair {
            self.next_repair = now + REPAIR_INTERVAL;
            actions.exchanges.push(with);
        }
    }

    /// Restarts SWIM with the active members only. A member that considers all others down, or
    /// learns that others consider it down, was itself disconnected. If it kept and spread the
    /// failures that it has detected meanwhile, each of those members would have to refute them.
    fn restart_swim(&mut self, identity: Identity, effects: &mut Effects) {
        self.metrics.incr("tumen.gossip.begun_again", &[]);
        let active: Vec<_> = self.swim.iter_members().cloned().collect();
        self.swim = swim::new(identity, self.configured_size, &self.entropy, &self.records);
        self.timers.clear();
        self.idle_gossip = None;
        self.health.forget_probe();
        *effects = Effects {
            changed: true,
            ..Effects::default()
        };
        let merged = self
            .swim
            .apply_many(active.into_iter(), false, &mut *effects);
        if let Err(error) = merged.and_then(|()| self.swim.gossip(&mut *effects)) {
            tracing::warn!(target: "gossip", %error, "could not restart SWIM");
        }
        if let Some(entry) = self.records.get(&self.own) {
            self.broadcast(&entry);
        }
    }

    /// Called at the end of every event: applies foca's effects, defends our own record, and
    /// updates the member list, the digest and foca's configuration.
    pub(super) fn apply(&mut self, mut effects: Effects, now: Instant, actions: &mut Actions) {
        if effects.declared_down {
            self.metrics.incr("tumen.gossip.renewals", &[]);
            self.restart_swim(*self.swim.identity(), &mut effects);
        }
        self.defend_own_record(now);
        let timers = std::mem::take(&mut effects.timers);
        for (timer, after) in timers {
            self.schedule(timer, after, now, &mut effects);
        }
        if self.has_updates()
            && let Some(mut timer) = self.idle_gossip.take()
        {
            timer.at = now;
            self.timers.push(timer);
        }
        if self.records.take_changed() || effects.changed {
            self.changed_at = now;
            let states = self.states();
            self.resize(states.len() + 1);
            self.digest = self.compute_digest();
            let records = self.records.all();
            if self.members.update(self.own, &states, &records, now) {
                actions.members = Some(self.members.members());
            }
        }
        for (to, body) in effects.sends {
            if let Some(header) = swim::header(&body) {
                self.count_probe(&header, &body);
            }
            actions.datagrams.push((to.addr, self.seal(&body, now)));
        }
    }

    /// Schedules a timer of foca's. A new suspect is notified, so that it can refute at once.
    fn schedule(
        &mut self,
        timer: Timer<Identity>,
        mut after: Duration,
        now: Instant,
        effects: &mut Effects,
    ) {
        if let Timer::ProbeRandomMember(_) = &timer {
            after = self.health.stretch(after);
        }
        if let Timer::ChangeSuspectToDown {
            member_id,
            incarnation,
            ..
        } = &timer
        {
            self.metrics.incr("tumen.gossip.suspicions", &[]);
            if self.health.is_port_refused(member_id) {
                after = after.min(REFUSED_TIMEOUT);
            }
            let notice = swim::suspicion_notice(*self.swim.identity(), *member_id, *incarnation);
            effects.sends.extend(notice.map(|body| (*member_id, body)));
        }
        self.timer_count += 1;
        self.timers.push(ScheduledTimer {
            at: now + after,
            number: self.timer_count,
            since: now,
            after,
            timer,
        });
    }

    fn count_probe(&mut self, header: &Header, body: &[u8]) {
        if let Some(answered) = self.health.sent(header, body) {
            let outcome = if answered { "answered" } else { "missed" };
            self.metrics
                .incr("tumen.gossip.probes", &[("outcome", outcome)]);
        }
    }

    /// Adapts foca's configuration to the cluster's size, in powers of two.
    fn resize(&mut self, size: usize) {
        let size = size.next_power_of_two();
        if size != self.configured_size {
            match self.swim.set_config(config(size)) {
                Ok(()) => self.configured_size = size,
                Err(error) => {
                    tracing::warn!(target: "gossip", %error, "could not reconfigure SWIM");
                }
            }
        }
    }

    /// The SWIM states of the other members.
    fn states(&self) -> BTreeMap<SocketAddr, State> {
        self.swim
            .iter_membership_state()
            .map(|member| (member.id().addr, member.state()))
            .collect()
    }

    /// The time since the last change.
    fn quiet(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.changed_at)
    }

    fn compute_digest(&self) -> u64 {
        digest::digest(
            self.swim.identity(),
            self.swim.iter_members().map(SwimMember::id),
            &self.records,
        )
    }

    /// The datagram that carries `body`, encrypted if there is a key.
    fn seal(&self, body: &[u8], now: Instant) -> Vec<u8> {
        let quiet = u8::try_from(self.quiet(now).as_secs()).unwrap_or(u8::MAX);
        let preamble = swim::preamble(self.region_tag, self.digest, quiet);
        swim::seal(&self.keys, preamble, body)
    }

    /// Whether the other members are reached over TCP only.
    pub(super) fn udp_blocked(&self) -> bool {
        self.health.udp_blocked()
    }

    pub(super) fn health_score(&self) -> u32 {
        self.health.score()
    }
}
