//! Sockets for all addresses of IPv4 and IPv6. Their users see IPv4 addresses as such, not as
//! `::ffff:a.b.c.d`.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt::{Ipv4PacketInfo, Ipv6RecvPacketInfo},
};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use tokio::io::Interest;
use tokio::net::{TcpListener, UdpSocket};

use crate::net::{DATAGRAM_MAX, Ends};

/// The system lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;

pub(super) fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind_dual(addr, SocketType::STREAM)?;
    rustix::net::listen(&socket, BACKLOG)?;
    TcpListener::from_std(socket.into())
}

pub(super) fn bind_udp(addr: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::from_std(bind_dual(addr, SocketType::DGRAM)?.into())?;
    match socket.local_addr()? {
        SocketAddr::V4(_) => setsockopt(&socket, Ipv4PacketInfo, &true)?,
        SocketAddr::V6(_) => setsockopt(&socket, Ipv6RecvPacketInfo, &true)?,
    }
    Ok(socket)
}

fn bind_dual(addr: SocketAddr, kind: SocketType) -> io::Result<OwnedFd> {
    if !addr.ip().is_unspecified() {
        return Ok(bind(addr, kind)?);
    }
    let port = addr.port();
    bind((Ipv6Addr::UNSPECIFIED, port).into(), kind).or_else(|error| {
        let socket = bind((Ipv4Addr::UNSPECIFIED, port).into(), kind)?;
        if error != Errno::AFNOSUPPORT {
            tracing::warn!(target: "agent", port, %error, "a port is open for IPv4 only");
        }
        Ok(socket)
    })
}

fn bind(addr: SocketAddr, kind: SocketType) -> Result<OwnedFd, Errno> {
    let family = match addr {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(family, kind, flags, None)?;
    if addr.is_ipv6() {
        // Whatever `net.ipv6.bindv6only` says.
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    if kind == SocketType::STREAM {
        sockopt::set_socket_reuseaddr(&socket, true)?;
    }
    rustix::net::bind(&socket, &addr)?;
    Ok(socket)
}

pub(super) fn canonical(mut peer: SocketAddr, mut local: SocketAddr) -> Ends {
    peer.set_ip(peer.ip().to_canonical());
    local.set_ip(local.ip().to_canonical());
    Ends { peer, local }
}

pub(super) async fn receive(socket: &UdpSocket) -> io::Result<(Vec<u8>, Ends)> {
    let read = || {
        let mut buffer = [0; DATAGRAM_MAX];
        let mut control = nix::cmsg_space!(in6_pktinfo);
        let mut parts = [IoSliceMut::new(&mut buffer)];
        let (fd, flags) = (socket.as_raw_fd(), MsgFlags::empty());
        let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control), flags)?;
        let peer = message.address.and_then(|peer| {
            let ipv4 = peer.as_sockaddr_in().map(|peer| SocketAddr::from(*peer));
            ipv4.or_else(|| peer.as_sockaddr_in6().map(|peer| SocketAddr::from(*peer)))
        });
        let mut local = socket.local_addr()?;
        for control in message.cmsgs()? {
            if let ControlMessageOwned::Ipv4PacketInfo(info) = control {
                local.set_ip(info.ipi_spec_dst.s_addr.to_ne_bytes().into());
            } else if let ControlMessageOwned::Ipv6PacketInfo(info) = control {
                local.set_ip(info.ipi6_addr.s6_addr.into());
            }
        }
        let ends = canonical(peer.ok_or(io::ErrorKind::InvalidData)?, local);
        let length = message.bytes;
        Ok((buffer[..length].to_vec(), ends))
    };
    socket.async_io(Interest::READABLE, read).await
}

pub(super) async fn reply(socket: &UdpSocket, bytes: &[u8], ends: Ends) -> io::Result<()> {
    // A socket of IPv6 takes addresses of IPv4 for peers of IPv4.
    let peer = SockaddrStorage::from(ends.peer);
    let send = |from: ControlMessage<'_>| {
        let (fd, parts) = (socket.as_raw_fd(), [IoSlice::new(bytes)]);
        sendmsg(fd, &parts, &[from], MsgFlags::empty(), Some(&peer))
    };
    let write = || {
        let sent = match ends.local.ip() {
            IpAddr::V4(ip) => send(ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst: in_addr {
                    s_addr: u32::from_ne_bytes(ip.octets()),
                },
                ipi_addr: in_addr { s_addr: 0 },
            })),
            IpAddr::V6(ip) => send(ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
                ipi6_addr: in6_addr {
                    s6_addr: ip.octets(),
                },
                ipi6_ifindex: 0,
            })),
        };
        Ok(sent?)
    };
    if socket.async_io(Interest::WRITABLE, write).await.is_err() {
        // Nothing can be sent from the address of a broadcast.
        socket.send_to(bytes, ends.peer).await?;
    }
    Ok(())
}
