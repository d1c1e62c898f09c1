//! The injected faults of a testnet, by node name.
//!
//! Pure: parses [`NetworkFault`]s, and computes the [`Faults`] that each node has to apply.
//! [`faults`](super::faults) sends these to the nodes.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::node_selector::{NodeSelector, SelectError};
use super::registry::Record;
use tumen_env::faults::{DiskFault, Faults, Link};

/// All injected faults. Part of the testnet's record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FaultSet {
    /// Increased by every change.
    #[serde(rename = "turn")]
    pub revision: u64,
    pub network: Vec<NetworkFault>,
    /// Offsets of wall clocks in nanoseconds.
    pub clocks: BTreeMap<String, i64>,
    pub disks: BTreeMap<String, DiskFault>,
    /// How many busy threads each node has.
    pub busy_threads: BTreeMap<String, u32>,
}

/// A fault of the network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NetworkFault {
    /// Description for users.
    pub text: String,
    flows: Vec<Flow>,
    link: Link,
}

/// The traffic from some nodes to others. An empty list stands for all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Flow {
    from: Vec<String>,
    to: Vec<String>,
}

/// Why a network fault is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetworkFaultError {
    #[error(transparent)]
    Select(#[from] SelectError),
    #[error("a partition has at least two parts, such as 's1 | s2,s3'")]
    SinglePart,
    #[error("`{0}` is in two parts")]
    InTwoParts(String),
    #[error("`{0}` does not say between which nodes: write 'A->B' or 'A<->B'")]
    NoArrow(String),
    #[error("there is no link from `{0}` to itself")]
    SameNode(String),
    #[error("a slow link needs one of -delay, -jitter, -loss, -duplicate and -reorder")]
    NoEffect,
}

const CUT: Link = Link {
    cut: true,
    delay: std::time::Duration::ZERO,
    jitter: std::time::Duration::ZERO,
    loss: 0.0,
    duplicate: 0.0,
    reorder: 0.0,
};

impl NetworkFault {
    /// Separates groups of nodes, which are divided by `|`. Nodes in no group reach all others.
    pub fn partition(selector: &NodeSelector<'_>, text: &str) -> Result<Self, NetworkFaultError> {
        let parts = text.split('|').map(|part| selector.nodes(part));
        let parts: Vec<Vec<String>> = parts.collect::<Result<_, _>>()?;
        if parts.len() < 2 {
            return Err(NetworkFaultError::SinglePart);
        }
        let mut flows = Vec::new();
        for (n, from) in parts.iter().enumerate() {
            for (_, to) in parts.iter().enumerate().filter(|(m, _)| *m != n) {
                if let Some(both) = from.iter().find(|name| to.contains(name)) {
                    return Err(NetworkFaultError::InTwoParts(both.clone()));
                }
                let (from, to) = (from.clone(), to.clone());
                flows.push(Flow { from, to });
            }
        }
        let description: Vec<String> = parts.iter().map(|part| part.join(",")).collect();
        Ok(Self {
            text: format!("partition {}", description.join(" | ")),
            flows,
            link: CUT,
        })
    }

    /// Drops all traffic from A to B (`A->B`), or in both directions (`A<->B`).
    pub fn cut(selector: &NodeSelector<'_>, text: &str) -> Result<Self, NetworkFaultError> {
        let (flows, description) = parse_flows(selector, text)?;
        Ok(Self {
            text: format!("cut {description}"),
            flows,
            link: CUT,
        })
    }

    /// Separates each of the nodes from all others.
    pub fn isolate(selector: &NodeSelector<'_>, list: &str) -> Result<Self, NetworkFaultError> {
        let nodes = selector.nodes(list)?;
        let text = format!("isolate {}", nodes.join(","));
        Ok(Self {
            text,
            flows: flows_of(nodes),
            link: CUT,
        })
    }

    /// Degrades links. Accepts the syntax of [`NetworkFault::cut`], or a list of nodes for all their
    /// links.
    pub fn slow(
        selector: &NodeSelector<'_>,
        text: &str,
        link: Link,
    ) -> Result<Self, NetworkFaultError> {
        if link.is_healthy() {
            return Err(NetworkFaultError::NoEffect);
        }
        let (flows, description) = if text.contains("->") {
            parse_flows(selector, text)?
        } else {
            let nodes = selector.nodes(text)?;
            let description = nodes.join(",");
            (flows_of(nodes), description)
        };
        let text = format!("slow {description}{}", LinkFlags(&link));
        Ok(Self { text, flows, link })
    }
}

/// All traffic from and to `nodes`.
fn flows_of(nodes: Vec<String>) -> Vec<Flow> {
    let outgoing = Flow {
        from: nodes.clone(),
        to: Vec::new(),
    };
    let incoming = Flow {
        from: Vec::new(),
        to: nodes,
    };
    vec![outgoing, incoming]
}

