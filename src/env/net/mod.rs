//! TCP streams and listeners, UDP sockets, and name resolution.

pub mod fetch;
pub mod http1;
pub mod watch;

use std::{io, net::SocketAddr, time::Duration};

use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// A bidirectional byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// An open connection.
pub type Conn = Box<dyn Stream>;

/// Accepts connections on one address.
pub trait Listener: Send + Sync {
    /// The next connection and the address of its peer. Cancel-safe.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>>;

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

    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// The network as one machine sees it.
pub trait Net: Send + Sync {
    /// Listens for TCP connections; port 0 picks a free port.
    fn listen(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>>;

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

    /// Resolves `host:port`.
    fn resolve<'a>(&'a self, target: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;
}
