//! The member records: every agent publishes one about itself. The newest version wins.
//!
//! A record spreads as a custom broadcast in SWIM's packets; push/pull exchanges deliver what that
//! missed. Only its owner raises the version. A forced leave marks the version that it saw, so a
//! living owner refutes it with the next one.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::identity::Identity;
use tumen_model::MemberRecord;

/// The largest encoded record: it must fit into a datagram beside other data.
pub const RECORD_MAX: usize = 512;

/// The maximum number of records. Beyond that, new members are ignored.
const RECORDS_MAX: usize = 50_000;

/// Whether a member is in the cluster, or how it has left. Append only; of two records of one
/// version, the one with the later variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Presence {
    Present,
    /// The member has announced that it leaves.
    Leaving,
    /// An operator has forced the member out.
    ForcedLeave,
    /// An operator has forced the member out and removed it from the lists.
    Pruned,
}

/// The version of a record; the greater one is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Stamp {
    pub(super) version: u64,
    pub(super) presence: Presence,
}

/// A record of other members that supersedes our own one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Conflict {
    pub(super) stamp: Stamp,
    /// Its member: ourselves, or another agent that had, or claims, our address.
    pub(super) id: Uuid,
    pub(super) addr: SocketAddr,
}

/// A record with its member's presence, as it is sent and stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberEntry {
    pub(super) record: MemberRecord,
    pub(super) presence: Presence,
}

impl MemberEntry {
    pub(super) fn stamp(&self) -> Stamp {
        Stamp {
            version: self.record.version,
            presence: self.presence,
        }
    }

    /// Whether others that have both would ignore `own`: of several agents with one address, only
    /// the one whose record has the greatest version counts.
    fn supersedes(&self, own: &Self) -> bool {
        let (theirs, ours) = (&self.record, &own.record);
        if theirs.id == ours.id {
            self.stamp() > own.stamp()
        } else {
            theirs.serf_addr == ours.serf_addr && theirs.version >= ours.version
        }
    }

    pub(super) fn encode(&self) -> Result<Vec<u8>, RecordError> {
        let bytes = postcard::to_stdvec(self).map_err(RecordError::Codec)?;
        if bytes.len() > RECORD_MAX {
            return Err(RecordError::TooLarge {
                length: bytes.len(),
            });
        }
        Ok(bytes)
    }
}

/// Why a record cannot be sent or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("a member record of {length} bytes is over the limit of {RECORD_MAX}")]
    TooLarge { length: usize },
    #[error("could not encode or decode a member record")]
    Codec(#[source] postcard::Error),
}

/// The records, shared with foca's broadcast handler, which adds some as well.
#[derive(Clone)]
pub(super) struct Records {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    own: Uuid,
    table: BTreeMap<Uuid, MemberEntry>,
    changed: bool,
    /// The newest record that supersedes our own one.
    conflict: Option<Conflict>,
}

