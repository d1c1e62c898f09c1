//! Obtains and verifies the [permits](tumen_model::acl::permit) of requests between agents.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::watch;

use super::api::{Api, ApiError, Query, TypedRead, read};
use super::node::NodeError;
use super::rights::{Guarded, Needs};
use super::serve::Request;
use super::tls::PeerRole;
use super::wire::Permitted;
use tumen_model::acl::permit::{AgentRight, Permit, PermitScope};
use tumen_model::failpoints::Failpoint;
use tumen_model::{Caller, Level};

/// Whether the replicated state enables ACLs, as far as an agent knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AclStatus {
    /// It has not heard from the cluster yet.
    #[default]
    Unknown,
    Disabled,
    Enabled,
}

impl From<bool> for AclStatus {
    fn from(enabled: bool) -> Self {
        if enabled {
            Self::Enabled
        } else {
            Self::Disabled
        }
    }
}

/// The permits of one agent. Clones share them.
#[derive(Clone)]
pub struct Permits(Option<Arc<Cluster>>);

struct Cluster {
    api: Arc<dyn Api>,
    status: watch::Receiver<AclStatus>,
    own: SocketAddr,
}

impl Permits {
    /// For an agent that belongs to no cluster: nothing needs a permit.
    pub const NONE: Self = Self(None);

    /// `api` must have no rights of its own. `own`: the advertised rpc address of this agent.
    pub fn new(api: Arc<dyn Api>, status: watch::Receiver<AclStatus>, own: SocketAddr) -> Self {
        Self(Some(Arc::new(Cluster { api, status, own })))
    }

    /// The cluster, if its requests need permits.
    fn enforcing(&self) -> Option<&Cluster> {
        let cluster = self.0.as_deref();
        cluster.filter(|cluster| *cluster.status.borrow() == AclStatus::Enabled)
    }

    /// The permit for a request of `caller` to an agent, if it needs one.
    pub(super) async fn obtain(
        &self,
        caller: &Caller,
        agent: SocketAddr,
        needs: Needs,
    ) -> Result<Option<Permit>, NodeError> {
        let (Some(cluster), Needs::Right(right)) = (self.enforcing(), needs) else {
            return Ok(None);
        };
        let scope = Box::new(PermitScope { agent, right });
        cluster.ask(caller, read::permit(scope)).await.map(Some)
    }

    /// Returns a request that has arrived, if its sender may make it.
    pub(super) async fn admit<T: Guarded>(
        &self,
        from: &Request,
        Permitted { request, permit }: Permitted<T>,
    ) -> Result<T, NodeError> {
        self.check(from, request.needs(), permit).await?;
        Ok(request)
    }

    async fn check(
        &self,
        from: &Request,
        needs: Needs,
        permit: Option<Permit>,
    ) -> Result<(), NodeError> {
        match (needs, permit, self.enforcing()) {
            (Needs::Right(right), Some(permit), _) => match &self.0 {
                Some(cluster) => {
                    let agent = cluster.own;
                    let scope = Box::new(PermitScope { agent, right });
                    let read = read::verify_permit(scope, Box::new(permit));
                    cluster.ask(&Caller::Anonymous, read).await.map(drop)
                }
                None => Err(denied()),
            },
            (Needs::Nothing, ..) | (Needs::Right(_), None, None) => Ok(()),
            // It could issue any permit itself.
            _ if from.role == PeerRole::Server => Ok(()),
            _ if Failpoint::PermitNotNeeded.is_active() => Ok(()),
            (needs, ..) if from.level < Level::CLUSTER_ACL => {
                tracing::warn!(
                    target: "rpc", peer = %from.peer,
                    "refused the request of a client that cannot prove its right: upgrade it"
                );
                Err(match needs {
                    // The only error after which it tries again, and does not start without the data.
                    Needs::Right(AgentRight::EphemeralDisk(_)) => NodeError::NoPath,
                    _ => NodeError::Failed(
                        "this agent is too old to prove the right to that at an upgraded client: \
                         upgrade it, or send the request to a server"
                            .to_owned(),
                    ),
                })
            }
            (Needs::Server | Needs::Right(_), ..) => Err(denied()),
        }
    }
}

impl Cluster {
    /// Asks any server, so that logs can be read without a leader; then the leader, because that
    /// server may not know a new allocation or token yet.
    async fn ask(&self, caller: &Caller, read: TypedRead<Permit>) -> Result<Permit, NodeError> {
        let send = |stale| {
            read.clone().send(&*self.api, move |read| Query {
                stale,
                caller: caller.clone(),
                ..Query::now(read)
            })
        };
        let reply = match send(true).await {
            Ok(reply) => Ok(reply),
            Err(_) => send(false).await,
        };
        reply.map(|reply| reply.value).map_err(|error| match error {
            ApiError::Denied => denied(),
            ApiError::NotFound(what) => NodeError::NotFound(what),
            error => {
                tracing::debug!(target: "rpc", %error, "no server could check a permit");
                NodeError::NoPath
            }
        })
    }
}

fn denied() -> NodeError {
    NodeError::Denied(ApiError::Denied.to_string())
}
