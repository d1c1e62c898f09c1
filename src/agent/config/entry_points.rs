//! The entry points of the ingress: `http`, `https`, `tcp` and the `entry_point` blocks.

use std::net::{IpAddr, SocketAddr};

use super::HostInfo;
use super::values::ConfigReader;
use tumen_model::ConfigValue;
use tumen_model::text::address::IpRange;
use tumen_model::traffic::EntryPoint;
use tumen_proxy::ingress::Entrance;
use tumen_proxy::routes::tcp::entry_point;

const BLOCK: &str = "client.ingress.entry_point";
const KEYS: [&str; 2] = ["address", "as_default"];
const TCP_KEYS: [&str; 5] = [
    "tls",
    "trusted_proxies",
    "proxy_protocol",
    "redirect_to",
    "middlewares",
];
const UDP_KEYS: [&str; 1] = ["udp_timeout"];

/// An entry point with the key that declares it.
struct Declared {
    key: String,
    entrance: Entrance,
    as_default: Option<bool>,
}

impl ConfigReader<'_> {
    /// `host` and `trusted`: for those that have none of their own.
    pub(super) fn entry_points(
        &mut self,
        host: IpAddr,
        trusted: &[IpRange],
        machine: &HostInfo,
    ) -> Vec<Entrance> {
        let mut all = self.short_entry_points(host);
        for name in self.entry_point_names() {
            all.extend(self.entry_point(&name, host, machine));
        }
        self.reject_clashes(&all);
        let finish = |one: &Declared| {
            let mut entrance = one.entrance.clone();
            let mut alike = all.iter().filter(|o| o.entrance.is_udp == entrance.is_udp);
            let fallback = !alike.any(|other| other.as_default == Some(true));
            for is_default in [&mut entrance.is_default, &mut entrance.is_tcp_default] {
                *is_default = one.as_default.unwrap_or(*is_default && fallback);
            }
            let key = format!("{}.trusted_proxies", one.key);
            entrance.trusted_proxies = if self.is_set(&key) {
                self.ip_ranges(&key)
            } else {
                trusted.to_vec()
            };
            entrance.redirect_port = self.redirect_port(one, &all);
            entrance
        };
        all.iter().map(finish).collect()
    }

    /// Those that are only a port.
    fn short_entry_points(&mut self, host: IpAddr) -> Vec<Declared> {
        let mut keys = vec![
            (EntryPoint::HTTP.to_string(), "http".to_string()),
            (EntryPoint::HTTPS.to_string(), "https".to_string()),
        ];
        for name in self.texts("client.ingress.tcp").into_keys() {
            let (name, key) = (entry_point(&name), format!("tcp.{name}"));
            if keys[..2].iter().any(|(taken, _)| *taken == name) {
                let reason = ": another port has this name";
                self.reject(&format!("client.ingress.{key}"), reason);
            } else {
                keys.push((name, key));
            }
        }
        let declare = |(name, key): (String, String)| {
            // They are older than HTTP at named ports, and an upgrade must publish nothing.
            let is_default = !key.starts_with("tcp.");
            let key = format!("client.ingress.{key}");
            let addr = SocketAddr::new(host, self.int(&key, 0));
            let entrance = Entrance {
                is_default,
                ..Entrance::new(&name, addr)
            };
            (addr.port() > 0).then_some(Declared {
                key,
                entrance,
                as_default: None,
            })
        };
        keys.into_iter().filter_map(declare).collect()
    }

    /// The labels of the blocks, as they are written.
    fn entry_point_names(&mut self) -> Vec<String> {
        let mut names = Vec::new();
        let is_block = |value: &ConfigValue| matches!(value, ConfigValue::Map(_));
        let settings = self.settings;
        let unnamed = ": an entry point is a block with a name: entry_point \"NAME\" { … }";
        if settings.get(BLOCK).is_some_and(|one| !is_block(&one.value)) {
            self.reject(BLOCK, unnamed);
        }
        let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        for (key, setting) in settings.below(BLOCK) {
            let full = format!("{BLOCK}.{key}");
            let field = key.rsplit_once('.').map(|(_, field)| field);
            let mut known = KEYS.iter().chain(&TCP_KEYS).chain(&UDP_KEYS);
            match field {
                None if !is_block(&setting.value) => self.reject(&full, unnamed),
                None if !key.is_empty() && key.chars().all(fits) => names.push(key.to_string()),
                Some(field) if known.any(|known| *known == field) => {}
                Some(_) if !is_block(&setting.value) || is_inside(key, &names) => {
                    let known = [&KEYS[..], &TCP_KEYS, &UDP_KEYS].concat().join(", ");
                    self.reject(&full, &format!(" is unknown: an entry point has {known}"));
                }
                Some(_) | None => self.reject(&full, ": a name has letters, digits, - and _"),
            }
        }
        names
    }

    fn entry_point(&mut self, name: &str, host: IpAddr, machine: &HostInfo) -> Option<Declared> {
        let block = format!("{BLOCK}.{name}");
        let key = |field: &str| format!("{block}.{field}");
        let Some(address) = self.text(&key("address")) else {
            self.reject(&block, " needs an address, such as \":8080\"");
            return None;
        };
        let (addr, is_udp) = self.entry_address(&key("address"), &address, host, machine)?;
        let (foreign, protocol) = if is_udp {
            (&TCP_KEYS[..], "TCP")
        } else {
            (&UDP_KEYS[..], "UDP")
        };
        for key in foreign.iter().map(|field| key(field)) {
            if self.is_set(&key) {
                self.reject(&key, &format!(" is only for entry points with {protocol}"));
            }
        }
        let default = Entrance::new(&entry_point(name), addr);
        let entrance = Entrance {
            is_udp,
            has_tls: !is_udp && self.bool(&key("tls"), default.has_tls),
            proxy_protocol: self.ip_ranges(&key("proxy_protocol")),
            middlewares: self.list(&key("middlewares")),
            udp_timeout: self.duration(&key("udp_timeout"), default.udp_timeout),
            ..default
        };
        if entrance.udp_timeout.as_millis() == 0 {
            self.reject_value(&key("udp_timeout"), "a duration, such as \"30s\"");
        }
        let mut names = entrance.middlewares.iter();
        if !names.all(|name| name.ends_with("@file")) {
            self.reject_value(&key("middlewares"), "a list of NAME@file");
        }
        Some(Declared {
            as_default: self
                .is_set(&key("as_default"))
                .then(|| self.bool(&key("as_default"), false)),
            key: block,
            entrance,
        })
    }

    /// `[HOST]:PORT[/tcp|/udp]`, and whether it is for UDP.
    fn entry_address(
        &mut self,
        key: &str,
        text: &str,
        default: IpAddr,
        machine: &HostInfo,
    ) -> Option<(SocketAddr, bool)> {
        let text = self.resolve(key, text, machine)?;
        let (address, protocol) = text.split_once('/').unwrap_or((&text, "tcp"));
        let is_udp = protocol.eq_ignore_ascii_case("udp");
        let (host, port) = address.rsplit_once(':').unwrap_or(("", address));
        let is_valid = (is_udp || protocol.eq_ignore_ascii_case("tcp"))
            && (!host.contains(':') || host.starts_with('[') && host.ends_with(']'));
        let Some(port) = port.parse().ok().filter(|port| is_valid && *port > 0) else {
            let examples = "\":8080\", \"10.0.0.1:8080\", \"[::1]:8080\" or \":53/udp\"";
            self.reject_value(key, &format!("an address with a port, such as {examples}"));
            return None;
        };
        let ip = match host {
            "" => default,
            host => self.host(key, host, machine)?,
        };
        Some((SocketAddr::new(ip, port), is_udp))
    }

    fn reject_clashes(&mut self, all: &[Declared]) {
        for (index, one) in all.iter().enumerate() {
            for earlier in &all[..index] {
                let (a, b) = (&one.entrance, &earlier.entrance);
                let ips = [a.addr.ip(), b.addr.ip()];
                let overlaps = ips[0] == ips[1] || ips.iter().any(IpAddr::is_unspecified);
                if a.name == b.name {
                    let reason = format!(": {} is the entry point {}, too", earlier.key, a.name);
                    self.reject(&one.key, &reason);
                } else if overlaps && (a.addr.port(), a.is_udp) == (b.addr.port(), b.is_udp) {
                    let reason = format!(": {} has the port {}, too", earlier.key, a.addr.port());
                    self.reject(&one.key, &reason);
                }
            }
        }
    }

    fn redirect_port(&mut self, from: &Declared, all: &[Declared]) -> Option<u16> {
        let key = format!("{}.redirect_to", from.key);
        let target = self.text(&key)?;
        let port = match target.strip_prefix(':') {
            Some(port) => port.parse().ok().filter(|port| *port > 0),
            None => {
                let mut tcp = all.iter().map(|one| &one.entrance).filter(|e| !e.is_udp);
                let found = tcp.find(|other| other.name == entry_point(&target));
                found.map(|other| other.addr.port())
            }
        };
        // Its address may be one of another machine.
        let is_unread = self.for_any_machine && self.is_set(&format!("{BLOCK}.{target}"));
        if port.is_none() && !is_unread {
            self.reject_value(&key, "the name of an entry point with TCP, or \":PORT\"");
        }
        port
    }
}

/// Whether a key is in one of these blocks.
fn is_inside(key: &str, blocks: &[String]) -> bool {
    let first = key.split('.').next();
    blocks.iter().any(|block| Some(block.as_str()) == first)
}

#[cfg(test)]
mod tests;
