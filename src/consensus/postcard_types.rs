//! Lists the types that this crate stores and sends with postcard; see `tests/released`.

use super::bootstrap::Plan;
use super::identity::WireIdentity;
use super::messages::{Envelope, PeerResponse};
use super::snapshot::WireMeta;
use super::wire::{WireEntry, WireLogId, WireVote};
use tumen_model::level::Roots;

pub fn list(roots: &mut impl Roots) {
    roots.root::<WireIdentity>("server identity file");
    roots.root::<Plan>("bootstrap promise file");
    roots.root::<WireEntry>("raft log entry");
    roots.root::<WireVote>("raft log vote");
    roots.root::<WireLogId>("raft log committed and purged id");
    roots.root::<Option<WireLogId>>("raft log base and truncated id");
    roots.root::<WireMeta>("raft snapshot header");
    roots.root::<Envelope>("raft request");
    roots.root::<PeerResponse>("raft response");
}
