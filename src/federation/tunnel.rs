//! Tunnels: connections to the HTTP API of another region, through the rpc port of one of its servers.
//!
//! ```text
//! client of us ──rpc──► server of us ──rpc──► server of eu ──► its HTTP handler
//! ```
//!
//! The other region checks each request as if it had arrived at its http port, so a tunnel gives no
//! rights by itself. The http ports of the two regions need not be reachable from each other.

use std::io;
use std::net::SocketAddr;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, mpsc};

use super::wire::{TunnelOpen, TunnelOpened};
use super::{Federation, NoPath, REQUEST_TIMEOUT};
use tumen_env::{Conn, Listener, timeout};
use tumen_model::error_chain;
use tumen_rpc::handshake::{Connection, HandshakeError};
use tumen_rpc::{ConnKind, PeerRole};

/// How many tunnels may wait for the HTTP server to accept them.
const BACKLOG: usize = 64;

/// An open tunnel.
pub struct Tunnel {
    pub conn: Conn,
    /// The rpc address of the server that it leads through.
    pub server: SocketAddr,
    /// Completes when that server stops responding. `conn` alone would not notice a broken link.
    pub lost: BoxFuture<'static, ()>,
}

/// Passes the tunnels that end at this server to its HTTP server.
pub type TunnelSender = mpsc::Sender<(Conn, SocketAddr)>;

/// A listener for the tunnels that arrive at the rpc port `addr`.
pub fn tunnel_listener(addr: SocketAddr) -> (TunnelSender, Box<dyn Listener>) {
    let (sender, tunnels) = mpsc::channel(BACKLOG);
    let tunnels = Mutex::new(tunnels);
    (sender, Box::new(TunnelListener { addr, tunnels }))
}

struct TunnelListener {
    addr: SocketAddr,
    tunnels: Mutex<mpsc::Receiver<(Conn, SocketAddr)>>,
}

impl Listener for TunnelListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        Box::pin(async {
            match self.tunnels.lock().await.recv().await {
                Some(tunnel) => Ok(tunnel),
                None => std::future::pending().await, // no more will arrive
            }
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }
}

impl Federation {
    /// Opens a tunnel to a region.
    pub async fn tunnel(&self, region: &str) -> Result<Tunnel, NoPath> {
        let mut reason = "no server is known".to_owned();
        for server in self.routes(region)? {
            match self.open_at(server, region).await {
                Ok(Ok(conn)) => {
                    let pool = self.inner.pool.clone();
                    let lost = async move { pool.wait_closed(server, ConnKind::Region).await };
                    let lost = lost.boxed();
                    return Ok(Tunnel { conn, server, lost });
                }
                // For a client, this is what its region knows.
                Ok(Err(refusal)) if !self.is_server() => return Err(refusal),
                Ok(Err(refusal)) => reason = format!("{server} responded: {refusal}"),
                Err(error) => reason = error,
            }
        }
        let region = region.to_owned();
        Err(NoPath::Unreachable { region, reason })
    }

    /// Whether a new tunnel to `region` would lead through `server`, too.
    pub fn prefers(&self, region: &str, server: SocketAddr) -> bool {
        let routes = self.routes(region).unwrap_or_default();
        if self.is_server() {
            routes.first() == Some(&server)
        } else {
            routes.contains(&server)
        }
    }

    async fn open_at(
        &self,
        server: SocketAddr,
        region: &str,
    ) -> Result<Result<Conn, NoPath>, String> {
        let connecting = self.inner.pool.connect(server, ConnKind::Tunnel);
        let mut connection = connecting.await.map_err(|error| error.to_string())?;
        let open = TunnelOpen {
            region: region.to_owned(),
            from_client: !self.is_server(),
        };
        let opening = async {
            connection.send("tunnel request", &open).await?;
            connection.receive::<TunnelOpened>("tunnel response").await
        };
        // A server that passes the tunnel on may have to try several others.
        match timeout(&*self.inner.env.clock, 2 * REQUEST_TIMEOUT, opening).await {
            Ok(Ok(opened)) => Ok(opened.map(|()| connection.into_conn())),
            Ok(Err(error)) => Err(format!("{server}: {}", error_chain(&error))),
            Err(_) => Err(format!("{server} did not respond in time")),
        }
    }

