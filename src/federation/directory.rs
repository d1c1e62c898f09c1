//! The other regions and their servers, as one server knows them.
//!
//! Only a region's own response says which servers it has and which of them are alive. What others
//! report are hints: they add a region, or addresses to one that does not respond. Regions that do not
//! respond are not passed on, so one that was forced out does not come back.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use uuid::Uuid;

use super::wire::Report;
use super::{NoPath, can_federate, live};
use tumen_model::{Member, MemberStatus};

/// The maximum numbers of regions, and of servers in each. Further ones are ignored.
const REGIONS_MAX: usize = 256;
const SERVERS_MAX: usize = 64;

pub(super) struct Directory {
    own: String,
    regions: BTreeMap<String, Region>,
}

#[derive(Default)]
struct Region {
    servers: BTreeMap<Uuid, Member>,
    state: State,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// It has not been asked yet.
    #[default]
    New,
    /// With the server to ask first.
    Reachable(SocketAddr),
    Unreachable,
}

impl Directory {
    pub(super) fn new(own: String) -> Self {
        Self {
            own,
            regions: BTreeMap::new(),
        }
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.regions.keys().cloned().collect()
    }

    /// All servers. Those of an unreachable region have failed, as far as anybody here can tell.
    pub(super) fn servers(&self) -> Vec<Member> {
        let of_region = |region: &Region| -> Vec<Member> {
            let mut servers: Vec<_> = region.servers.values().cloned().collect();
            let present = servers
                .iter_mut()
                .filter(|m| m.status != MemberStatus::Left);
            for server in present.filter(|_| region.state == State::Unreachable) {
                server.status = MemberStatus::Failed;
            }
            servers
        };
        self.regions.values().flat_map(of_region).collect()
    }

    /// The servers to tell others about.
    pub(super) fn hints(&self) -> Vec<Member> {
        let reachable = self.regions.values().filter(|r| r.contact().is_some());
        reachable
            .flat_map(|r| r.servers.values().cloned())
            .collect()
    }

    /// The server of a region to ask first.
    pub(super) fn contact(&self, region: &str) -> Option<SocketAddr> {
        self.regions.get(region)?.contact()
    }

    /// The rpc addresses of all servers of a region that may respond.
    pub(super) fn candidates(&self, region: &str) -> Vec<SocketAddr> {
        let region = self.regions.get(region).into_iter();
        let servers = region.flat_map(|region| region.servers.values());
        let usable = servers.filter(|m| can_federate(&m.record));
        usable.map(|m| m.record.rpc_addr).collect()
    }

    /// The rpc addresses to send a request to, the best one first.
    pub(super) fn routes(&self, name: &str) -> Result<Vec<SocketAddr>, NoPath> {
        let region = self.regions.get(name).ok_or(NoPath::UnknownRegion)?;
        if region.state == State::Unreachable {
            return Err(NoPath::Unreachable {
                region: name.to_owned(),
                reason: "none of its servers responds".to_owned(),
            });
        }
        let servers: Vec<_> = region.servers.values().cloned().collect();
        let others = live(&servers).filter(|addr| Some(*addr) != region.contact());
        Ok(region.contact().into_iter().chain(others).collect())
    }

    /// Takes hints. Returns whether a server is new.
    pub(super) fn learn(&mut self, servers: impl IntoIterator<Item = Member>) -> bool {
        let mut is_new = false;
        for server in servers {
            let name = &server.record.region;
            let has_room = self.regions.len() < REGIONS_MAX || self.regions.contains_key(name);
            if *name == self.own || server.status != MemberStatus::Alive || !has_room {
                continue;
            }
            let region = self.regions.entry(name.clone()).or_default();
            if region.contact().is_none() && region.servers.len() < SERVERS_MAX {
                is_new |= region.servers.insert(server.record.id, server).is_none();
            }
        }
        is_new
    }

    /// Returns an error if the report is of a second cluster with the name of a known region.
    pub(super) fn check(&self, report: &Report, own: &[Member]) -> Result<(), String> {
        let known = match self.regions.get(&report.region) {
            Some(region) if region.contact().is_some() => clusters(region.servers.values()),
            None if report.region == self.own => clusters(own),
            Some(_) | None => return Ok(()),
        };
        let theirs = clusters(&report.own);
        if known.is_empty() || theirs.is_empty() || !known.is_disjoint(&theirs) {
            return Ok(());
        }
        Err(format!(
            "there is another cluster with the region `{}`: each cluster needs a `region` of its own",
            report.region
        ))
    }

    /// Records the response of the server at `from`. Returns whether its region has become reachable.
    pub(super) fn confirm(&mut self, from: SocketAddr, report: Report, has_leader: bool) -> bool {
        self.learn(report.others.into_iter().chain(report.own.clone()));
        let Some(region) = self.regions.get_mut(&report.region) else {
            return false;
        };
        // A server without a leader may be cut off from the rest of its region: try the next one.
        let all: BTreeSet<_> = report.own.iter().map(|m| m.record.rpc_addr).collect();
        let next = all.iter().find(|addr| **addr > from).or(all.first());
        let contact = next.copied().filter(|_| !has_leader).unwrap_or(from);
        let servers = report.own.into_iter().take(SERVERS_MAX);
        region.servers = servers.map(|m| (m.record.id, m)).collect();
        let before = std::mem::replace(&mut region.state, State::Reachable(contact));
        !matches!(before, State::Reachable(_))
    }

