//! Saves the known members, so that a restarted agent finds its cluster without configured
//! addresses.

use std::sync::Arc;

use tumen_env::Store;
use tumen_env::files::store::{Batch, StoreError};
use tumen_federation::SAVED_REGIONS_KEY;
use tumen_model::{MemberRecord, MemberStatus, Members, level};

const KEY: &[u8] = b"members";

/// The maximum number of saved members.
const MEMBERS_MAX: usize = 512;

/// The saved members. Cloning shares them.
#[derive(Clone)]
pub(super) struct MemberCache {
    store: Arc<dyn Store>,
}

impl MemberCache {
    pub(super) fn new(store: Arc<dyn Store>) -> Self {
        Self { store }
    }

    /// Reads the saved members; empty if the value cannot be decoded.
    pub(super) async fn load(&self) -> Result<Vec<MemberRecord>, StoreError> {
        let value = self.store.get(KEY).await?;
        Ok(value.map_or_else(Vec::new, |bytes| {
            decode(&bytes).unwrap_or_else(|| {
                tracing::warn!(target: "agent", "ignored the saved members: could not decode them");
                Vec::new()
            })
        }))
    }

    pub(super) async fn save(&self, records: &[MemberRecord]) -> Result<(), StoreError> {
        let mut batch = Batch::new();
        batch.put(KEY, encode(records));
        self.store.commit(batch).await
    }

    /// Also forgets the other regions.
    pub(super) async fn clear(&self) -> Result<(), StoreError> {
        let mut batch = Batch::new();
        batch.delete(KEY);
        batch.delete(SAVED_REGIONS_KEY);
        self.store.commit(batch).await
    }
}

/// The members to save, servers first: all other live members. Of the `saved` members that are not
/// alive and have not left, the servers are kept too unless most servers are alive, and the clients if
/// no server is. If no member is alive, all are kept.
pub(super) fn members_to_save(
    members: &Members,
    own: uuid::Uuid,
    saved: &[MemberRecord],
) -> Vec<MemberRecord> {
    let mut records: Vec<_> = members
        .values()
        .filter(|m| m.status == MemberStatus::Alive && m.record.id != own)
        .map(|m| m.record.clone())
        .collect();
    if records.is_empty() {
        return saved.to_vec();
    }
    let is_server = |record: &&MemberRecord| record.server.is_some();
    let status = |r: &MemberRecord| members.get(&r.id).map(|m| m.status);
    let missing = saved
        .iter()
        .filter(|r| !matches!(status(r), Some(MemberStatus::Alive | MemberStatus::Left)));
    let live_servers = records.iter().filter(is_server).count();
    let missing_servers = missing.clone().filter(is_server);
    if live_servers == 0 {
        records.extend(missing.cloned());
    } else if live_servers <= missing_servers.clone().count() {
        // The live ones may be cut off from the others.
        records.extend(missing_servers.cloned());
    }
    records.sort_by_key(|record| record.server.is_none());
    records.truncate(MEMBERS_MAX);
    records
}

fn encode(records: &[MemberRecord]) -> Vec<u8> {
    level::encode_tagged(records).expect("a list of plain records always encodes")
}

fn decode(bytes: &[u8]) -> Option<Vec<MemberRecord>> {
    level::decode_tagged(bytes).ok()
}

#[cfg(test)]
pub(super) mod tests {
    use uuid::Uuid;

    use super::*;
    use tumen_env::sim::SimWorld;
    use tumen_model::{Member, ServerRole};

    pub(crate) fn member(number: u128, server: bool, status: MemberStatus) -> Member {
        let addr = |port: u16| format!("10.0.0.{number}:{port}").parse().unwrap();
        let record = MemberRecord {
            id: Uuid::from_u128(number),
            name: format!("node-{number}"),
            region: "global".to_owned(),
            datacenter: "dc1".to_owned(),
            server: server.then_some(ServerRole {
                expect: 1,
                cluster: Some(Uuid::from_u128(7)),
            }),
            client: !server,
            http_addr: addr(4646),
            rpc_addr: addr(4647),
            serf_addr: addr(4648),
            build: "0.1.0".to_owned(),
            revision: String::new(),
            protocol: (1, 1),
            version: 5,
        };
        Member { record, status }
    }

    fn names(records: &[MemberRecord]) -> Vec<&str> {
        records.iter().map(|r| r.name.as_str()).collect()
    }

    fn members() -> Members {
        let members = [
            member(1, false, MemberStatus::Alive),
            member(2, false, MemberStatus::Alive),
            member(3, true, MemberStatus::Alive),
            member(4, true, MemberStatus::Failed),
        ];
        members.into_iter().map(|m| (m.record.id, m)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn alive_members_are_saved_servers_first_until_cleared() {
        let store = Arc::new(SimWorld::new(1).store("m1"));
        let cache = MemberCache::new(store.clone());
        assert_eq!(cache.load().await.unwrap(), []);
        let records = members_to_save(&members(), Uuid::from_u128(1), &[]);
        assert_eq!(names(&records), ["node-3", "node-2"]);
        cache.save(&records).await.unwrap();
        assert_eq!(cache.load().await.unwrap(), records);
        cache.clear().await.unwrap();
        assert_eq!(cache.load().await.unwrap(), []);

        let mut batch = Batch::new();
        batch.put(KEY, *b"\x09nonsense");
        store.commit(batch).await.unwrap();
        assert_eq!(cache.load().await.unwrap(), []);
    }

    #[test]
    fn a_failed_server_is_kept_until_another_one_is_known() {
        let own = Uuid::from_u128(1);
        let before = members_to_save(&members(), own, &[]);
        let mut now = members();
        let mut check = |status, expected: &[&str]| {
            now.get_mut(&Uuid::from_u128(3)).unwrap().status = status;
            assert_eq!(names(&members_to_save(&now, own, &before)), expected);
        };
        check(MemberStatus::Failed, &["node-3", "node-2"]);
        check(MemberStatus::Left, &["node-2"]);
        assert_eq!(members_to_save(&Members::new(), own, &before), before);
    }

    #[test]
    fn failed_servers_are_kept_unless_most_are_alive() {
        use MemberStatus::{Alive, Failed};
        let own = Uuid::from_u128(9);
        let of = |servers: [MemberStatus; 3]| -> Members {
            let all = (1..)
                .zip(servers)
                .map(|(n, status)| member(n, true, status));
            all.map(|m| (m.record.id, m)).collect()
        };
        let before = members_to_save(&of([Alive; 3]), own, &[]);
        let after = |servers| members_to_save(&of(servers), own, &before);
        assert_eq!(names(&after([Failed, Alive, Alive])), ["node-2", "node-3"]);
        let all = ["node-3", "node-1", "node-2"];
        assert_eq!(names(&after([Failed, Failed, Alive])), all);
    }

    /// Format version 1 must stay readable.
    #[test]
    fn version_1_stays_readable() {
        let records = members_to_save(&members(), Uuid::from_u128(1), &[]);
        let golden = include_str!("../../tests/golden/members_v1.hex").trim();
        let hex: String = encode(&records)
            .iter()
            .map(|b| format!("{b:02x}"))
            .collect();
        assert_eq!(hex, golden);
        assert_eq!(decode(&encode(&records)), Some(records));
    }
}
