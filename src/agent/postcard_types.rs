//! The types that this crate stores with postcard; see `tests/released`.

use tumen_model::MemberRecord;
use tumen_model::level::Roots;

pub fn list(roots: &mut impl Roots) {
    roots.root::<Vec<MemberRecord>>("remembered members");
    roots.root::<Vec<Vec<u8>>>("keyring file");
}