    /// Serves a tunnel that another agent has opened: ends it here, or passes it on.
    pub(super) async fn accept_tunnel(
        &self,
        mut connection: Connection,
        (peer, role): (SocketAddr, PeerRole),
        http: &TunnelSender,
    ) -> Result<(), HandshakeError> {
        let opening = connection.receive::<TunnelOpen>("tunnel request");
        let open = timeout(&*self.inner.env.clock, REQUEST_TIMEOUT, opening).await;
        let open = open.map_err(|_| HandshakeError::TimedOut)??;
        let next = if open.from_client {
            self.tunnel(&open.region).await.map(Some)
        } else if open.region == self.region() && role == PeerRole::Server {
            Ok(None)
        } else {
            Err(NoPath::UnknownRegion)
        };
        let opened: TunnelOpened = next.as_ref().map(|_| ()).map_err(NoPath::clone);
        connection.send("tunnel response", &opened).await?;
        let mut conn = connection.into_conn();
        match next {
            Ok(Some(mut next)) => tokio::select! {
                biased;
                // Both ends see for themselves how it ends.
                _ = tokio::io::copy_bidirectional(&mut conn, &mut next.conn) => {}
                () = next.lost => {}
            },
            // An error means that the agent is stopping, and closes the tunnel.
            Ok(None) => drop(http.send((conn, peer)).await),
            Err(_) => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;
    use tokio_util::sync::CancellationToken;

    use super::super::directory::tests::server;
    use super::*;
    use tumen_env::sim::SimWorld;
    use tumen_rpc::{ClusterToken, Pool, handshake};

    /// Whether a server of `us` hands the tunnel of such a peer to its HTTP server.
    async fn is_served(role: PeerRole, region: &str, from_client: bool) -> bool {
        let (env, own) = (SimWorld::new(1).env("s"), server("us", 10).record);
        let (token, addr) = (ClusterToken::default(), own.rpc_addr);
        let pool = Pool::new(env.clone(), token.clone(), CancellationToken::new());
        let peers = (
            watch::Sender::default().subscribe(),
            watch::Sender::default().subscribe(),
        );
        let federation = Federation::new(env.clone(), pool, own, peers, Vec::new());
        let (near, far) = tokio::io::duplex(4096);
        let (near, far) = tokio::join!(
            handshake::connect(&env, Box::new(near), ConnKind::Tunnel, &token),
            handshake::accept(&env, Box::new(far), None, |_| Ok(())),
        );
        let (mut near, (far, ())) = (near.unwrap(), far.unwrap());
        let region = region.to_owned();
        near.send(
            "request",
            &TunnelOpen {
                region,
                from_client,
            },
        )
        .await
        .unwrap();
        let (http, mut accepted) = mpsc::channel(1);
        federation
            .accept_tunnel(far, (addr, role), &http)
            .await
            .unwrap();
        let opened: TunnelOpened = near.receive("response").await.unwrap();
        assert_eq!(opened.is_ok(), accepted.try_recv().is_ok());
        opened.is_ok()
    }

    /// The http port of a server may be closed to its clients.
    #[tokio::test(start_paused = true)]
    async fn a_client_does_not_reach_the_http_api_of_its_own_server() {
        assert!(is_served(PeerRole::Server, "us", false).await);
        assert!(!is_served(PeerRole::Server, "eu", false).await);
        assert!(!is_served(PeerRole::Client, "us", false).await);
        assert!(!is_served(PeerRole::Client, "us", true).await);
    }
}