    /// Records that no server of a region has responded. Returns whether that is new.
    pub(super) fn miss(&mut self, region: &str) -> bool {
        self.regions.get_mut(region).is_some_and(|region| {
            std::mem::replace(&mut region.state, State::Unreachable) != State::Unreachable
        })
    }

    /// Removes the server `<name>.<region>` of a region that does not respond, and the region with
    /// its last one.
    pub(super) fn force_leave(&mut self, name: &str) {
        self.regions.retain(|_, region| {
            if region.contact().is_none() {
                let stays = |m: &Member| m.status != MemberStatus::Left;
                let servers = &mut region.servers;
                servers.retain(|_, m| stays(m) && m.record.full_name() != name);
            }
            !region.servers.is_empty()
        });
    }
}

impl Region {
    fn contact(&self) -> Option<SocketAddr> {
        match self.state {
            State::Reachable(contact) => Some(contact),
            State::New | State::Unreachable => None,
        }
    }
}

/// The ids of the Raft clusters that these servers belong to.
fn clusters<'a>(servers: impl IntoIterator<Item = &'a Member>) -> BTreeSet<Uuid> {
    let cluster = |member: &Member| member.record.server.as_ref()?.cluster;
    servers.into_iter().filter_map(cluster).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use tumen_model::{Level, MemberRecord, ServerRole};

    fn addr(number: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, number], 4647))
    }

    /// Servers 10 to 19 are one cluster, 20 to 29 another one, and so on.
    pub(crate) fn server(region: &str, number: u8) -> Member {
        let record = MemberRecord {
            id: Uuid::from_u128(number.into()),
            name: format!("s{number}"),
            region: region.to_owned(),
            datacenter: "dc1".to_owned(),
            server: Some(ServerRole {
                expect: 1,
                cluster: Some(Uuid::from_u128((number / 10).into())),
            }),
            client: false,
            http_addr: addr(number),
            rpc_addr: addr(number),
            serf_addr: addr(number),
            build: String::new(),
            revision: String::new(),
            protocol: Level::NEWEST.supported(),
            version: 1,
        };
        let status = MemberStatus::Alive;
        Member { record, status }
    }

    fn report(region: &str, numbers: &[u8]) -> Report {
        Report {
            region: region.to_owned(),
            own: numbers.iter().map(|n| server(region, *n)).collect(),
            others: Vec::new(),
        }
    }

    /// The directory of a server in `us` that has reached two servers of `eu`.
    fn directory() -> Directory {
        let mut directory = Directory::new("us".to_owned());
        assert!(directory.confirm(addr(21), report("eu", &[20, 21]), true));
        directory
    }

    #[test]
    fn hints_add_regions_but_do_not_overrule_a_response() {
        let mut directory = directory();
        assert!(!directory.learn([server("eu", 22), server("us", 10)]));
        assert!(directory.learn([server("asia", 30)]));
        assert_eq!(directory.names(), ["asia", "eu"]);
        assert_eq!(directory.routes("eu"), Ok(vec![addr(21), addr(20)]));
        assert_eq!(directory.routes("asia"), Ok(vec![addr(30)]));
        assert_eq!(directory.routes("mars"), Err(NoPath::UnknownRegion));
        assert_eq!(directory.hints(), report("eu", &[20, 21]).own);
    }

    #[test]
    fn an_unreachable_region_is_found_again_at_new_addresses() {
        let mut directory = directory();
        assert!(directory.miss("eu") && !directory.miss("eu"));
        let failed = |m: &Member| m.status == MemberStatus::Failed;
        assert!(directory.servers().iter().all(failed));
        assert!(directory.routes("eu").is_err() && directory.hints().is_empty());
        assert!(directory.learn([server("eu", 22)]));
        assert_eq!(directory.candidates("eu"), [20, 21, 22].map(addr));
        assert!(directory.confirm(addr(22), report("eu", &[22]), true));
        assert_eq!(directory.routes("eu"), Ok(vec![addr(22)]));
    }

    #[test]
    fn a_server_without_a_leader_is_not_kept_as_the_contact() {
        let mut directory = directory();
        for (from, next) in [(21, 20), (20, 21)] {
            directory.confirm(addr(from), report("eu", &[20, 21]), false);
            assert_eq!(directory.contact("eu"), Some(addr(next)));
        }
    }

    #[test]
    fn only_an_unreachable_region_can_be_forced_out() {
        let mut directory = directory();
        directory.force_leave("s20.eu");
        assert_eq!(directory.servers().len(), 2);
        directory.miss("eu");
        directory.force_leave("s20.eu");
        assert_eq!(directory.candidates("eu"), [addr(21)]);
        directory.force_leave("s21.eu");
        assert!(directory.names().is_empty());
    }

    #[test]
    fn two_clusters_cannot_be_one_region() {
        let mut directory = directory();
        let own = [server("us", 10)];
        assert_eq!(directory.check(&report("eu", &[22]), &own), Ok(()));
        assert_eq!(directory.check(&report("us", &[11]), &own), Ok(()));
        assert!(directory.check(&report("eu", &[30]), &own).is_err());
        assert!(directory.check(&report("us", &[30]), &own).is_err());
        // A region that was lost can be built again.
        directory.miss("eu");
        assert_eq!(directory.check(&report("eu", &[30]), &own), Ok(()));
    }
}
