//! Reads which ports ufw or firewalld open. A rule counts whatever its source: probes tell the rest.

use std::fs::read_to_string;
use std::path::Path;

use super::super::output_of;
use super::Port;
use tumen_env::Env;
use tumen_model::text::shell_word;
use tumen_rpc::reach::Firewall;

const ALL: (u16, u16) = (0, u16::MAX);
const PROTOCOLS: [&str; 2] = ["tcp", "udp"];

pub(in crate::doctor) struct Rules {
    pub(super) manager: Firewall,
    /// `None`: they cannot be read.
    pub(super) open: Option<Vec<Port>>,
    /// Without a manager: the chains of nftables that filter input, as `FAMILY TABLE CHAIN`.
    pub(super) chains: Vec<String>,
}

/// The firewall that is active.
pub(in crate::doctor) fn manager() -> Firewall {
    let ufw = read_to_string("/etc/ufw/ufw.conf").unwrap_or_default();
    if has_setting(&ufw, "ENABLED", "yes") {
        Firewall::Ufw
    } else if Path::new("/run/systemd/units/invocation:firewalld.service").is_symlink() {
        Firewall::Firewalld
    } else {
        Firewall::Unknown
    }
}

impl Rules {
    pub(in crate::doctor) async fn read(env: &Env) -> Self {
        let manager = manager();
        let open = match manager {
            Firewall::Unknown => None,
            Firewall::Ufw => {
                let defaults = read_to_string("/etc/default/ufw").unwrap_or_default();
                let ipv6 = read_to_string("/etc/ufw/user6.rules").unwrap_or_default();
                let rules = read_to_string("/etc/ufw/user.rules").ok();
                rules.map(|rules| of_ufw(&defaults, &(rules + &ipv6)))
            }
            Firewall::Firewalld => {
                let zones = output_of(env, "firewall-cmd", &["--list-all-zones"]).await;
                zones.as_deref().map(of_firewalld)
            }
        };
        let mut chains = Vec::new();
        if manager == Firewall::Unknown {
            let listed = output_of(env, "nft", &["list", "chains"]).await;
            chains = input_chains(&listed.unwrap_or_default());
        }
        Self {
            manager,
            open,
            chains,
        }
    }

    /// Those of another machine, of which only the manager is known.
    pub(in crate::doctor) fn of(manager: Firewall) -> Self {
        Self {
            manager,
            open: None,
            chains: Vec::new(),
        }
    }
}

/// From the output of `nft list chains`, without those of iptables, which nft must not change.
fn input_chains(listed: &str) -> Vec<String> {
    let (mut table, mut chain, mut found) = (String::new(), "", Vec::new());
    for line in listed.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["table", family, name, ..] => table = format!("{family} {}", shell_word(name)),
            ["chain", name, ..] => chain = name,
            ["type", "filter", "hook", "input", ..] => {
                let is_of_iptables = chain == "INPUT" && !table.starts_with("inet ");
                if !is_of_iptables && table.starts_with('i') {
                    found.push(format!("{table} {}", shell_word(chain)));
                }
            }
            _ => {}
        }
    }
    found
}

/// Whether a file in the syntax of the shell sets a variable to a value.
fn has_setting(file: &str, name: &str, value: &str) -> bool {
    let mut settings = file.lines().filter_map(|line| line.trim().split_once('='));
    settings.any(|(key, set)| key == name && set.trim_matches(['"', '\'']) == value)
}

/// `80`, `20000:32000` or `20000-32000`, for a protocol or `any`.
fn ports(numbers: &str, protocol: &str) -> Vec<Port> {
    let (first, last) = numbers.split_once([':', '-']).unwrap_or((numbers, numbers));
    let range = match numbers {
        "any" => Some(ALL),
        _ => first.parse().ok().zip(last.parse().ok()),
    };
    let protocols = PROTOCOLS
        .into_iter()
        .filter(|p| [p, "any"].contains(&protocol));
    protocols
        .filter_map(|p| Some(Port::range(range?, p)))
        .collect()
}

