//! Reads the addresses on which the agent listens and those that it advertises.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::values::ConfigReader;
use super::{Addrs, DNS_PORT, HTTP_PORT, HostInfo, RPC_PORT, SERF_PORT, names, template};

impl ConfigReader<'_> {
    /// `local_http`: whether only this machine reaches the HTTP API.
    pub(super) fn addresses(
        &mut self,
        dev: bool,
        local_http: bool,
        machine: &HostInfo,
    ) -> (Addrs, Addrs) {
        let default = if dev {
            IpAddr::V4(Ipv4Addr::LOCALHOST)
        } else {
            Ipv4Addr::UNSPECIFIED.into()
        };
        let bind_all = self.ip("bind_addr", machine).unwrap_or(default);
        let bind = |reader: &mut Self, name: &str, port: u16| {
            let ip = match name {
                "http" if local_http && !bind_all.is_loopback() => Some(Ipv4Addr::LOCALHOST.into()),
                "http" => reader.ips("addresses.http", machine).first().copied(),
                _ => reader.ip(&format!("addresses.{name}"), machine),
            };
            let ip = ip.unwrap_or(bind_all);
            SocketAddr::new(ip, reader.int(&format!("ports.{name}"), port))
        };
        let bound = Addrs {
            http: bind(self, "http", HTTP_PORT),
            rpc: bind(self, "rpc", RPC_PORT),
            serf: bind(self, "serf", SERF_PORT),
        };
        let advertised = Addrs {
            http: self.advertised("http", bound.http, machine),
            rpc: self.advertised("rpc", bound.rpc, machine),
            serf: self.advertised("serf", bound.serf, machine),
        };
        (bound, advertised)
    }

    /// The addresses in a key that may have several, first one that other machines can reach.
    fn ips(&mut self, key: &str, machine: &HostInfo) -> Vec<IpAddr> {
        let text = self.text(key).unwrap_or_default();
        let mut ips = Vec::new();
        for address in names::split(&text).iter().filter(|a| !a.is_empty()) {
            let address = self.resolve(key, address, machine).unwrap_or_default();
            for address in address.split_whitespace() {
                let ip = self.host(key, address, machine);
                ips.extend(ip.filter(|ip| !ips.contains(ip)));
            }
        }
        ips.sort_by_key(IpAddr::is_loopback);
        ips
    }

    pub(super) fn more_http(&mut self, first: SocketAddr, machine: &HostInfo) -> Vec<SocketAddr> {
        // An error was reported with the first address.
        let errors = self.errors.len();
        let ips = self.ips("addresses.http", machine);
        self.errors.truncate(errors);
        let more = ips.into_iter().filter(|ip| *ip != first.ip());
        more.map(|ip| SocketAddr::new(ip, first.port())).collect()
    }

    /// The addresses of Consul's API. By default, who reaches the HTTP API reaches it, and so do the
    /// programs of this machine at 127.0.0.1.
    pub(super) fn consul(&mut self, http: SocketAddr, machine: &HostInfo) -> Vec<SocketAddr> {
        let port = match self.int("ports.consul", -1) {
            -1 if self.is_set("addresses.consul") && !self.is_set("ports.consul") => {
                self.reject("addresses.consul", ": it needs ports.consul");
                return Vec::new();
            }
            -1 => return Vec::new(),
            port => u16::try_from(port).ok().filter(|port| *port > 0),
        };
        let Some(port) = port else {
            self.reject_value("ports.consul", "a port, or -1 for none");
            return Vec::new();
        };
        let mut ips = self.ips("addresses.consul", machine);
        if ips.is_empty() {
            ips.push(http.ip());
            ips.extend(self.more_http(http, machine).iter().map(SocketAddr::ip));
            if !ips.iter().any(|ip| ip.is_loopback() || ip.is_unspecified()) {
                ips.push(Ipv4Addr::LOCALHOST.into());
            }
        }
        ips.into_iter().map(|ip| (ip, port).into()).collect()
    }

    /// The address of the name server. By default, only this machine reaches it.
    pub(super) fn dns(&mut self, bound: IpAddr, machine: &HostInfo) -> Option<SocketAddr> {
        let port = match self.int("ports.dns", DNS_PORT) {
            -1 => return None,
            port => u16::try_from(port),
        };
        let Ok(port) = port else {
            self.reject_value("ports.dns", "a port, or -1 for none");
            return None;
        };
        let default = Some(bound).filter(IpAddr::is_loopback);
        let ip = self.ip("addresses.dns", machine).or(default);
        Some(SocketAddr::new(
            ip.unwrap_or(Ipv4Addr::LOCALHOST.into()),
            port,
        ))
    }

    fn advertised(&mut self, name: &str, bound: SocketAddr, machine: &HostInfo) -> SocketAddr {
        let key = format!("advertise.{name}");
        if let Some(text) = self.text(&key) {
            let Some(text) = self.resolve(&key, &text, machine) else {
                return bound;
            };
            if let Ok(full) = text.parse::<SocketAddr>() {
                return full;
            }
            let (host, port) = names::host_and_port(&text);
            let ip = self.host(&key, host, machine).unwrap_or(bound.ip());
            return SocketAddr::new(ip, port.unwrap_or(bound.port()));
        }
        if !bound.ip().is_unspecified() || self.for_any_machine {
            return bound;
        }
        match template::reachable_ip(machine) {
            Some(ip) => SocketAddr::new(ip, bound.port()),
            None => {
                self.errors.push(format!(
                    "no private address found to advertise for {name}: set {key}, or bind_addr"
                ));
                bound
            }
        }
    }

    /// The address of the interface that belongs to the preferred family.
    pub(super) fn preferred_ip(
        &mut self,
        interface: Option<&str>,
        machine: &HostInfo,
    ) -> Option<IpAddr> {
        let key = "client.preferred_address_family";
        let ipv6 = match self.text(key)?.as_str() {
            "ipv4" => false,
            "ipv6" => true,
            _ => {
                self.reject_value(key, "ipv4 or ipv6");
                return None;
            }
        };
        let mut own = machine.interfaces.iter().filter(|(name, ip)| {
            let local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
            Some(name.as_str()) == interface && ip.is_ipv6() == ipv6 && !local
        });
        own.next().map(|(_, ip)| *ip)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Config;
    use super::super::settings::{self, Settings};
    use super::*;

    fn config(text: &str) -> Result<Config, String> {
        let mut settings = Settings::default();
        let text = format!("data_dir = \"/d\"\nclient {{\n enabled = true\n{text}");
        settings::parse("a.hcl".as_ref(), &text, &mut settings).unwrap();
        let machine = HostInfo {
            interfaces: vec![("eth0".to_string(), IpAddr::from([10, 0, 0, 1]))],
            ..HostInfo::default()
        };
        Config::new(&settings, &machine).map_err(|error| error.to_string())
    }

    /// Others could use it to hide where requests come from.
    #[test]
    fn only_this_machine_reaches_the_name_server() {
        let dns = |text: &str| config(text).unwrap().dns.map(|addr| addr.to_string());
        assert_eq!(dns("}").as_deref(), Some("127.0.0.1:8600"));
        assert_eq!(
            dns("}\nbind_addr = \"127.0.0.5\"").as_deref(),
            Some("127.0.0.5:8600")
        );
        let own = "}\nports { dns = 53 }\naddresses { dns = \"10.0.0.1\" }";
        assert_eq!(dns(own).as_deref(), Some("10.0.0.1:53"));
        assert_eq!(dns("}\nports { dns = -1 }"), None);
        let error = config("}\nports { dns = -2 }").unwrap_err();
        assert!(error.contains("a port, or -1 for none"), "{error}");
    }

    /// Threat: consul-port
    #[test]
    fn consuls_api_is_off_or_where_the_http_api_is() {
        let consul = |text: &str| {
            let addrs = config(&format!("}}\n{text}")).map(|config| config.consul)?;
            Ok::<_, String>(Vec::from_iter(addrs.iter().map(SocketAddr::to_string)).join(" "))
        };
        assert_eq!(consul("").unwrap(), "");
        for (text, expected) in [
            ("", "0.0.0.0:8500"),
            ("bind_addr = \"127.0.0.5\"", "127.0.0.5:8500"),
            ("bind_addr = \"10.0.0.1\"", "10.0.0.1:8500 127.0.0.1:8500"),
            ("addresses { http = \"127.0.0.1\" }", "127.0.0.1:8500"),
            ("addresses { consul = \"10.0.0.1\" }", "10.0.0.1:8500"),
            ("secure = true", "127.0.0.1:8500"),
        ] {
            let found = consul(&format!("ports {{ consul = 8500 }}\n{text}"));
            assert_eq!(found.as_deref(), Ok(expected), "{text}");
        }
        for (text, cause) in [
            ("ports { consul = 70000 }", "a port, or -1 for none"),
            ("addresses { consul = \"::1\" }", "it needs ports.consul"),
        ] {
            let error = consul(text).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn the_ports_for_requests_from_outside_are_on_all_addresses() {
        let text = "ingress {\n https = 443\n acme { email = \"a@b.example\" }\n }\n}";
        let ingress = config(text).unwrap().client.unwrap().ingress;
        assert!(ingress.address.is_unspecified());
        let ports = ingress.entry_points.iter().map(|entry| entry.addr.port());
        assert_eq!(Vec::from_iter(ports), [443]);
        assert!(ingress.acme.unwrap().directory.contains("letsencrypt.org"));
    }
}
