//! The names below `.nomad` and `.consul`: what each of them stands for.
//!
//! Pure.

use std::net::IpAddr;

use hickory_proto::rr::Name;

use crate::instances::Filter;
use tumen_model::Namespace;

/// The domains that the cluster answers for. The names in both are the same.
const ZONES: [&str; 2] = ["nomad", "consul"];
/// The subdomain with the addresses of service instances, which SRV records refer to.
const ADDRESSES: &str = "addr";

/// What a name stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// A name of another domain.
    Foreign,
    /// No such name can exist in the cluster's domains.
    Nothing,
    /// One of the domains itself.
    Zone,
    Service {
        name: String,
        filter: Filter,
        /// `None`: the namespace of whoever asks.
        namespace: Option<Namespace>,
    },
    /// The address of a service for transparent proxies.
    Virtual {
        name: String,
        namespace: Option<Namespace>,
    },
    Node {
        name: String,
        datacenter: Option<String>,
    },
    Address(IpAddr),
}

/// What follows the kind of a name: `.DATACENTER`, or `.DATACENTER.dc` and `.NAMESPACE.ns`.
#[derive(Default)]
struct Scope {
    datacenter: Option<String>,
    namespace: Option<Namespace>,
}

impl Scope {
    fn parse(labels: &[String]) -> Option<Self> {
        let mut scope = Self::default();
        if let [datacenter] = labels {
            scope.datacenter = Some(datacenter.clone());
            return Some(scope);
        }
        for pair in labels.chunks(2) {
            let [value, kind] = pair else { return None };
            match kind.to_ascii_lowercase().as_str() {
                "dc" => scope.datacenter = Some(value.clone()),
                "ns" => scope.namespace = Some(value.as_str().into()),
                // Consul's partitions: there is one.
                "ap" if value.eq_ignore_ascii_case("default") => {}
                _ => return None,
            }
        }
        Some(scope)
    }
}

/// What `name` stands for.
pub(super) fn parse(name: &Name) -> Subject {
    let text = |label: &[u8]| String::from_utf8_lossy(label).into_owned();
    let labels: Vec<String> = name.iter().map(text).collect();
    match labels.split_last() {
        Some((zone, rest)) if ZONES.iter().any(|own| zone.eq_ignore_ascii_case(own)) => {
            in_zone(rest).unwrap_or(Subject::Nothing)
        }
        _ => Subject::Foreign,
    }
}

fn in_zone(labels: &[String]) -> Option<Subject> {
    if labels.is_empty() {
        return Some(Subject::Zone);
    }
    let is = |label: &String, kind: &str| label.eq_ignore_ascii_case(kind);
    // `_NAME._TAG`, as in RFC 2782. The tag `tcp` is none.
    if let [name, tag, scope @ ..] = labels
        && let (Some(name), Some(tag)) = (name.strip_prefix('_'), tag.strip_prefix('_'))
    {
        let scope = match scope {
            [kind, scope @ ..] if is(kind, "service") => scope,
            scope => scope,
        };
        let tag = Some(tag).filter(|tag| !tag.eq_ignore_ascii_case("tcp"));
        return service(name, tag.map(str::to_string), scope);
    }
    let kinds = ["service", "node", ADDRESSES];
    let at = labels
        .iter()
        .rposition(|label| kinds.iter().any(|kind| is(label, kind)));
    if let (None, [name, kind, scope @ ..]) = (at, labels)
        && is(kind, "virtual")
    {
        let (name, namespace) = (name.clone(), Scope::parse(scope)?.namespace);
        return Some(Subject::Virtual { name, namespace });
    }
    let at = at?;
    let (subject, scope) = (&labels[..at], &labels[at + 1..]);
    let (name, before) = subject.split_last()?;
    if is(&labels[at], "service") {
        let tag = (!before.is_empty()).then(|| before.join("."));
        return service(name, tag, scope);
    }
    let datacenter = Scope::parse(scope)?.datacenter;
    if is(&labels[at], ADDRESSES) {
        return before.is_empty().then(|| address(name)).flatten();
    }
    Some(Subject::Node {
        name: subject.join("."),
        datacenter,
    })
}

