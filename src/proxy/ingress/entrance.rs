//! An entry point as its operator has configured it.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::routes::Entry;
use tumen_model::text::address::IpRange;
use tumen_model::traffic::EntryPoint;

/// An address of the ingress, and how it treats what arrives there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entrance {
    /// In the spelling of [`entry_point`](crate::routes::tcp::entry_point).
    pub name: String,
    pub addr: SocketAddr,
    pub is_udp: bool,
    /// Whether all its HTTP routers have TLS.
    pub has_tls: bool,
    /// Whether it has the HTTP or UDP routers that name no entry point.
    pub is_default: bool,
    /// Whether it has such TCP routers.
    pub is_tcp_default: bool,
    /// Their `X-Forwarded-*` headers are believed, and they have no limit of their own.
    pub trusted_proxies: Vec<IpRange>,
    /// They may name their client with the PROXY protocol.
    pub proxy_protocol: Vec<IpRange>,
    /// The port with TLS to which all requests without TLS are redirected.
    pub redirect_port: Option<u16>,
    /// Middlewares of the operator's file, which run before those of each HTTP router.
    pub middlewares: Vec<String>,
    /// How long a UDP session lasts without a datagram.
    pub udp_timeout: Duration,
}

impl Entrance {
    /// One for TCP, with all defaults.
    pub fn new(name: &str, addr: SocketAddr) -> Self {
        Self {
            name: name.to_string(),
            addr,
            is_udp: false,
            has_tls: name == EntryPoint::HTTPS,
            is_default: true,
            is_tcp_default: name != EntryPoint::HTTP,
            trusted_proxies: Vec::new(),
            proxy_protocol: Vec::new(),
            redirect_port: None,
            middlewares: Vec::new(),
            udp_timeout: Duration::from_secs(3),
        }
    }

    /// What its node says about it.
    pub fn published(&self) -> EntryPoint {
        EntryPoint {
            name: self.name.clone(),
            port: self.addr.port(),
            is_udp: self.is_udp,
        }
    }

    /// What routes know of it.
    pub fn entry(&self) -> Entry {
        Entry {
            name: self.name.clone(),
            port: self.addr.port(),
            is_default: self.is_default,
            is_tcp_default: self.is_tcp_default,
            is_secure: self.has_tls,
            middlewares: self.middlewares.clone(),
        }
    }

    pub(super) fn trusts(&self, ip: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|range| range.contains(ip))
    }

    pub(super) fn takes_proxy_protocol(&self, ip: IpAddr) -> bool {
        self.proxy_protocol.iter().any(|range| range.contains(ip))
    }
}
