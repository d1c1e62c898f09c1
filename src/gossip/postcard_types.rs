//! Lists the types that this crate sends with postcard; see `tests/released`.

use std::net::SocketAddr;

use uuid::Uuid;

use super::identity::Identity;
use super::push_pull::Frame;
use super::records::{MemberEntry, Stamp};
use tumen_model::level::Roots;

pub fn list(roots: &mut impl Roots) {
    roots.root::<foca::Header<Identity>>("gossip packet header");
    roots.root::<foca::Member<Identity>>("gossip packet member");
    roots.root::<MemberEntry>("gossip member record");
    roots.root::<Frame>("gossip exchange frame");
    // Hashed, not sent; but members compare the hashes.
    roots.root::<(SocketAddr, u32)>("gossip digest of a member");
    roots.root::<(Uuid, Stamp)>("gossip digest of a record");
}