fn parse_flows(
    selector: &NodeSelector<'_>,
    text: &str,
) -> Result<(Vec<Flow>, String), NetworkFaultError> {
    let (both, sides) = match text.split_once("<->") {
        Some(sides) => (true, Some(sides)),
        None => (false, text.split_once("->")),
    };
    let (from, to) = sides.ok_or_else(|| NetworkFaultError::NoArrow(text.to_owned()))?;
    let (from, to) = (selector.nodes(from)?, selector.nodes(to)?);
    if from == to && from.len() == 1 {
        return Err(NetworkFaultError::SameNode(from[0].clone()));
    }
    let arrow = if both { "<->" } else { "->" };
    let description = format!("{}{arrow}{}", from.join(","), to.join(","));
    let mut flows = vec![Flow {
        from: from.clone(),
        to: to.clone(),
    }];
    if both {
        flows.push(Flow { from: to, to: from });
    }
    Ok((flows, description))
}

/// A link's faults in the syntax of the command's flags.
struct LinkFlags<'a>(&'a Link);

impl fmt::Display for LinkFlags<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let link = self.0;
        for (name, value) in [("delay", link.delay), ("jitter", link.jitter)] {
            if !value.is_zero() {
                write!(f, " -{name}={value:?}")?;
            }
        }
        let shares = [
            ("loss", link.loss),
            ("duplicate", link.duplicate),
            ("reorder", link.reorder),
        ];
        for (name, share) in shares.into_iter().filter(|(_, share)| *share > 0.0) {
            write!(f, " -{name}={}%", (share * 1e6).round() / 1e4)?;
        }
        Ok(())
    }
}

impl Flow {
    fn matches(&self, from: &str, to: &str) -> bool {
        let is_in = |side: &[String], node| side.is_empty() || side.iter().any(|n| n == node);
        is_in(&self.from, from) && is_in(&self.to, to)
    }
}

impl FaultSet {
    /// Whether there are no faults.
    pub fn is_empty(&self) -> bool {
        self.descriptions().is_empty()
    }

    /// A line for each fault.
    pub fn descriptions(&self) -> Vec<String> {
        let clocks = self.clocks.iter();
        let disks = self.disks.iter();
        let busy = self.busy_threads.iter();
        let network = self.network.iter().map(|fault| fault.text.clone());
        network
            .chain(
                clocks.map(|(node, ahead)| format!("clock {node} {}", format_clock_offset(*ahead))),
            )
            .chain(disks.map(|(node, fault)| format!("disk {node} {}", format_disk_fault(*fault))))
            .chain(busy.map(|(node, threads)| format!("overload {node} -threads={threads}")))
            .collect()
    }

    /// The combined faults of the link between two nodes.
    fn link(&self, from: &str, to: &str) -> Link {
        let faults = self.network.iter();
        let links = faults.filter(|fault| fault.flows.iter().any(|flow| flow.matches(from, to)));
        links.fold(Link::default(), |link, fault| link.combine(fault.link))
    }

    /// The faults that one node has to apply.
    pub fn for_node(&self, record: &Record, node: &str) -> Faults {
        let peers = record.nodes.iter().filter(|peer| peer.name != node);
        let links = |link: &dyn Fn(&str) -> Link| {
            let links = peers.clone().map(|p| (p.addrs.rpc.ip(), link(&p.name)));
            links.filter(|(_, link)| !link.is_healthy()).collect()
        };
        Faults {
            revision: self.revision,
            from: links(&|peer| self.link(peer, node)),
            to: links(&|peer| self.link(node, peer)),
            clock_ahead: self.clocks.get(node).copied().unwrap_or_default(),
            disk: self.disks.get(node).copied().unwrap_or_default(),
            busy_threads: self.busy_threads.get(node).copied().unwrap_or_default(),
        }
    }
}

/// A clock offset with its sign, such as `+5s`.
pub fn format_clock_offset(nanos: i64) -> String {
    let sign = if nanos < 0 { '-' } else { '+' };
    let length = std::time::Duration::from_nanos(nanos.unsigned_abs());
    format!("{sign}{}", tumen_model::text::duration::format(length))
}

