//! Finds out from a task's network what the firewall of the machine lets through. No packet leaves the
//! machine.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use rustix::io::Errno;

use super::namespace;
use tumen_env::{Clock, timeout};

/// How often a packet is sent, and how long its response may take. These are counted, so an agent that
/// stalls does not take its own silence for a firewall.
const ATTEMPTS: u32 = 6;
const RESPONSE_MAX: Duration = Duration::from_millis(250);

/// The header of a request without a question, which the name server refuses without any lookup.
const EMPTY_REQUEST: [u8; 12] = [0; 12];
const NAMES_PORT: u16 = 53;

/// An empty datagram for this unassigned port of the gateway is routed as if it were for [`OUTSIDE`],
/// and rejected behind all firewalls: see [`rules::of_probe`](super::rules::of_probe).
pub(super) const FORWARDING_PORT: u16 = 4;
/// Reserved for documentation (RFC 5737).
pub(super) const OUTSIDE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 254);

/// Whether the name server at the gateway responds. An error: that cannot be found out.
pub(super) async fn reaches_names(
    clock: &dyn Clock,
    namespace: &Path,
    gateway: IpAddr,
) -> io::Result<bool> {
    let server = SocketAddr::new(gateway, NAMES_PORT);
    let response = exchange(clock, namespace, server, &EMPTY_REQUEST).await?;
    Ok(matches!(response, Some(Ok(()))))
}

/// Whether the machine forwards packets to other machines. An error: that cannot be found out.
pub(super) async fn is_forwarded(
    clock: &dyn Clock,
    namespace: &Path,
    gateway: IpAddr,
) -> io::Result<bool> {
    // This sends nothing, and fails on a machine without a default route.
    connected(SocketAddr::new(OUTSIDE.into(), FORWARDING_PORT))?;
    let trap = SocketAddr::new(gateway, FORWARDING_PORT);
    let response = exchange(clock, namespace, trap, &[]).await?;
    let error = response.and_then(Result::err);
    Ok(error.as_ref().and_then(Errno::from_io_error) == Some(Errno::NOPROTOOPT))
}

/// Sends a datagram from a namespace. Returns the response or the error of ICMP; `None`: silence.
async fn exchange(
    clock: &dyn Clock,
    namespace: &Path,
    to: SocketAddr,
    datagram: &[u8],
) -> io::Result<Option<io::Result<()>>> {
    let socket = namespace::enter(namespace, || connected(to))?;
    socket.set_nonblocking(true)?;
    let socket = tokio::net::UdpSocket::from_std(socket)?;
    for _ in 0..ATTEMPTS {
        let respond = async {
            socket.send(datagram).await?;
            socket.recv(&mut [0; EMPTY_REQUEST.len()]).await.map(drop)
        };
        if let Ok(response) = timeout(clock, RESPONSE_MAX, respond).await {
            return Ok(Some(response));
        }
    }
    // A network that was removed meanwhile is silent, too.
    if namespace::is_connected(namespace) {
        Ok(None)
    } else {
        Err(io::ErrorKind::NetworkDown.into())
    }
}

fn connected(to: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    socket.connect(to)?;
    Ok(socket)
}
