//! The join handshake: whether two agents may be members of one cluster.
//!
//! Every exchange of state starts with an [`AgentInfo`] from both sides. The side that finds a
//! conflict ends the exchange before anything is merged, so no agent joins by accident. The error
//! names both agents.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use tumen_model::{Member, MemberRecord, MemberStatus};

/// Describes an agent to the other one at the start of an exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AgentInfo {
    pub(super) id: Uuid,
    pub(super) name: String,
    pub(super) region: String,
    pub(super) addr: SocketAddr,
    pub(super) server: bool,
    /// The server cluster that it belongs to, if it knows one.
    pub(super) cluster: Option<Uuid>,
    pub(super) protocol: (u16, u16),
    pub(super) build: String,
}

impl AgentInfo {
    pub(super) fn of(record: &MemberRecord, cluster: Option<Uuid>) -> Self {
        Self {
            id: record.id,
            name: record.name.clone(),
            region: record.region.clone(),
            addr: record.serf_addr,
            server: record.server.is_some(),
            cluster,
            protocol: record.protocol,
            build: record.build.clone(),
        }
    }

    fn party(&self, what: impl Into<String>) -> Party {
        Party {
            name: self.name.clone(),
            addr: self.addr,
            what: what.into(),
        }
    }
}

/// One of the two agents of a [`JoinRefusal`], and the value that conflicts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Party {
    pub name: String,
    pub addr: SocketAddr,
    pub what: String,
}

impl std::fmt::Display for Party {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "`{}` ({})", self.name, self.addr)
    }
}

/// Why two agents cannot be members of one cluster. Append only: the order of the variants is the
/// wire format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum JoinRefusal {
    #[error(
        "{0} is of region `{r0}` and {1} of region `{r1}`: only servers can join \
         another region",
        r0 = .0.what, r1 = .1.what
    )]
    Region(Party, Party),
    #[error("{0} speaks {v0} and {1} {v1}: upgrade the older one", v0 = .0.what, v1 = .1.what)]
    Version(Party, Party),
    #[error(
        "{0} is of cluster {c0} and {1} of cluster {c1}: two clusters cannot become one; remove \
         the data directory of the agent that is to join",
        c0 = .0.what, c1 = .1.what
    )]
    Cluster(Party, Party),
    #[error("{0} and {1} are two servers with the same name: set another `name` for one of them")]
    Name(Party, Party),
    #[error(
        "{0} and {1} are two agents with the id {id}: is the data directory of one a copy of the \
         other's?",
        id = .0.what
    )]
    Id(Party, Party),
}

/// Whether the agent `ours` may exchange state with `theirs`, given the members that are `known`
/// here.
pub(super) fn check<'a>(
    ours: &AgentInfo,
    theirs: &AgentInfo,
    known: impl Iterator<Item = &'a Member>,
) -> Result<(), Box<JoinRefusal>> {
    if ours.region != theirs.region {
        return Err(Box::new(JoinRefusal::Region(
            ours.party(&ours.region),
            theirs.party(&theirs.region),
        )));
    }
    let newest = ours.protocol.1.min(theirs.protocol.1);
    if newest < ours.protocol.0.max(theirs.protocol.0) {
        let supported = |i: &AgentInfo| {
            let (oldest, newest) = i.protocol;
            format!("protocols {oldest} to {newest} (version {})", i.build)
        };
        return Err(Box::new(JoinRefusal::Version(
            ours.party(supported(ours)),
            theirs.party(supported(theirs)),
        )));
    }
    if let (Some(our), Some(their)) = (ours.cluster, theirs.cluster)
        && our != their
    {
        return Err(Box::new(JoinRefusal::Cluster(
            ours.party(our.to_string()),
            theirs.party(their.to_string()),
        )));
    }
    let alive = known
        .filter(|m| m.status == MemberStatus::Alive)
        .map(|m| AgentInfo::of(&m.record, None));
    for member in alive.chain([ours.clone()]) {
        let elsewhere = member.addr != theirs.addr;
        if elsewhere && member.id == theirs.id {
            let id = theirs.id.to_string();
            return Err(Box::new(JoinRefusal::Id(
                member.party(&id),
                theirs.party(id),
            )));
        }
        let same_name = member.name == theirs.name && member.server && theirs.server;
        if elsewhere && same_name {
            return Err(Box::new(JoinRefusal::Name(
                member.party(""),
                theirs.party(""),
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{super::records::tests::record, *};

    fn server(number: u128) -> AgentInfo {
        AgentInfo {
            server: true,
            ..AgentInfo::of(&record(number, 1), None)
        }
    }

    /// The error with which server 1 refuses server 2 after `change`; empty if it does not. Server
    /// 3 is a member already.
    fn refusal_after(change: impl FnOnce(&mut AgentInfo)) -> String {
        let mut theirs = server(2);
        change(&mut theirs);
        let mut ours = server(1);
        ours.cluster = Some(Uuid::from_u128(7));
        let mut third = record(3, 1);
        third.server = Some(tumen_model::ServerRole {
            expect: 1,
            cluster: None,
        });
        let known = [Member {
            record: third,
            status: MemberStatus::Alive,
        }];
        match check(&ours, &theirs, known.iter()) {
            Ok(()) => String::new(),
            Err(refusal) => refusal.to_string(),
        }
    }

    #[test]
    fn each_refusal_names_both_agents() {
        assert_eq!(refusal_after(|_| {}), "");
        assert_eq!(refusal_after(|t| t.cluster = Some(Uuid::from_u128(7))), "");
        assert_eq!(
            refusal_after(|t| t.region = "mars".to_owned()),
            "`node-1` (10.0.0.1:4648) is of region `global` and `node-2` (10.0.0.2:4648) of \
             region `mars`: only servers can join another region"
        );
        assert_eq!(
            refusal_after(|t| {
                t.protocol = (4, 5);
                t.build = "9.0.0".to_owned();
            }),
            "`node-1` (10.0.0.1:4648) speaks protocols 1 to 1 (version 0.1.0) and `node-2` \
             (10.0.0.2:4648) protocols 4 to 5 (version 9.0.0): upgrade the older one"
        );
        let other = refusal_after(|t| t.cluster = Some(Uuid::from_u128(8)));
        assert!(other.contains("two clusters cannot become one"), "{other}");
        let ids = ["-000000000007", "-000000000008"];
        assert!(ids.iter().all(|id| other.contains(id)), "{other}");
        assert_eq!(
            refusal_after(|t| t.name = "node-3".to_owned()),
            "`node-3` (10.0.0.3:4648) and `node-3` (10.0.0.2:4648) are two servers with the same name: \
             set another `name` for one of them"
        );
        let copy = refusal_after(|t| t.id = Uuid::from_u128(3));
        assert!(
            copy.starts_with(
                "`node-3` (10.0.0.3:4648) and `node-2` (10.0.0.2:4648) are two agents"
            ) && copy.contains("-000000000003: is the data directory"),
            "{copy}"
        );
    }

    #[test]
    fn clients_may_share_a_name() {
        let same_name = |t: &mut AgentInfo| {
            t.server = false;
            t.name = "node-3".to_owned();
        };
        assert_eq!(refusal_after(same_name), "");
    }
}
