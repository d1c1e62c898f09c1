//! Checks whether a node's agent is alive: gossip reports suspects, a probe decides.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::watch;
use uuid::Uuid;

use tumen_env::Clock;
use tumen_model::{MemberStatus, Members, Node};
use tumen_rpc::{CallError, NodeRequest, Pool, request_node};

/// How many pings may time out before an agent counts as not responding, and the timeout of each.
const TIMEOUTS_MAX: u32 = 2;
const PING_TIMEOUT: Duration = Duration::from_millis(400);
/// An agent that closes the connection at once is just starting or stopping. It is pinged again, so
/// many times, after this pause.
const RESETS_MAX: u32 = 10;
const RESET_PAUSE: Duration = Duration::from_millis(50);

/// Probes nodes and watches them in the gossip. Cloning shares it.
#[derive(Clone)]
pub struct NodeProber {
    members: watch::Receiver<Members>,
    pool: Pool,
    grace: GracePeriods,
    /// This server's rpc address.
    own: SocketAddr,
}

/// How long the allocations of a node are not replaced although its agent has failed: the machine
/// is up, so its tasks most likely still run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GracePeriods {
    /// For an agent that is down and may restart.
    pub agent_restart: Duration,
    /// For an agent that runs but does not respond.
    pub agent_stall: Duration,
}

impl Default for GracePeriods {
    fn default() -> Self {
        Self {
            agent_restart: Duration::from_secs(5),
            agent_stall: Duration::from_secs(15),
        }
    }
}

/// The result of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    Alive,
    /// The machine refuses the connection: the agent is down.
    AgentDown,
    /// The machine accepts the connection, but the agent does not respond: it is overloaded,
    /// stopped or paused.
    AgentStalled,
    NoResponse,
}

/// The clients that gossip reports as failed.
#[derive(Default)]
pub(crate) struct FailedMembers {
    ids: BTreeSet<Uuid>,
    rpc_addrs: BTreeSet<SocketAddr>,
}

impl FailedMembers {
    /// An agent's member id is its node's id, unless it is a server too.
    pub(crate) fn contains(&self, node: &Node) -> bool {
        self.ids.contains(&node.id.0) || self.rpc_addrs.contains(&node.rpc_addr)
    }
}

impl NodeProber {
    /// `own`: this server's rpc address.
    pub fn new(
        members: watch::Receiver<Members>,
        pool: Pool,
        grace: GracePeriods,
        own: SocketAddr,
    ) -> Self {
        Self {
            members,
            pool,
            grace,
            own,
        }
    }

    pub(crate) fn grace(&self) -> GracePeriods {
        self.grace
    }

    pub(crate) fn failed_members(&self) -> FailedMembers {
        let mut failed = FailedMembers::default();
        for member in self.members.borrow().values() {
            if member.record.client && member.status == MemberStatus::Failed {
                failed.ids.insert(member.record.id);
                failed.rpc_addrs.insert(member.record.rpc_addr);
            }
        }
        failed
    }

    /// Waits for a change in the gossip.
    pub(crate) async fn members_changed(&mut self) {
        super::changed(&mut self.members).await;
    }

    /// Pings the agent at `addr`, and finds out whether its machine accepts a connection.
    pub(crate) async fn probe(&self, clock: &dyn Clock, addr: SocketAddr) -> Probe {
        let accepting = self.pool.accepts(addr, PING_TIMEOUT);
        let (response, accepted) = tokio::join!(self.ping(clock, addr), accepting);
        response.unwrap_or(if accepted {
            Probe::AgentStalled
        } else {
            Probe::NoResponse
        })
    }

    /// `None` if nothing at `addr` responds.
    async fn ping(&self, clock: &dyn Clock, addr: SocketAddr) -> Option<Probe> {
        let (mut timeouts, mut resets) = (0, 0);
        while timeouts < TIMEOUTS_MAX && resets < RESETS_MAX {
            let start = clock.now();
            match self.pool.ping(addr, PING_TIMEOUT).await {
                Ok(_) => return Some(Probe::Alive),
                Err(error) if error.connection_refused() => return Some(Probe::AgentDown),
                // An error message is a response too.
                Err(CallError::Refused { .. } | CallError::Rejected { .. }) => {
                    return Some(Probe::Alive);
                }
                Err(error) => tracing::debug!(target: "server", %addr, %error, "ping failed"),
            }
            if clock.now() >= start + PING_TIMEOUT {
                timeouts += 1;
            } else {
                resets += 1;
                clock.sleep(RESET_PAUSE).await;
            }
        }
        None
    }

    /// Tells a live node that does not poll this server to do so: the server that it polls may have
    /// lost contact with this one.
    pub(crate) async fn redirect(&self, node: SocketAddr) {
        let request = NodeRequest::Redirect(self.own);
        if let Err(error) = request_node(&self.pool, node, &request, PING_TIMEOUT).await {
            tracing::debug!(target: "server", addr = %node, %error, "could not redirect a node");
        }
    }
}
