//! The servers to which an agent sends its requests.

use std::net::SocketAddr;

use tokio::sync::watch;

/// The rpc addresses of the servers. Clones share them.
#[derive(Clone)]
pub struct ServerList {
    /// Those that gossip reports as alive, or the best guess if there are none.
    pub live: watch::Receiver<Vec<SocketAddr>>,
    /// Those that the agent has saved, for when no live one helps: its gossip may reach only a server
    /// that is cut off from the others.
    pub saved: watch::Receiver<Vec<SocketAddr>>,
}

impl ServerList {
    /// All servers, the live ones first.
    pub fn all(&self) -> Vec<SocketAddr> {
        let mut all = self.live.borrow().clone();
        for server in self.saved.borrow().iter() {
            if !all.contains(server) {
                all.push(*server);
            }
        }
        all
    }
}

impl From<watch::Receiver<Vec<SocketAddr>>> for ServerList {
    /// A list without saved servers.
    fn from(live: watch::Receiver<Vec<SocketAddr>>) -> Self {
        let saved = watch::Sender::default().subscribe();
        Self { live, saved }
    }
}
