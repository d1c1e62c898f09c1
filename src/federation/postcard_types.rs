//! Lists the types that this crate sends and stores with postcard; see `tests/released`.

use super::wire::{RegionRequest, RegionResponse, TunnelOpen, TunnelOpened};
use tumen_model::MemberRecord;
use tumen_model::level::Roots;

pub fn list(roots: &mut impl Roots) {
    roots.root::<RegionRequest>("federation request");
    roots.root::<RegionResponse>("federation response");
    roots.root::<TunnelOpen>("federation tunnel request");
    roots.root::<TunnelOpened>("federation tunnel response");
    roots.root::<Vec<MemberRecord>>("saved servers of other regions");
}
