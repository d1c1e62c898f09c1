//! Converts the blocks of jobs that launch others, and what such a job gave to its children.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{ScopeRef, text};
use crate::canonicalize::Diagnostics;
use crate::draft::JobDraft;
use tumen_model::job::parameterized::{Dispatch, Parameterized, PayloadRule};
use tumen_model::job::periodic::Periodic;

/// The schedule of a periodic job.
pub(super) fn periodic(job: &JobDraft, diag: &mut Diagnostics) -> Option<Periodic> {
    let own = job.periodic.as_ref()?;
    if let Some(kind) = own.spec_type.as_deref().filter(|kind| *kind != "cron") {
        let text = format!("Unknown periodic specification type {kind:?}");
        diag.error(ScopeRef::JOB, text);
    }
    let periodic = Periodic::from(own);
    if !periodic.cron.is_empty() {
        let text = "cron is deprecated: use crons";
        diag.warn(ScopeRef::JOB, text);
    }
    Some(periodic)
}

/// The parameters of a parameterized job.
pub(super) fn parameterized(job: &JobDraft, diag: &mut Diagnostics) -> Option<Parameterized> {
    let own = job.parameterized.as_ref()?;
    let payload = text(&own.payload);
    let rule = PayloadRule::parse(&payload);
    if rule.is_none() {
        let text = format!("Unknown payload requirement: {payload:?}");
        diag.error(ScopeRef::JOB, text);
    }
    Some(Parameterized {
        payload: rule.unwrap_or(PayloadRule::Optional),
        meta_required: own.meta_required.clone().unwrap_or_default(),
        meta_optional: own.meta_optional.clone().unwrap_or_default(),
    })
}

/// What the job was dispatched with, if it was read from the API and is registered again.
pub(super) fn dispatch(job: &JobDraft, diag: &mut Diagnostics) -> Option<Dispatch> {
    let payload = text(&job.payload);
    let token = text(&job.dispatch_idempotency_token);
    if job.dispatched != Some(true) && payload.is_empty() && token.is_empty() {
        return None;
    }
    let decoded = STANDARD.decode(payload).unwrap_or_else(|error| {
        diag.error(
            ScopeRef::JOB,
            format!("the payload is not valid base64: {error}"),
        );
        Vec::new()
    });
    Some(Dispatch {
        payload: decoded.into(),
        idempotency_token: token,
    })
}