/// A disk's state in the syntax of the command.
pub fn format_disk_fault(fault: DiskFault) -> String {
    match fault {
        DiskFault::Ok => "ok".to_owned(),
        DiskFault::Slow(more) => format!("slow -delay={more:?}"),
        DiskFault::Full => "full".to_owned(),
        DiskFault::Fail => "fail".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::node_selector::tests::record;
    use crate::registry::Registry;
    use tumen_env::Env;

    type Make = fn(&NodeSelector<'_>, &str) -> Result<NetworkFault, NetworkFaultError>;

    async fn parse(make: Make, text: &str) -> Result<NetworkFault, String> {
        let (record, env) = (record(), Env::sim(1));
        let dir = tempfile::tempdir().unwrap();
        let registry = Registry::open(dir.path().to_str(), &|_| None).unwrap();
        let selector = NodeSelector::new(&registry, &record, "", &*env.entropy).await;
        make(&selector, text).map_err(|e| e.to_string())
    }

    /// Lists the links that a fault cuts, such as `s1>s2`.
    async fn cuts(make: Make, text: &str) -> String {
        let (record, mut faults) = (record(), FaultSet::default());
        faults.network.push(parse(make, text).await.unwrap());
        let names: Vec<&str> = record.nodes.iter().map(|n| n.name.as_str()).collect();
        let mut cuts = Vec::new();
        for from in &names {
            for to in names.iter().filter(|to| *to != from) {
                if faults.link(from, to).cut {
                    cuts.push(format!("{from}>{to}"));
                }
                // Both ends of a link get the same faults.
                let ip = |name| record.node(name).unwrap().addrs.rpc.ip();
                let (here, there) = (faults.for_node(&record, from), faults.for_node(&record, to));
                assert_eq!(here.to.get(&ip(to)), there.from.get(&ip(from)));
            }
        }
        cuts.join(" ")
    }

    #[tokio::test]
    async fn faults_cut_the_named_links() {
        assert_eq!(cuts(NetworkFault::cut, "s1->s2,c1").await, "s1>s2 s1>c1");
        assert_eq!(cuts(NetworkFault::cut, "s1 <-> s3").await, "s1>s3 s3>s1");
        let parts = cuts(NetworkFault::partition, "s1 | s2, c3 | c1").await;
        assert_eq!(
            parts,
            "s1>s2 s1>c1 s1>c3 s2>s1 s2>c1 c1>s1 c1>s2 c1>c3 c3>s1 c3>c1"
        );
        let alone = cuts(NetworkFault::isolate, "s2").await;
        assert_eq!(
            alone,
            "s1>s2 s2>s1 s2>s3 s2>c1 s2>c2 s2>c3 s3>s2 c1>s2 c2>s2 c3>s2"
        );
    }

    #[tokio::test]
    async fn invalid_faults_are_errors() {
        let cases: [(Make, &str, &str); 6] = [
            (
                NetworkFault::partition,
                "s1,s2",
                "a partition has at least two",
            ),
            (NetworkFault::partition, "s1 | s*", "`s1` is in two parts"),
            (NetworkFault::partition, "s1 | ", "a node's name is missing"),
            (NetworkFault::cut, "s1 s2", "`s1 s2` does not say between"),
            (NetworkFault::cut, "s1->s1", "no link from `s1` to itself"),
            (
                NetworkFault::isolate,
                "s7",
                "has no node `s7`; did you mean `s1`?",
            ),
        ];
        for (make, text, expected) in cases {
            let error = parse(make, text).await.unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let not_slow = parse(|c, t| NetworkFault::slow(c, t, Link::default()), "s1").await;
        assert!(not_slow.unwrap_err().contains("needs one of -delay"));
    }

    #[tokio::test]
    async fn descriptions_use_the_syntax_of_commands() {
        let slow = |selector: &NodeSelector<'_>, text: &str| {
            let link = Link {
                delay: Duration::from_millis(80),
                loss: 0.05,
                ..Link::default()
            };
            NetworkFault::slow(selector, text, link)
        };
        let mut faults = FaultSet::default();
        assert!(faults.is_empty());
        faults.network.push(parse(slow, "s1<->c*").await.unwrap());
        faults.network.push(parse(slow, "s1").await.unwrap());
        faults.clocks.insert("s1".to_owned(), -5_500_000_000);
        faults.disks.insert("s2".to_owned(), DiskFault::Full);
        faults.busy_threads.insert("c1".to_owned(), 100);
        let lines = faults.descriptions();
        assert_eq!(
            lines,
            [
                "slow s1<->c1,c2,c3 -delay=80ms -loss=5%",
                "slow s1 -delay=80ms -loss=5%",
                "clock s1 -5.5s",
                "disk s2 full",
                "overload c1 -threads=100"
            ]
        );
        assert_eq!(faults.link("c1", "s1").delay, Duration::from_millis(160));
        assert_eq!(faults.link("s1", "s2").delay, Duration::from_millis(80));
        assert_eq!(faults.link("s3", "s2"), Link::default());
        let faults = faults.for_node(&record(), "s1");
        assert_eq!(
            (faults.clock_ahead, faults.disk),
            (-5_500_000_000, DiskFault::Ok)
        );
    }
}