/// ufw describes each rule in a comment: action, protocol, ports, and at the end its direction.
fn of_ufw(defaults: &str, rules: &str) -> Vec<Port> {
    if has_setting(defaults, "DEFAULT_INPUT_POLICY", "ACCEPT") {
        return ports("any", "any");
    }
    let mut open = Vec::new();
    for rule in rules
        .lines()
        .filter_map(|l| l.strip_prefix("### tuple ### "))
    {
        let words: Vec<_> = rule
            .split(' ')
            .filter(|w| !w.starts_with("comment="))
            .collect();
        // Rules for the bridges of tasks let no other machine in.
        let is_input = |direction: &str| {
            let of_tasks = ["in_docker", "in_br-", "in_tumen"];
            direction.starts_with("in") && !of_tasks.iter().any(|p| direction.starts_with(p))
        };
        if let [action, protocol, numbers, .., direction] = words[..]
            && (action.starts_with("allow") || action.starts_with("limit"))
            && is_input(direction)
        {
            open.extend(numbers.split(',').flat_map(|one| ports(one, protocol)));
        }
    }
    open
}

/// From the active zones, except those for containers.
fn of_firewalld(zones: &str) -> Vec<Port> {
    let (mut open, mut counts) = (Vec::new(), false);
    for line in zones.lines() {
        if !line.starts_with([' ', '\t']) {
            counts = !line.starts_with("docker") && line.contains("active");
            counts |= line.contains("default");
        }
        let words: Vec<_> = line.split_whitespace().filter(|_| counts).collect();
        match words[..] {
            ["target:", "ACCEPT"] => open.extend(ports("any", "any")),
            ["ports:", ref listed @ ..] => {
                let listed = listed.iter().filter_map(|port| port.split_once('/'));
                open.extend(listed.flat_map(|(numbers, protocol)| ports(numbers, protocol)));
            }
            ["services:", ref listed @ ..] => {
                let known = [("http", 80), ("https", 443)].into_iter();
                let known = known.filter(|(name, _)| listed.contains(name));
                open.extend(known.map(|(_, port)| Port::tcp(port)));
            }
            ["rule", .., "accept"] => {
                let value = |key| {
                    let found = words.iter().find_map(|word| word.strip_prefix(key));
                    found.map(|value: &str| value.trim_matches('"'))
                };
                let other = words.contains(&"service") || words.contains(&"protocol");
                let numbers = value("port=").or((!other).then_some("any"));
                open.extend(ports(
                    numbers.unwrap_or(""),
                    value("protocol=").unwrap_or("any"),
                ));
            }
            _ => {}
        }
    }
    open
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(ports: Vec<Port>) -> String {
        ports.iter().map(|port| format!("{port} ")).collect()
    }

    #[test]
    fn the_rules_of_ufw_are_read() {
        let rules = "\
### tuple ### allow tcp 80,443 0.0.0.0/0 any 0.0.0.0/0 WWW%20Full - in
-A ufw-user-input -p tcp -m multiport --dports 80,443 -j ACCEPT
### tuple ### allow any 4648 0.0.0.0/0 any 10.0.0.0/24 in comment=6869
### tuple ### limit tcp 20000:32000 0.0.0.0/0 any 0.0.0.0/0 in_eth0
### tuple ### deny tcp 1 0.0.0.0/0 any 0.0.0.0/0 in
### tuple ### allow tcp 2 0.0.0.0/0 any 0.0.0.0/0 out
### tuple ### route:allow any any 0.0.0.0/0 any 0.0.0.0/0 in
### tuple ### allow any any 0.0.0.0/0 any 0.0.0.0/0 in_docker0
";
        let open = shown(of_ufw("DEFAULT_INPUT_POLICY=\"DROP\"", rules));
        assert_eq!(open, "80/tcp 443/tcp 4648/tcp 4648/udp 20000-32000/tcp ");
        let open = shown(of_ufw("DEFAULT_INPUT_POLICY=\"ACCEPT\"", ""));
        assert_eq!(open, "0-65535/tcp 0-65535/udp ");
    }

    #[test]
    fn the_zones_of_firewalld_are_read() {
        let zones = "\
docker (active)
  target: ACCEPT

public (default, active)
  target: default
  services: dhcpv6-client https ssh
  ports: 20000-32000/tcp
  rich rules:
\trule family=\"ipv4\" source address=\"10.0.0.0/24\" port port=\"4648\" protocol=\"udp\" accept
\trule family=\"ipv4\" source address=\"10.0.0.0/24\" service name=\"ftp\" accept

trusted
  target: ACCEPT
";
        assert_eq!(
            shown(of_firewalld(zones)),
            "443/tcp 20000-32000/tcp 4648/udp "
        );
    }
}
