//! Resolves the address templates of go-sockaddr that agent files use, such as `{{ GetPrivateIP }}`
//! and `{{ GetAllInterfaces | include "network" "10.0.0.0/8" | attr "address" }}`.

use std::net::IpAddr;

use regex::Regex;

use super::HostInfo;
use tumen_model::text::address::in_network;

/// The names of interfaces that exist for containers and virtual machines on this host only.
const VIRTUAL: [&str; 10] = [
    "docker", "br-", "veth", "virbr", "cni", "nomad", "lxc", "cali", "flannel", "podman",
];

/// The name of an interface and one of its addresses.
type Interface = (String, IpAddr);
/// Whether an interface is selected.
type Selector = Box<dyn Fn(&Interface) -> bool>;

/// Resolves a template to its first address, or to the name of an interface if it asks for that;
/// returns other text unchanged.
pub fn resolve(text: &str, machine: &HostInfo) -> Result<String, String> {
    let Some(inner) = text
        .trim()
        .strip_prefix("{{")
        .and_then(|t| t.strip_suffix("}}"))
    else {
        return Ok(text.to_string());
    };
    let unsupported = || format!("the address template `{}` is not supported", text.trim());
    let mut steps = steps(inner).into_iter();
    let first = steps.next().unwrap_or_default();
    let mut found = source(&first, machine).ok_or_else(unsupported)?;
    let mut by_name = false;
    for step in steps {
        match step.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["include", what, value] => {
                let matches = selector(what, value).ok_or_else(unsupported)?;
                found.retain(|interface| matches(interface));
            }
            ["exclude", what, value] => {
                let matches = selector(what, value).ok_or_else(unsupported)?;
                found.retain(|interface| !matches(interface));
            }
            // Only the first address counts, and private addresses are sorted already.
            ["sort" | "limit", _] => {}
            ["attr", "name"] | ["join", "name", _] => by_name = true,
            ["attr", "address"] | ["join", "address", _] => {}
            _ => return Err(unsupported()),
        }
    }
    let first = found.into_iter().next();
    let first = first.map(|(name, ip)| if by_name { name } else { ip.to_string() });
    first.ok_or_else(|| format!("`{}` matches no address of this host", text.trim()))
}

/// The words of each step, without their quotes.
fn steps(text: &str) -> Vec<Vec<String>> {
    let (mut steps, mut word, mut quote) = (vec![Vec::new()], String::new(), None);
    for c in text.chars().chain([' ']) {
        let is_end = quote.is_none() && (c == '|' || c.is_whitespace());
        match quote {
            Some(open) if open == c => quote = None,
            None if c == '"' || c == '`' => quote = Some(c),
            Some(_) | None if !is_end => word.push(c),
            Some(_) | None => {}
        }
        if is_end && !word.is_empty() {
            let step = steps.last_mut().expect("there is always one");
            step.push(std::mem::take(&mut word));
        }
        if is_end && c == '|' {
            steps.push(Vec::new());
        }
    }
    steps
}

/// The interfaces that a template starts with.
fn source(words: &[String], machine: &HostInfo) -> Option<Vec<Interface>> {
    let all = machine.interfaces.iter().cloned();
    let by = |keep: &dyn Fn(&Interface) -> bool| all.clone().filter(|i| keep(i)).collect();
    let is_default = |ip: IpAddr| Some(ip) == machine.default_ip;
    Some(
        match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["GetPrivateIP" | "GetPrivateInterfaces"] => private(machine),
            ["GetPublicIP" | "GetPublicInterfaces"] => by(&|(_, ip)| is_public(*ip)),
            ["GetDefaultInterfaces"] => by(&|(_, ip)| is_default(*ip)),
            ["GetAllInterfaces"] => all.collect(),
            ["GetInterfaceIP", name] => {
                let ip = interface_ip(name, machine);
                ip.map(|ip| (name.to_string(), ip)).into_iter().collect()
            }
            _ => return None,
        },
    )
}

/// The condition of `include` and `exclude`.
fn selector(what: &str, value: &str) -> Option<Selector> {
    match what {
        "name" => {
            let name = Regex::new(value).ok()?;
            Some(Box::new(move |(interface, _)| name.is_match(interface)))
        }
        "network" => {
            let (base, length) = value.split_once('/')?;
            let (base, length) = (base.parse().ok()?, length.parse().ok()?);
            Some(Box::new(move |(_, ip)| in_network(*ip, base, length)))
        }
        "type" => match value {
            "IPv4" | "ipv4" => Some(Box::new(|(_, ip)| ip.is_ipv4())),
            "IPv6" | "ipv6" => Some(Box::new(|(_, ip)| ip.is_ipv6())),
            _ => None,
        },
        _ => None,
    }
}