impl Records {
    pub(super) fn new(own: Uuid) -> Self {
        let table = BTreeMap::new();
        let inner = Inner {
            own,
            table,
            changed: true,
            conflict: None,
        };
        Self {
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    /// Stores a record if it is newer than the known one. Our own record is never replaced: a newer
    /// one becomes a conflict.
    pub(super) fn offer(&self, entry: MemberEntry) -> bool {
        let mut inner = self.inner.lock();
        let (id, own) = (entry.record.id, inner.own);
        if inner
            .table
            .get(&own)
            .is_some_and(|own| entry.supersedes(own))
        {
            let conflict = Conflict {
                stamp: entry.stamp(),
                id,
                addr: entry.record.serf_addr,
            };
            inner.conflict = inner.conflict.max(Some(conflict));
        }
        id != own && inner.put(entry)
    }

    /// Replaces our own record, and clears a conflict that this resolves.
    pub(super) fn set_own(&self, entry: MemberEntry) {
        let mut inner = self.inner.lock();
        let own = inner.own;
        let version = entry.record.version;
        inner.conflict.take_if(|c| c.stamp.version < version);
        inner.table.insert(own, entry);
        inner.changed = true;
    }

    /// Marks a member as forced out; `None` if it is unknown.
    pub(super) fn force(&self, id: Uuid, presence: Presence) -> Option<MemberEntry> {
        let mut inner = self.inner.lock();
        let mut entry = inner.table.get(&id)?.clone();
        entry.presence = entry.presence.max(presence);
        inner.put(entry.clone());
        Some(entry)
    }

    pub(super) fn remove(&self, id: &Uuid) {
        let mut inner = self.inner.lock();
        inner.changed |= inner.table.remove(id).is_some();
    }

    pub(super) fn get(&self, id: &Uuid) -> Option<MemberEntry> {
        self.inner.lock().table.get(id).cloned()
    }

    pub(super) fn stamps(&self) -> Vec<(Uuid, Stamp)> {
        self.inner
            .lock()
            .table
            .iter()
            .map(|(id, entry)| (*id, entry.stamp()))
            .collect()
    }

    pub(super) fn all(&self) -> Vec<MemberEntry> {
        self.inner.lock().table.values().cloned().collect()
    }

    /// The records that are missing or older in `theirs`.
    pub(super) fn newer_than(&self, theirs: &BTreeMap<Uuid, Stamp>) -> Vec<MemberEntry> {
        let inner = self.inner.lock();
        let newer = |entry: &&MemberEntry| theirs.get(&entry.record.id) < Some(&entry.stamp());
        inner.table.values().filter(newer).cloned().collect()
    }

    /// The ids of the records in `theirs` that are missing or older here.
    pub(super) fn wanted(&self, theirs: &BTreeMap<Uuid, Stamp>) -> Vec<Uuid> {
        let inner = self.inner.lock();
        let older = |(id, stamp): &(&Uuid, &Stamp)| {
            inner.table.get(id).map(MemberEntry::stamp) < Some(**stamp)
        };
        theirs.iter().filter(older).map(|(id, _)| *id).collect()
    }

    pub(super) fn take_changed(&self) -> bool {
        std::mem::take(&mut self.inner.lock().changed)
    }

    pub(super) fn conflict(&self) -> Option<Conflict> {
        self.inner.lock().conflict
    }
}

impl Inner {
    fn put(&mut self, entry: MemberEntry) -> bool {
        let id = entry.record.id;
        let held = self.table.get(&id).map(MemberEntry::stamp);
        let full = held.is_none() && self.table.len() >= RECORDS_MAX;
        if held >= Some(entry.stamp()) || full {
            return false;
        }
        self.table.insert(id, entry);
        self.changed = true;
        true
    }
}

/// foca drops a queued broadcast when a newer one with the same id is queued.
pub(super) struct RecordKey {
    id: Uuid,
    stamp: Stamp,
}

impl RecordKey {
    fn of(entry: &MemberEntry) -> Self {
        Self {
            id: entry.record.id,
            stamp: entry.stamp(),
        }
    }
}

impl foca::Invalidates for RecordKey {
    fn invalidates(&self, other: &Self) -> bool {
        self.id == other.id && self.stamp >= other.stamp
    }
}

impl foca::BroadcastHandler<Identity> for Records {
    type Key = RecordKey;
    type Error = RecordError;

    fn receive_item(
        &mut self,
        data: &[u8],
        sender: Option<&Identity>,
    ) -> Result<Option<RecordKey>, RecordError> {
        if data.len() > RECORD_MAX {
            return Err(RecordError::TooLarge { length: data.len() });
        }
        let entry: MemberEntry = postcard::from_bytes(data).map_err(RecordError::Codec)?;
        let key = RecordKey::of(&entry);
        // Without a sender it is a broadcast of ours, which is in the table already.
        let rebroadcast = sender.is_none() || self.offer(entry);
        Ok(rebroadcast.then_some(key))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn record(number: u128, version: u64) -> MemberRecord {
        let addr = |port: u16| format!("10.0.0.{number}:{port}").parse().unwrap();
        MemberRecord {
            id: Uuid::from_u128(number),
            name: format!("node-{number}"),
            region: "global".to_owned(),
            datacenter: "dc1".to_owned(),
            server: None,
            client: true,
            http_addr: addr(4646),
            rpc_addr: addr(4647),
            serf_addr: addr(4648),
            build: "0.1.0".to_owned(),
            revision: "abc".to_owned(),
            protocol: (1, 1),
            version,
        }
    }

    fn entry(number: u128, version: u64, presence: Presence) -> MemberEntry {
        MemberEntry {
            record: record(number, version),
            presence,
        }
    }

    #[test]
    fn newer_records_win_and_a_forced_leave_is_refuted_by_the_next_version() {
        let records = Records::new(Uuid::from_u128(1));
        assert!(records.offer(entry(2, 5, Presence::Present)));
        assert!(!records.offer(entry(2, 5, Presence::Present)));
        assert!(!records.offer(entry(2, 4, Presence::Leaving)));
        assert_eq!(
            records
                .force(Uuid::from_u128(2), Presence::ForcedLeave)
                .unwrap()
                .presence,
            Presence::ForcedLeave
        );
        assert!(!records.offer(entry(2, 5, Presence::Leaving)));
        assert!(records.offer(entry(2, 6, Presence::Present)));
        assert!(
            records
                .force(Uuid::from_u128(9), Presence::ForcedLeave)
                .is_none()
        );
    }

    #[test]
    fn others_cannot_change_our_own_record() {
        let records = Records::new(Uuid::from_u128(1));
        records.set_own(entry(1, 5, Presence::Present));
        assert!(!records.offer(entry(1, 5, Presence::ForcedLeave)));
        assert_eq!(
            records.get(&Uuid::from_u128(1)),
            Some(entry(1, 5, Presence::Present))
        );
        let forced = Stamp {
            version: 5,
            presence: Presence::ForcedLeave,
        };
        assert_eq!(records.conflict().map(|c| c.stamp), Some(forced));
        assert!(!records.offer(entry(1, 4, Presence::ForcedLeave)));
        assert_eq!(records.conflict().map(|c| c.stamp), Some(forced));
        records.set_own(entry(1, 6, Presence::Present));
        assert_eq!(records.conflict(), None);
    }

    #[test]
    fn two_tables_find_what_the_other_lacks() {
        let (ours, theirs) = (
            Records::new(Uuid::from_u128(1)),
            Records::new(Uuid::from_u128(9)),
        );
        for (number, version) in [(2, 5), (3, 1)] {
            ours.offer(entry(number, version, Presence::Present));
        }
        for (number, version) in [(2, 6), (4, 1)] {
            theirs.offer(entry(number, version, Presence::Present));
        }
        let stamps = theirs.stamps().into_iter().collect();
        let ids = |entries: Vec<MemberEntry>| {
            entries.into_iter().map(|e| e.record.id).collect::<Vec<_>>()
        };
        assert_eq!(ids(ours.newer_than(&stamps)), [Uuid::from_u128(3)]);
        assert_eq!(
            ours.wanted(&stamps),
            [Uuid::from_u128(2), Uuid::from_u128(4)]
        );
    }

    #[test]
    fn an_oversized_record_is_refused() {
        let mut big = entry(1, 1, Presence::Present);
        big.record.name = "x".repeat(RECORD_MAX);
        assert!(matches!(big.encode(), Err(RecordError::TooLarge { .. })));
        assert!(entry(1, 1, Presence::Present).encode().unwrap().len() < 200);
    }
}
