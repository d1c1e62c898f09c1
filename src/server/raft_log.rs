//! The server's interface to the replicated log.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

use tumen_consensus::{Consensus, Leadership, ProposeError, ReadError};
use tumen_model::{ClusterView, Index};
use tumen_rpc::api::{RaftServer, RaftView};
use tumen_state::{Applied, Command, Store};

/// The replicated log and this server's copy of the state: [`Consensus`], or a fake for tests.
pub trait RaftLog: Send + Sync {
    /// Commits a command and applies it here. Only the leader can.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Applied, ProposeError>>;
    /// Waits until the state here holds everything that was acknowledged before the call.
    fn read_barrier(&self) -> BoxFuture<'_, Result<Index, ReadError>>;
    /// This server's copy of the state.
    fn store(&self) -> &Store;
    /// Who leads, as far as this server knows.
    fn leadership(&self) -> watch::Receiver<Leadership>;
    /// How long ago this server heard from the leader; zero at the leader.
    fn last_contact(&self) -> Duration;
    /// Why this server has stopped taking part in the Raft cluster; `None` if it has not.
    fn failed(&self) -> Option<String>;
    /// The members of the Raft cluster as this server sees them.
    fn view(&self) -> RaftView;
}

impl RaftLog for Consensus {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Applied, ProposeError>> {
        Box::pin(Consensus::propose(self, command))
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<Index, ReadError>> {
        Box::pin(Consensus::read_barrier(self))
    }

    fn store(&self) -> &Store {
        Consensus::store(self)
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        Consensus::leadership(self)
    }

    fn last_contact(&self) -> Duration {
        Consensus::last_contact(self)
    }

    fn failed(&self) -> Option<String> {
        Consensus::failed(self)
    }

    fn view(&self) -> RaftView {
        let status = self.status();
        let address = |rpc: &str| rpc.parse::<SocketAddr>().ok();
        let servers = status.members.iter().filter_map(|m| {
            Some(RaftServer {
                id: m.id.0,
                name: m.name.clone(),
                addr: address(&m.rpc)?,
                leader: m.leader,
                voter: m.voter,
            })
        });
        let servers: Vec<RaftServer> = servers.collect();
        RaftView {
            index: self.snapshot().index(),
            term: status.term,
            leader: servers.iter().find(|s| s.leader).map(|s| s.addr),
            servers,
        }
    }
}