/// The private addresses through which other hosts may reach this one, that of the default route
/// first.
fn private(machine: &HostInfo) -> Vec<Interface> {
    let usable = |(name, ip): &&Interface| {
        let local = ip.is_loopback() || VIRTUAL.iter().any(|start| name.starts_with(start));
        ip.is_ipv4() && !is_public(*ip) && !local && !is_link_local(*ip)
    };
    let mut found: Vec<_> = machine.interfaces.iter().filter(usable).cloned().collect();
    found.sort_by_key(|(_, ip)| Some(*ip) != machine.default_ip);
    found
}

/// The address at which other hosts may reach this one: a private one, or else that of the default
/// route.
pub(super) fn reachable_ip(machine: &HostInfo) -> Option<IpAddr> {
    let private = private(machine).into_iter().next();
    private.map(|(_, ip)| ip).or(machine.default_ip)
}

/// The first address of the interface `name`, IPv4 if it has one.
pub(super) fn interface_ip(name: &str, machine: &HostInfo) -> Option<IpAddr> {
    let own = machine.interfaces.iter().filter(|(own, _)| own == name);
    own.map(|(_, ip)| *ip).min_by_key(IpAddr::is_ipv6)
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    }
}

fn is_public(ip: IpAddr) -> bool {
    match ip {
        // 100.64.0.0/10 is reserved for carrier-grade NAT.
        IpAddr::V4(v4) if matches!(v4.octets(), [100, 64..=127, ..]) => false,
        IpAddr::V4(v4) => !(v4.is_private() || v4.is_loopback() || v4.is_link_local()),
        IpAddr::V6(v6) => !(v6.is_loopback() || v6.is_unique_local() || v6.is_unicast_link_local()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine() -> HostInfo {
        let interface = |name: &str, ip: &str| (name.to_string(), ip.parse().unwrap());
        HostInfo {
            hostname: "vps".to_string(),
            interfaces: vec![
                interface("lo", "127.0.0.1"),
                interface("docker0", "172.17.0.1"),
                interface("eth0", "192.0.2.10"),
                interface("eth0", "2001:db8::1"),
                interface("eth1", "10.0.0.10"),
                interface("wg0", "100.64.0.3"),
            ],
            default_ip: Some("192.0.2.10".parse().unwrap()),
            names: Default::default(),
        }
    }

    #[test]
    fn templates_select_addresses_and_names() {
        for (template, expected) in [
            ("{{ GetPrivateIP }}", "10.0.0.10"),
            ("{{ GetPublicIP }}", "192.0.2.10"),
            ("{{GetInterfaceIP \"wg0\"}}", "100.64.0.3"),
            ("{{ GetDefaultInterfaces | attr \"name\" }}", "eth0"),
            (
                "{{ GetAllInterfaces | include \"network\" \"100.64.0.0/10\" | attr \"address\" }}",
                "100.64.0.3",
            ),
            (
                "{{ GetAllInterfaces | exclude \"name\" \"^(lo|docker)\" | include \"type\" \"IPv6\" | limit 1 | attr \"address\" }}",
                "2001:db8::1",
            ),
            ("192.0.2.1", "192.0.2.1"),
        ] {
            assert_eq!(
                resolve(template, &machine()).as_deref(),
                Ok(expected),
                "{template}"
            );
        }
        for (template, error) in [
            (
                "{{ GetInterfaceIP \"eth9\" }}",
                "matches no address of this host",
            ),
            (
                "{{ GetAllInterfaces | include \"rfc\" \"1918\" }}",
                "is not supported",
            ),
        ] {
            let found = resolve(template, &machine()).unwrap_err();
            assert!(found.contains(error), "{found}");
        }
    }

    #[test]
    fn networks_contain_addresses_by_prefix() {
        let check = |ip: &str, base: &str, length| {
            in_network(ip.parse().unwrap(), base.parse().unwrap(), length)
        };
        assert!(check("10.1.2.3", "10.0.0.0", 8) && !check("11.1.2.3", "10.0.0.0", 8));
        assert!(check("1.2.3.4", "0.0.0.0", 0) && check("::1", "::", 0));
        assert!(check("fd00::1", "fd00::", 8) && !check("10.0.0.1", "::", 0));
    }
}
