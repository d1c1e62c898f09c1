//! Node pools.

use super::CallCtx;
use tumen_model::cluster::pool::{self, NodePool};
use tumen_model::job::validation_error;
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::Change;

pub(super) async fn upsert(call: &CallCtx<'_>, new: NodePool) -> Result<CallResponse, ApiError> {
    let errors = new.validation_errors();
    if !errors.is_empty() {
        return Err(ApiError::BadRequest(format!(
            "invalid node pool {:?}: {}",
            new.name,
            validation_error::multierror(&errors)
        )));
    }
    if pool::is_built_in(&new.name) {
        let text = format!("modifying node pool {:?} is not allowed", new.name);
        return Err(ApiError::BadRequest(text));
    }
    call.done(Change::UpsertPool(new)).await
}
