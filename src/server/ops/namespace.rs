//! Namespaces and quotas.

use super::CallCtx;
use tumen_model::job::validation_error;
use tumen_model::namespace::{NamespaceSpec, NamespaceWrite};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::{Change, Snapshot};

pub(super) async fn write(
    call: &CallCtx<'_>,
    op: NamespaceWrite,
) -> Result<CallResponse, ApiError> {
    match &op {
        NamespaceWrite::Put(spec) => check(&call.ctx.snapshot(), spec)?,
        NamespaceWrite::PutQuota(quota) => {
            let errors = quota.validation_errors();
            if !errors.is_empty() {
                return Err(invalid("quota", &quota.name, &errors));
            }
        }
        NamespaceWrite::Delete(_) | NamespaceWrite::DeleteQuota(_) => {}
    }
    call.done(Change::ChangeNamespace(Box::new(op))).await
}

fn check(view: &Snapshot, spec: &NamespaceSpec) -> Result<(), ApiError> {
    let mut errors = spec.validation_errors();
    let pool = spec.default_pool();
    if errors.is_empty() && view.pool(pool).is_none() {
        errors.push(format!("nonexistent default node pool {pool:?}"));
    }
    if errors.is_empty() {
        return Ok(());
    }
    Err(invalid("namespace", spec.name.as_str(), &errors))
}

fn invalid(what: &str, name: &str, errors: &[String]) -> ApiError {
    let errors = validation_error::multierror(errors);
    ApiError::Refused(format!("Invalid {what} {name:?}: {errors}"))
}
