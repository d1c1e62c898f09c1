//! Lists the types that this layer sends and stores with postcard; see `released_types`.

use super::wire::{RegionRequest, RegionResponse, TunnelOpen, TunnelOpened};
use crate::model::MemberRecord;
use crate::type_tracer::Tracer;

pub(crate) fn trace(tracer: &mut Tracer) {
    tracer.root::<RegionRequest>("federation request");
    tracer.root::<RegionResponse>("federation response");
    tracer.root::<TunnelOpen>("federation tunnel request");
    tracer.root::<TunnelOpened>("federation tunnel response");
    tracer.root::<Vec<MemberRecord>>("saved servers of other regions");
}
