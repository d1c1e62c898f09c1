//! TCP streams and listeners, UDP sockets, and name resolution.

pub mod fetch;
pub mod http1;
pub mod outgoing;
pub mod watch;

use std::{io, net::SocketAddr, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::io::{AsyncRead, AsyncWrite};

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// An open connection.
pub type Conn = Box<dyn Stream>;

/// The `User-Agent` of requests.
pub const PROGRAM: &str = concat!("tumen/", env!("CARGO_PKG_VERSION"));

/// The size of the largest datagram.
pub const DATAGRAM_MAX: usize = 65_535;

/// The two ends of a connection or a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    pub peer: SocketAddr,
    /// The address that the peer has asked, also if the socket is bound to all.
    pub local: SocketAddr,
}

/// Accepts connections on one address.
pub trait Listener: Send + Sync {
    /// The next connection and the address of its peer. Cancel-safe.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>>;

    /// [`accept`](Self::accept) with both addresses.
    fn accept_ends(&self) -> BoxFuture<'_, io::Result<(Conn, Ends)>> {
        async move {
            let (conn, peer) = self.accept().await?;
            let local = self.local_addr()?;
            Ok((conn, Ends { peer, local }))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// A bound UDP socket.
pub trait Datagram: Send + Sync {
    fn send_to<'a>(&'a self, bytes: &'a [u8], to: SocketAddr) -> BoxFuture<'a, io::Result<()>>;

    /// The next datagram, truncated to the buffer. Cancel-safe.
    fn recv_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>>;

    /// The next whole datagram. A real socket holds no buffer while it waits. Cancel-safe.
    fn receive(&self) -> BoxFuture<'_, io::Result<(Vec<u8>, Ends)>> {
        async move {
            let mut buffer = vec![0; DATAGRAM_MAX];
            let (length, peer) = self.recv_from(&mut buffer).await?;
            let local = self.local_addr()?;
            Ok((buffer[..length].to_vec(), Ends { peer, local }))
        }
        .boxed()
    }

    /// Sends to the peer of a [received](Self::receive) datagram, from the address that it has asked.
    fn reply<'a>(&'a self, bytes: &'a [u8], ends: Ends) -> BoxFuture<'a, io::Result<()>> {
        self.send_to(bytes, ends.peer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// The network as one machine sees it.
pub trait Net: Send + Sync {
    /// Listens for TCP connections; port 0 picks a free port.
    fn listen(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>>;

    /// [`listen`](Self::listen) as Go does: `0.0.0.0` and `::` are all addresses of both families, or
    /// of IPv4 on a machine without IPv6.
    fn listen_dual(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        self.listen(addr)
    }

    /// Opens a TCP connection within `limit`, with `TCP_NODELAY` and keepalive, as accepted ones have.
    fn connect(&self, addr: SocketAddr, limit: Duration) -> BoxFuture<'_, io::Result<Conn>>;

    /// The same, for a connection that fails soon after the other machine, as far as `watch` says.
    fn connect_watched(
        &self,
        addr: SocketAddr,
        limit: Duration,
        watch: watch::Watch,
    ) -> BoxFuture<'_, io::Result<Conn>>;

    /// Binds a UDP socket; port 0 picks a free port.
    fn bind_udp(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagram>>>;

    /// [`listen_dual`](Self::listen_dual) for a UDP socket that [receives](Datagram::receive) and
    /// [replies](Datagram::reply).
    fn bind_udp_dual(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagram>>> {
        self.bind_udp(addr)
    }

    /// Resolves `host:port`.
    fn resolve<'a>(&'a self, target: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;
}
