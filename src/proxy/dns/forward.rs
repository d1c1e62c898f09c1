//! Passes requests for other domains to other name servers.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::AsyncWriteExt;

use super::PORT;
use super::socket::read_framed;
use tumen_env::{Env, timeout};

/// How long one name server may take. Programs give up after about five seconds.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The code with which a server says that it cannot answer (SERVFAIL), and that it does not want to
/// (REFUSED).
const NOT_ANSWERED: [u8; 2] = [2, 5];
/// Where systemd-resolved listens.
const RESOLVED: [Ipv4Addr; 2] = [Ipv4Addr::new(127, 0, 0, 53), Ipv4Addr::new(127, 0, 0, 54)];

/// The transport of a request, which the response takes, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// Whether a request that arrived at `own` may arrive again if it is passed to `other`.
pub(super) fn comes_back(
    other: SocketAddr,
    own: SocketAddr,
    gateways: &BTreeSet<IpAddr>,
    from: IpAddr,
) -> bool {
    let is_covered = own.ip().is_unspecified() && other.ip().is_loopback();
    let is_itself = other.port() == own.port() && (other.ip() == own.ip() || is_covered);
    let is_gateway = gateways.contains(&other.ip());
    // systemd-resolved asks its servers for all names, whatever their `Domains` are.
    let is_resolved = RESOLVED.iter().any(|ip| other.ip() == *ip);
    let is_local = (from.is_loopback() || from == own.ip()) && !gateways.contains(&own.ip());
    is_itself || (other.port() == PORT && (is_gateway || (is_resolved && is_local)))
}

/// The first response to `request` from one of `others`.
pub(super) async fn ask_others(
    env: &Env,
    others: &[SocketAddr],
    request: &[u8],
    transport: Transport,
) -> Option<Vec<u8>> {
    let mut last = None;
    for &server in others {
        let asked = async {
            match transport {
                Transport::Udp => ask_by_udp(env, server, request).await,
                Transport::Tcp => ask_by_tcp(env, server, request).await,
            }
        };
        match timeout(&*env.clock, ANSWER_MAX, asked).await {
            Ok(Ok(response)) if !NOT_ANSWERED.contains(&(response[3] & 0x0f)) => {
                return Some(response);
            }
            Ok(Ok(response)) => last = Some(response),
            Ok(Err(error)) => {
                tracing::debug!(target: "dns", %server, %error, "a name server does not answer");
            }
            Err(_) => tracing::debug!(target: "dns", %server, "a name server does not answer"),
        }
    }
    last
}

/// Each request has a socket of its own, so that its port is hard to guess.
async fn ask_by_udp(env: &Env, server: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = env.net.bind_udp(SocketAddr::new(any, 0)).await?;
    socket.send_to(request, server).await?;
    let mut buffer = vec![0; usize::from(u16::MAX)];
    loop {
        let (length, from) = socket.recv_from(&mut buffer).await?;
        if from == server && is_response(&buffer[..length], request) {
            buffer.truncate(length);
            return Ok(buffer);
        }
    }
}

async fn ask_by_tcp(env: &Env, server: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut conn = env.net.connect(server, ANSWER_MAX).await?;
    conn.write_all(&framed(request)).await?;
    let response = read_framed(&mut conn).await?;
    if is_response(&response, request) {
        Ok(response)
    } else {
        Err(io::ErrorKind::InvalidData.into())
    }
}

/// Whether the id is that of the request, behind which there is a whole header.
fn is_response(bytes: &[u8], request: &[u8]) -> bool {
    bytes.len() >= 12 && bytes.get(..2) == request.get(..2)
}

/// A message as it is sent by TCP: behind its length.
pub(super) fn framed(message: &[u8]) -> Vec<u8> {
    let length = u16::try_from(message.len()).unwrap_or(u16::MAX);
    let message = &message[..usize::from(length)];
    [&length.to_be_bytes(), message].concat()
}
