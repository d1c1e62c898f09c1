//! Decides whether a server without a cluster bootstraps one. Pure.

use uuid::Uuid;

use super::Voter;
use tumen_model::{MemberStatus, Members};

/// What a server without a cluster does next, given the known members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// There are too few servers yet, or another one coordinates.
    Wait,
    /// A cluster exists. If none of its servers is alive, this is the name of one that failed.
    Join { failed: Option<String> },
    /// Coordinate the bootstrap of a cluster with exactly these voters.
    Coordinate(Vec<Voter>),
    /// Two servers have different settings: their names, each with its `bootstrap_expect`.
    Mismatch(String, u32, String, u32),
}

impl Decision {
    /// Tells the operator why this server does not bootstrap a cluster.
    pub(super) fn log(&self) {
        match self {
            Self::Wait | Self::Coordinate(_) => {}
            Self::Join { failed: None } => {
                tracing::info!(target: "raft", "a cluster exists: waiting until its leader adds this server");
            }
            Self::Join {
                failed: Some(server),
            } => tracing::warn!(
                target: "raft",
                "not bootstrapping a cluster: there is one, and all its servers have failed. If \
                 they are gone for good, run `tumen server force-leave {server}`, and the same for \
                 each of the others"
            ),
            Self::Mismatch(a, expects, b, other) => tracing::warn!(
                target: "raft",
                "cannot bootstrap a cluster: `{a}` has bootstrap_expect = {expects}, `{b}` has {other}"
            ),
        }
    }
}

/// The next step of the server `own` with this `bootstrap_expect`.
pub(super) fn decide(own: Uuid, expect: u32, members: &Members) -> Decision {
    let (mut new, mut failed) = (Vec::new(), None);
    for member in members.values() {
        let Some(role) = &member.record.server else {
            continue;
        };
        match (role.cluster, member.status) {
            (Some(_), MemberStatus::Alive) => return Decision::Join { failed: None },
            (Some(_), MemberStatus::Failed) => failed = Some(member.record.name.clone()),
            (None, MemberStatus::Alive) if role.expect > 0 => {
                new.push((&member.record, role.expect));
            }
            (Some(_) | None, _) => {}
        }
    }
    if failed.is_some() {
        return Decision::Join { failed };
    }
    if let Some((other, theirs)) = new.iter().find(|(_, theirs)| *theirs != expect) {
        let name = members.get(&own).map(|m| m.record.name.clone());
        return Decision::Mismatch(
            name.unwrap_or_default(),
            expect,
            other.name.clone(),
            *theirs,
        );
    }
    // The members are sorted by id.
    let voters: Vec<Voter> = new
        .iter()
        .take(expect as usize)
        .map(|(record, _)| Voter {
            id: record.id.into_bytes(),
            name: record.name.clone(),
            rpc: record.rpc_addr.to_string(),
            build: record.build.clone(),
        })
        .collect();
    let coordinates = voters.first().is_some_and(|v| v.id == own.into_bytes());
    if coordinates && voters.len() == expect as usize {
        Decision::Coordinate(voters)
    } else {
        Decision::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::{Member, MemberRecord, ServerRole};

    fn server(n: u8, expect: u32, cluster: Option<Uuid>, status: MemberStatus) -> Member {
        let addr = ([10, 0, 0, n], 4647).into();
        let record = MemberRecord {
            id: Uuid::from_u128(n.into()),
            name: format!("s{n}"),
            region: "global".to_owned(),
            datacenter: "dc1".to_owned(),
            server: Some(ServerRole { expect, cluster }),
            client: false,
            http_addr: addr,
            rpc_addr: addr,
            serf_addr: addr,
            build: String::new(),
            revision: String::new(),
            protocol: (1, 1),
            version: 1,
        };
        Member { record, status }
    }

    /// Asserts the decision of server 1: `wait`, the names of the voters, or the mismatch.
    fn check(members: &[Member], expected: &str) {
        let members: Members = members.iter().map(|m| (m.record.id, m.clone())).collect();
        let found = match decide(Uuid::from_u128(1), 3, &members) {
            Decision::Wait => "wait".to_owned(),
            Decision::Coordinate(voters) => {
                let names = voters.iter().map(|v| v.name.as_str());
                names.collect::<Vec<_>>().join(" ")
            }
            Decision::Join { failed } => format!("join, failed: {}", failed.unwrap_or_default()),
            Decision::Mismatch(a, n, b, m) => format!("{a}={n} {b}={m}"),
        };
        assert_eq!(found, expected);
    }

    #[test]
    fn the_lowest_of_enough_new_servers_coordinates() {
        use MemberStatus::{Alive, Failed, Left};
        let new = |n| server(n, 3, None, Alive);
        check(&[new(1), new(2)], "wait");
        check(&[new(1), new(2), new(3)], "s1 s2 s3");
        check(&[new(1), new(2), new(3), new(4)], "s1 s2 s3");
        check(&[new(1), new(2), server(3, 3, None, Failed)], "wait");
        check(&[server(0, 3, None, Alive), new(1), new(2)], "wait");
        let old = |status| server(9, 3, Some(Uuid::from_u128(7)), status);
        check(&[new(1), new(2), new(3), old(Alive)], "join, failed: ");
        check(&[new(1), new(2), new(3), old(Failed)], "join, failed: s9");
        check(&[new(1), new(2), new(3), old(Left)], "s1 s2 s3");
        check(&[new(1), new(2), server(3, 5, None, Alive)], "s1=3 s3=5");
        // A server that only joins (`bootstrap_expect = 0`) is ignored.
        check(&[new(1), new(2), server(3, 0, None, Alive)], "wait");
    }
}