fn service(name: &str, tag: Option<String>, scope: &[String]) -> Option<Subject> {
    let Scope {
        datacenter,
        namespace,
    } = Scope::parse(scope)?;
    Some(Subject::Service {
        name: name.to_string(),
        filter: Filter { tag, datacenter },
        namespace,
    })
}

/// Parses an address of 8 or 32 hexadecimal digits.
fn address(digits: &str) -> Option<Subject> {
    if digits.starts_with('+') {
        return None; // Rust's numbers may
    }
    let ip = match digits.len() {
        8 => IpAddr::from(u32::from_str_radix(digits, 16).ok()?.to_be_bytes()),
        32 => IpAddr::from(u128::from_str_radix(digits, 16).ok()?.to_be_bytes()),
        _ => return None,
    };
    Some(Subject::Address(ip))
}

/// The name that stands for an address, in the domain of `asked`.
pub(super) fn of_address(ip: IpAddr, asked: &Name) -> Option<Name> {
    let digits = match ip {
        IpAddr::V4(ip) => format!("{:08x}", u32::from(ip)),
        IpAddr::V6(ip) => format!("{:032x}", u128::from(ip)),
    };
    let name = Name::from_labels([digits.as_bytes(), ADDRESSES.as_bytes()]).ok()?;
    name.append_domain(&asked.trim_to(1)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(name: &str) -> Subject {
        parse(&Name::from_ascii(name).unwrap())
    }

    fn service(name: &str, tag: &str, datacenter: &str, namespace: &str) -> Subject {
        let some = |text: &str| Some(text.to_string()).filter(|text| !text.is_empty());
        Subject::Service {
            name: name.to_string(),
            filter: Filter {
                tag: some(tag),
                datacenter: some(datacenter),
            },
            namespace: some(namespace).map(Namespace::from),
        }
    }

    #[test]
    fn services_are_named_as_in_consul() {
        for (name, expected) in [
            ("db.service.consul.", service("db", "", "", "")),
            ("DB.Service.NOMAD.", service("DB", "", "", "")),
            ("main.db.service.consul.", service("db", "main", "", "")),
            ("v1.2.db.service.consul.", service("db", "v1.2", "", "")),
            ("db.service.dc1.consul.", service("db", "", "dc1", "")),
            ("db.service.dc1.dc.consul.", service("db", "", "dc1", "")),
            (
                "a.db.service.prod.ns.default.ap.dc1.dc.consul.",
                service("db", "a", "dc1", "prod"),
            ),
            ("_db._tcp.consul.", service("db", "", "", "")),
            (
                "_db._main.service.dc1.consul.",
                service("db", "main", "dc1", ""),
            ),
            ("service.service.consul.", service("service", "", "", "")),
        ] {
            assert_eq!(parsed(name), expected, "{name}");
        }
    }

    #[test]
    fn other_names_are_refused_or_belong_to_others() {
        for name in [
            "db.consul.",
            "service.consul.",
            "db.service.a.b.consul.",
            "db.service.other.ap.consul.",
            "db.service.eu.peer.consul.",
            "7f00.addr.consul.",
            "x.7f000001.addr.consul.",
            "gf000001.addr.consul.",
        ] {
            assert_eq!(parsed(name), Subject::Nothing, "{name}");
        }
        for name in [".", "com.", "db.service.consul.example.com.", "nomad.io."] {
            assert_eq!(parsed(name), Subject::Foreign, "{name}");
        }
        assert_eq!(parsed("consul."), Subject::Zone);
    }

    #[test]
    fn nodes_and_addresses_have_names() {
        let node = |name: &str, datacenter: Option<&str>| Subject::Node {
            name: name.to_string(),
            datacenter: datacenter.map(str::to_string),
        };
        assert_eq!(parsed("a.b.node.consul."), node("a.b", None));
        assert_eq!(parsed("a.node.dc1.nomad."), node("a", Some("dc1")));
        let asked = Name::from_ascii("db.service.Consul.").unwrap();
        for ip in ["127.0.0.1", "0.0.0.0", "2001:db8::1"] {
            let ip: IpAddr = ip.parse().unwrap();
            let name = of_address(ip, &asked).unwrap();
            assert!(name.to_ascii().ends_with(".addr.Consul."), "{name}");
            assert_eq!(parse(&name), Subject::Address(ip));
        }
    }
}
