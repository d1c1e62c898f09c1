//! Federation: how the servers of different regions find and reach each other.
//!
//! Each region is a cluster with its own Raft log and its own SWIM pool, whose timers suit a local
//! network. Between regions only servers talk, on their rpc ports.
//!
//! **Owns** the [`directory`] of other regions and the connections to them. **Does not** decide what
//! is sent there: `http` forwards requests, `server` replicates tokens and coordinates deployments.
//!
//! | file | what |
//! |---|---|
//! | `directory` | the known regions and their servers; no I/O |
//! | `gossip` | keeps the directory up to date, and saves it |
//! | `tunnel` | connections to the HTTP API of another region |
//! | `api` | reads and writes of a leader in another region |
//! | `service` | serves the requests of other agents |
//! | `wire` | the messages |

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "tests use tokio's clock and tasks"
    )
)]

mod api;
mod directory;
mod gossip;
#[doc(hidden)]
pub mod postcard_types;
mod service;
mod tunnel;
mod wire;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use self::directory::Directory;
pub use self::gossip::{SAVED_REGIONS_KEY, load_saved};
pub use self::service::RegionService;
pub use self::tunnel::{Tunnel, TunnelSender, tunnel_listener};
use self::wire::{RegionRequest, RegionResponse};
use tumen_env::Env;
use tumen_model::{Level, Member, MemberRecord, MemberStatus, Members};
use tumen_rpc::{CallError, ConnKind, Pool};

/// The timeout of a request that only concerns the directory.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a request did not reach a region. Nomad's clients match on `No path to region`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
pub enum NoPath {
    #[error("No path to region")]
    UnknownRegion,
    #[error("No path to region {region:?}: {reason}")]
    Unreachable { region: String, reason: String },
}

/// This agent's access to other regions. Clones share it.
#[derive(Clone)]
pub struct Federation {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    pool: Pool,
    own: MemberRecord,
    /// The members of this agent's region.
    members: watch::Receiver<Members>,
    /// The rpc addresses of its servers, through which a client reaches other regions.
    servers: watch::Receiver<Vec<SocketAddr>>,
    /// Empty on clients.
    directory: Mutex<Directory>,
    /// Starts the next round of gossip early.
    changed: Notify,
}

impl Federation {
    /// `saved`: the servers of other regions from the last run, see [`load_saved`].
    pub fn new(
        env: Env,
        pool: Pool,
        own: MemberRecord,
        (members, servers): (watch::Receiver<Members>, watch::Receiver<Vec<SocketAddr>>),
        saved: Vec<MemberRecord>,
    ) -> Self {
        let mut directory = Directory::new(own.region.clone());
        let status = MemberStatus::Alive;
        let saved = saved.into_iter().filter(|_| own.server.is_some());
        directory.learn(saved.map(|record| Member { record, status }));
        let inner = Inner {
            env,
            pool,
            own,
            members,
            servers,
            directory: Mutex::new(directory),
            changed: Notify::new(),
        };
        Self {
            inner: Arc::new(inner),
        }
    }

    /// The region of this agent.
    pub fn region(&self) -> &str {
        &self.inner.own.region
    }

    /// Whether this agent is a server. Only servers join other regions.
    pub fn is_server(&self) -> bool {
        self.inner.own.server.is_some()
    }

    /// The names of the other regions, also of those that do not respond. A client knows none.
    pub fn other_regions(&self) -> Vec<String> {
        self.inner.directory.lock().names()
    }

    /// Whether this server has joined a region.
    pub fn knows(&self, region: &str) -> bool {
        self.other_regions().iter().any(|name| name == region)
    }

    /// The servers of all other regions. A client asks one of its own servers, and knows of none if
    /// that fails.
    pub async fn other_servers(&self) -> Vec<Member> {
        if self.is_server() {
            return self.inner.directory.lock().servers();
        }
        match self.ask_own_servers(&RegionRequest::Servers).await {
            Some(RegionResponse::Servers(servers)) => servers,
            Some(_) | None => Vec::new(),
        }
    }

    /// Makes all servers forget a server of an unreachable region, and the region with its last
    /// server.
    pub async fn force_leave(&self, name: &str) {
        let request = |from_client| RegionRequest::ForceLeave {
            name: name.to_owned(),
            from_client,
        };
        if !self.is_server() {
            self.ask_own_servers(&request(true)).await;
            return;
        }
        self.forget(name);
        let others = self.inner.directory.lock().servers();
        let all = self.siblings().into_iter().chain(live(&others));
        let request = request(false);
        // One that misses this keeps the region as failed, and does not pass it on.
        join_all(all.map(|server| self.send(server, &request, REQUEST_TIMEOUT))).await;
    }

    fn forget(&self, name: &str) {
        self.inner.directory.lock().force_leave(name);
        self.inner.changed.notify_one();
    }

    /// The servers of this agent's region, itself included.
    fn own_servers(&self) -> Vec<Member> {
        let members = self.inner.members.borrow();
        let servers = members.values().filter(|m| m.record.server.is_some());
        servers.cloned().collect()
    }

    /// The rpc addresses of the other live servers of this region.
    fn siblings(&self) -> Vec<SocketAddr> {
        let own = self.inner.own.rpc_addr;
        let servers = self.own_servers();
        live(&servers).filter(|addr| *addr != own).collect()
    }

    /// The rpc addresses through which a region is reached, the best one first.
    fn routes(&self, region: &str) -> Result<Vec<SocketAddr>, NoPath> {
        if self.is_server() {
            self.inner.directory.lock().routes(region)
        } else {
            Ok(self.inner.servers.borrow().clone())
        }
    }

    /// The response of the first server of this region that gives one.
    async fn ask_own_servers(&self, request: &RegionRequest) -> Option<RegionResponse> {
        let servers = self.inner.servers.borrow().clone();
        for server in servers {
            match self.send(server, request, REQUEST_TIMEOUT).await {
                Ok(response) => return Some(response),
                Err(error) => {
                    tracing::debug!(target: "federation", %error, "request to a server failed");
                }
            }
        }
        None
    }

    async fn send(
        &self,
        server: SocketAddr,
        request: &RegionRequest,
        limit: Duration,
    ) -> Result<RegionResponse, CallError> {
        let pool = &self.inner.pool;
        pool.call(server, ConnKind::Region, request, limit).await
    }
}

/// Whether a server's version knows other regions.
fn can_federate(record: &MemberRecord) -> bool {
    Level::shared(record.protocol.1) >= Level::REGIONS
}

/// The rpc addresses of the servers that are alive and know other regions.
fn live(servers: &[Member]) -> impl Iterator<Item = SocketAddr> {
    let usable = |m: &&Member| m.status == MemberStatus::Alive && can_federate(&m.record);
    servers.iter().filter(usable).map(|m| m.record.rpc_addr)
}
