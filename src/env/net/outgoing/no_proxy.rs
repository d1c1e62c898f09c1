//! The servers that are reached without a proxy, by the rules of Go's `net/http`.

use std::net::IpAddr;

use url::Host;

use tumen_model::text::address::IpRange;

/// The entries of `NO_PROXY`.
#[derive(Debug, Default)]
pub(super) struct NoProxy(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    hosts: Hosts,
    /// `None`: all.
    port: Option<u16>,
}

#[derive(Debug)]
enum Hosts {
    All,
    Addresses(IpRange),
    /// A name and those below it.
    Domain(String),
    Below(String),
}

impl NoProxy {
    /// Other programs read the variable, too, each with its own syntax. An entry that means nothing
    /// here matches nothing.
    pub(super) fn parse(list: &str) -> Self {
        let entries = list.split(',').map(str::trim).filter(|e| !e.is_empty());
        Self(entries.filter_map(Entry::parse).collect())
    }

    pub(super) fn contains(&self, host: &str, port: u16) -> bool {
        let ip = host.parse().ok().map(|ip: IpAddr| ip.to_canonical());
        let name = ascii(host);
        if name == "localhost" || ip.is_some_and(|ip| ip.is_loopback()) {
            return true;
        }
        let is_below = |domain: &str| name.strip_suffix(domain).is_some_and(|s| s.ends_with('.'));
        let mut entries = self.0.iter();
        entries.any(|entry| {
            let has_host = match &entry.hosts {
                Hosts::All => true,
                Hosts::Addresses(range) => ip.is_some_and(|ip| range.contains(ip)),
                Hosts::Domain(domain) => ip.is_none() && (name == *domain || is_below(domain)),
                Hosts::Below(domain) => ip.is_none() && is_below(domain),
            };
            has_host && entry.port.is_none_or(|only| only == port)
        })
    }
}

impl Entry {
    fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
                let port = (!port.is_empty()).then(|| port.parse()).transpose();
                (host.trim_matches(['[', ']']), port.ok()?)
            }
            _ => (text, None),
        };
        let hosts = if text == "*" {
            Hosts::All
        } else if let Ok(range) = host.parse() {
            Hosts::Addresses(range)
        } else if let Some(domain) = host.strip_prefix("*.").or(host.strip_prefix('.')) {
            Hosts::Below(ascii(domain))
        } else if host.is_empty() {
            return None;
        } else {
            Hosts::Domain(ascii(host))
        };
        Some(Self { hosts, port })
    }
}

/// A name in lower case, and in Punycode if it needs that.
fn ascii(name: &str) -> String {
    match Host::parse(name) {
        Ok(Host::Domain(domain)) => domain,
        _ => name.to_ascii_lowercase(),
    }
}
