//! Names of the agents of a secure cluster, by which they can be removed from it.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

/// The directory of the variables that stand for removed agents. Each path ends with a member name,
/// or with the id of a join token for all agents that have joined with it, or for a while with the id of a
/// server that must not return to the Raft cluster.
pub const REMOVED: &str = "nomad/removed-agents/";

/// In [`REMOVED`]: stands for all agents that have no certificate.
pub const WITHOUT_CERTIFICATE: &str = "without-certificate";

/// The node attribute with the member name of its agent. Servers set it from the certificate.
pub const MEMBER_ATTRIBUTE: &str = "unique.tumen.member";

/// The name of an agent in its certificates. It stays the same when they are renewed, and starts with
/// the id of the join token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberName(Arc<str>);

impl MemberName {
    /// A new name. `token`: the id of the join token, if there was one.
    pub fn new(token: Option<&str>, random: Uuid) -> Self {
        let token = token.unwrap_or("first");
        Self(format!("{token}-{}", random.simple()).into())
    }

    /// The host name that carries it in a certificate.
    pub fn host(&self, region: &str) -> String {
        format!("{self}{}", suffix(region))
    }

    /// The member name in a host name of a certificate.
    pub fn from_host(host: &str, region: &str) -> Option<Self> {
        host.strip_suffix(&suffix(region)).map(Self::from)
    }

    /// The id of the token with which the agent joined.
    pub fn token(&self) -> &str {
        self.0.split('-').next().unwrap_or_default()
    }
}

impl From<&str> for MemberName {
    fn from(name: &str) -> Self {
        Self(name.into())
    }
}

impl fmt::Display for MemberName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn suffix(region: &str) -> String {
    format!(".member.{region}.nomad")
}

/// The agents that were removed from a secure cluster: their names, or the ids of their join tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovedAgents(BTreeSet<String>);

impl RemovedAgents {
    pub fn includes(&self, member: &MemberName) -> bool {
        self.0.contains(&*member.0) || self.0.contains(member.token())
    }

    /// Whether agents need a certificate, although the cluster was an open one.
    pub fn include_plain(&self) -> bool {
        self.0.contains(WITHOUT_CERTIFICATE)
    }
}

impl FromIterator<String> for RemovedAgents {
    fn from_iter<I: IntoIterator<Item = String>>(names: I) -> Self {
        Self(names.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_are_removed_by_name_or_by_join_token() {
        let of = |token, random| MemberName::new(token, Uuid::from_u128(random));
        let (first, other) = (of(Some("0a1b"), 1), of(Some("0a1b"), 2));
        let host = first.host("eu.west");
        assert_eq!(MemberName::from_host(&host, "eu.west"), Some(first.clone()));
        assert_eq!(MemberName::from_host(&host, "west"), None);
        assert_eq!(MemberName::from_host("localhost", "eu.west"), None);

        let removed: RemovedAgents = [first.to_string()].into_iter().collect();
        assert!(removed.includes(&first) && !removed.includes(&other));
        let removed: RemovedAgents = ["0a1b".to_owned()].into_iter().collect();
        assert!(removed.includes(&first) && removed.includes(&other));
        assert!(!removed.includes(&of(None, 1)) && !removed.includes(&of(Some("0a1"), 1)));
    }
}
