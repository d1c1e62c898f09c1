//! The network of the operating system.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};

use super::dual;
use super::keepalive::{self, Watched};
use crate::net::watch::Watch;
use crate::{Conn, Datagram, Ends, Listener, Net};

#[derive(Debug, Clone, Copy, Default)]
pub struct RealNet {
    /// The source address of outgoing connections; `None` lets the kernel choose. In a testnet,
    /// where all nodes are on one machine, peers tell them apart by it.
    pub source_addr: Option<IpAddr>,
}

impl RealNet {
    async fn open(&self, addr: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
        let connecting = tokio::time::timeout(limit, self.dial(addr));
        let stream = connecting.await.map_err(|_| io::ErrorKind::TimedOut)??;
        keepalive::prepare(&stream)?;
        Ok(stream)
    }

    async fn dial(&self, addr: SocketAddr) -> io::Result<TcpStream> {
        match self.source_addr {
            // A socket bound to a loopback address reaches loopback addresses only.
            Some(own) if own.is_ipv4() == addr.is_ipv4() && addr.ip().is_loopback() => {
                let socket = match own {
                    IpAddr::V4(_) => TcpSocket::new_v4()?,
                    IpAddr::V6(_) => TcpSocket::new_v6()?,
                };
                socket.bind(SocketAddr::new(own, 0))?;
                socket.connect(addr).await
            }
            Some(_) | None => TcpStream::connect(addr).await,
        }
    }
}

impl Net for RealNet {
    fn listen(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        async move {
            let listener = TcpListener::bind(addr).await?;
            Ok(Box::new(listener) as Box<dyn Listener>)
        }
        .boxed()
    }

    fn listen_dual(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        async move { Ok(Box::new(dual::listen(addr)?) as Box<dyn Listener>) }.boxed()
    }

    fn connect(&self, addr: SocketAddr, limit: Duration) -> BoxFuture<'_, io::Result<Conn>> {
        async move { Ok(Box::new(self.open(addr, limit).await?) as Conn) }.boxed()
    }

    fn connect_watched(
        &self,
        addr: SocketAddr,
        limit: Duration,
        watch: Watch,
    ) -> BoxFuture<'_, io::Result<Conn>> {
        async move { Ok(Box::new(Watched::new(self.open(addr, limit).await?, watch)) as Conn) }
            .boxed()
    }

    fn bind_udp(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagram>>> {
        async move {
            let socket = UdpSocket::bind(addr).await?;
            Ok(Box::new(socket) as Box<dyn Datagram>)
        }
        .boxed()
    }

    fn bind_udp_dual(&self, addr: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagram>>> {
        async move { Ok(Box::new(dual::bind_udp(addr)?) as Box<dyn Datagram>) }.boxed()
    }

    fn resolve<'a>(&'a self, target: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        async move { Ok(tokio::net::lookup_host(target).await?.collect()) }.boxed()
    }
}

impl Listener for TcpListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        let accepted = self.accept_ends();
        async move { accepted.await.map(|(conn, ends)| (conn, ends.peer)) }.boxed()
    }

    fn accept_ends(&self) -> BoxFuture<'_, io::Result<(Conn, Ends)>> {
        async move {
            let (stream, from) = TcpListener::accept(self).await?;
            keepalive::prepare(&stream)?;
            let ends = dual::canonical(from, stream.local_addr()?);
            Ok((Box::new(stream) as Conn, ends))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        TcpListener::local_addr(self)
    }
}

/// Listens for connections that the packet filter redirects. The listener returns the address that each
/// was meant for, instead of that of its peer.
pub async fn listen_redirected(addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
    Ok(Box::new(Redirected(TcpListener::bind(addr).await?)))
}

struct Redirected(TcpListener);

impl Listener for Redirected {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        async move {
            let (stream, _) = self.0.accept().await?;
            keepalive::prepare(&stream)?;
            let destination = rustix::net::sockopt::ip_original_dst(&stream)?;
            Ok((Box::new(stream) as Conn, destination.into()))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

impl Datagram for UdpSocket {
    fn send_to<'a>(&'a self, bytes: &'a [u8], to: SocketAddr) -> BoxFuture<'a, io::Result<()>> {
        async move { UdpSocket::send_to(self, bytes, to).await.map(|_| ()) }.boxed()
    }

    fn recv_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        UdpSocket::recv_from(self, buffer).boxed()
    }

    fn receive(&self) -> BoxFuture<'_, io::Result<(Vec<u8>, Ends)>> {
        dual::receive(self).boxed()
    }

    fn reply<'a>(&'a self, bytes: &'a [u8], ends: Ends) -> BoxFuture<'a, io::Result<()>> {
        dual::reply(self, bytes, ends).boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        UdpSocket::local_addr(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_peer_sees_the_source_address() {
        let net = RealNet::default();
        let listener = net.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let at = listener.local_addr().unwrap();
        for own in [None, Some(IpAddr::from([127, 0, 9, 7]))] {
            let net = RealNet { source_addr: own };
            let (ours, theirs) =
                tokio::join!(net.connect(at, Duration::from_secs(30)), listener.accept());
            ours.unwrap();
            let seen = own.unwrap_or(at.ip());
            assert_eq!(theirs.unwrap().1.ip(), seen);
        }
    }
}
