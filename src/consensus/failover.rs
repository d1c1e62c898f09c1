//! Leader failover without waiting for an election timeout.
//!
//! Every follower holds a connection to the leader. When that connection breaks and the leader's
//! port refuses a new one, the leader's process has died although its machine is up. The follower
//! that detects this notifies the other servers, which check for themselves, ends the lease that it
//! had granted the leader, and starts an election with pre-vote. Votes alone decide, and no read
//! relies on a lease, so a false alarm costs a few milliseconds and never leads to two leaders.
//!
//! A leader that is only silent neither accepts nor refuses connections: there, the election timeout
//! applies.
//!
//! All times here suit servers next to each other, and are extended for those that are far apart.

use std::{sync::Arc, time::Duration};

use openraft::{async_runtime::WatchReceiver, raft::TransferLeaderRequest};
use tokio_util::sync::CancellationToken;

use super::{
    Inner, Leader,
    messages::PeerRequest,
    types::{Peer, ServerId, Vote},
};
use tumen_rpc::ConnKind;

/// The timeout of a ping to the leader.
const PING_TIMEOUT: Duration = Duration::from_millis(400);
/// The timeout of the notice to other servers that the leader is suspected.
const NOTICE_TIMEOUT: Duration = Duration::from_millis(200);
/// The shortest delay before the first election; the longest is six times as long, so that not all
/// servers start at once.
const ELECTION_DELAY: Duration = Duration::from_millis(10);
/// The shortest pause between two elections; the longest is twice as long. A pre-vote and a vote
/// must fit into it: another election would void them.
const ELECTION_PAUSE: Duration = Duration::from_millis(45);
/// For how long this server starts elections. After that, openraft's election timeout applies.
const ELECTIONS_LIMIT: Duration = Duration::from_secs(2);
/// How long to wait for the port of a dying leader to close, and how long to pause before watching
/// a leader again that turned out to be alive.
const GRACE: Duration = Duration::from_millis(250);
/// The pause between two pings of a leader that neither responds nor refuses the connection.
const PING_PAUSE: Duration = Duration::from_millis(5);

/// Watches the current leader for as long as this server runs.
pub(super) async fn run(inner: Arc<Inner>, token: CancellationToken) {
    let mut leadership = inner.leadership.subscribe();
    loop {
        let current = leadership.borrow_and_update().clone();
        let suspected = async {
            match &current.leader {
                Some(leader) if !current.is_leader => inner.leader_suspected(leader).await,
                _ => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = token.cancelled() => return,
            changed = leadership.changed() => if changed.is_err() { return },
            () = suspected => {
                let Some(leader) = current.leader else { continue };
                if token.run_until_cancelled(inner.fail_over(&leader)).await.is_none() {
                    return;
                }
            }
        }
    }
}

impl Inner {
    /// Returns when the connection to the leader breaks, or when another server suspects the leader.
    async fn leader_suspected(&self, leader: &Leader) {
        let Ok(addr) = leader.rpc.parse() else {
            return std::future::pending().await;
        };
        tokio::select! {
            biased;
            () = self.service.leader_suspected.notified() => {}
            () = self.network.pool.wait_closed(addr, ConnKind::Ping) => {}
        }
    }

    /// Starts elections if the leader's process has really died.
    async fn fail_over(&self, leader: &Leader) {
        if !self.connection_refused(leader).await {
            return self.env.clock.sleep(GRACE).await;
        }
        let Ok(vote) = self.vote().await else { return };
        if vote.leader_id.node_id != leader.id {
            return; // another server has started an election already
        }
        tracing::info!(target: "raft", leader = %leader.id, "leader process died, starting election");
        tokio::join!(self.notify_others(leader.id), self.elect(leader, vote));
    }

    /// Whether the leader's port refuses connections. A dying process closes its sockets one after
    /// another: its port may still be open when the first connection breaks.
    async fn connection_refused(&self, leader: &Leader) -> bool {
        let Ok(addr) = leader.rpc.parse() else {
            return false;
        };
        let clock = &self.env.clock;
        let end = clock.now() + self.timing.with_distance(GRACE);
        let limit = self.timing.with_distance(PING_TIMEOUT);
        loop {
            match self.network.pool.ping(addr, limit).await {
                Ok(_) => return false,
                Err(error) if error.connection_refused() => return true,
                Err(_) if clock.now() < end => clock.sleep(PING_PAUSE).await,
                Err(_) => return false,
            }
        }
    }

    /// The current vote. openraft's metrics show it only after it was synced.
    async fn vote(&self) -> Result<Vote, ()> {
        let vote = self.raft.with_raft_state(|state| *state.vote_ref()).await;
        vote.map_err(drop)
    }

    async fn notify_others(&self, leader: ServerId) {
        let members: Vec<(ServerId, Peer)> = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let nodes = metrics.membership_config.membership().nodes();
            nodes.map(|(id, peer)| (*id, peer.clone())).collect()
        };
        let own = self.identity.get().server;
        let others = members
            .into_iter()
            .filter(|(id, _)| *id != own && *id != leader);
        let limit = self.timing.with_distance(NOTICE_TIMEOUT);
        let notices = others.map(|(id, peer)| async move {
            let notice = PeerRequest::LeaderSuspected(leader.0.into_bytes());
            let client = self.network.client(id, &peer);
            // A server that misses this detects the failure itself.
            drop(client.send(ConnKind::Raft, notice, limit).await);
        });
        futures_util::future::join_all(notices).await;
    }

    /// Starts elections until there is a new leader.
    async fn elect(&self, leader: &Leader, vote: Vote) {
        let (clock, entropy) = (&self.env.clock, &self.env.entropy);
        // Naming the dead leader itself as its successor only ends the lease that it had here, and
        // only if the vote has not changed meanwhile.
        let request = TransferLeaderRequest::new(vote, leader.id, None);
        if self.raft.handle_transfer_leader(request).await.is_err() {
            return;
        }
        let round_trip = self.timing.round_trip();
        let spread = ELECTION_DELAY * 5 + round_trip * 2;
        clock.sleep(ELECTION_DELAY + entropy.jitter(spread)).await;
        let pause = ELECTION_PAUSE + round_trip * 3;
        let end = clock.now() + self.timing.with_distance(ELECTIONS_LIMIT);
        let mut first = true;
        while clock.now() < end {
            let Ok(current) = self.vote().await else {
                return;
            };
            if current.committed && current.leader_id.node_id != leader.id {
                return; // elected
            }
            // In the first round, do not disturb an election that another server has started.
            let may_start = !first || current == vote;
            if may_start && self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            first = false;
            clock.sleep(pause + entropy.jitter(pause)).await;
        }
    }
}
