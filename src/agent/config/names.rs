//! Host names as addresses, and lists of addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use super::settings::Settings;
use tumen_model::ConfigValue;

/// Splits a text with several addresses. Templates may contain spaces.
pub(super) fn split(text: &str) -> Vec<String> {
    let mut found = vec![String::new()];
    let mut rest = text.trim();
    while let Some(next) = rest.chars().next() {
        let last = found.last_mut().expect("there is always one");
        if let Some(end) = rest.find("}}").filter(|_| rest.starts_with("{{")) {
            last.push_str(&rest[..end + 2]);
            rest = &rest[end + 2..];
        } else if next.is_whitespace() {
            rest = rest.trim_start();
            found.push(String::new());
        } else {
            last.push(next);
            rest = &rest[next.len_utf8()..];
        }
    }
    found
}

/// A host and its port, if it has one.
pub(super) fn host_and_port(text: &str) -> (&str, Option<u16>) {
    let split = text.rsplit_once(':');
    let port = split.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    match port {
        Some((host, port)) if !host.contains(':') => (host, Some(port)),
        Some(_) | None => (text, None),
    }
}

/// Resolves the host names that the addresses in `settings` contain. Those without an address are
/// missing in the result.
pub fn resolve(settings: &Settings) -> BTreeMap<String, IpAddr> {
    let is_address = |key: &str| {
        matches!(key, "bind_addr" | "client.host_ip")
            || (key.starts_with("client.ingress.") && key.ends_with(".address"))
            || key.starts_with("addresses.")
            || key.starts_with("advertise.")
    };
    let mut names = BTreeMap::new();
    for (key, setting) in settings.iter() {
        let ConfigValue::String(text) = &setting.value else {
            continue;
        };
        for address in split(text).iter().filter(|_| is_address(key)) {
            let address = address.split('/').next().unwrap_or_default();
            let (name, _) = host_and_port(address);
            let known = address.contains("{{")
                || name.parse::<u16>().is_ok()
                || name.parse::<IpAddr>().is_ok()
                || address.parse::<SocketAddr>().is_ok();
            if known || name.is_empty() {
                continue;
            }
            let found = (name, 0).to_socket_addrs().into_iter().flatten();
            let found = found.map(|addr| addr.ip()).min_by_key(IpAddr::is_ipv6);
            names.extend(found.map(|ip| (name.to_string(), ip)));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_separated_by_spaces_outside_of_templates() {
        let text = " 127.0.0.1  {{ GetInterfaceIP \"eth0\" }} node1 ";
        assert_eq!(
            split(text),
            ["127.0.0.1", "{{ GetInterfaceIP \"eth0\" }}", "node1"]
        );
        assert_eq!(host_and_port("node1:80"), ("node1", Some(80)));
        assert_eq!(host_and_port("fe80::1"), ("fe80::1", None));
    }

    #[test]
    fn names_are_resolved() {
        let mut settings = Settings::default();
        let text = "bind_addr = \"localhost\"\nname = \"localhost2\"";
        super::super::settings::parse("a.hcl".as_ref(), text, &mut settings).unwrap();
        let names = resolve(&settings);
        assert_eq!(names.keys().collect::<Vec<_>>(), ["localhost"]);
        assert!(names["localhost"].is_loopback());
    }
}
