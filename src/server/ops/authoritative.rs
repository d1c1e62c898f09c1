//! Sends the writes of [replicated](tumen_model::cluster::replication) objects to the authoritative region.

use std::time::Duration;

use super::CallCtx;
use crate::Ctx;
use crate::leader::LeaderTasks;
use tumen_env::timeout;
use tumen_model::acl::sign_in::{SignInObjects, SignInWrite};
use tumen_model::acl::{AclObjects, AclWrite};
use tumen_model::namespace::NamespaceWrite;
use tumen_model::{Caller, ClusterView};
use tumen_rpc::api::{ApiError, CallResponse, Op};
use tumen_state::Snapshot;

/// How long a write waits until it has been copied back, so that its caller can read it here.
const COPY_TIMEOUT: Duration = Duration::from_secs(3);

/// The other region that must perform this write, if any.
pub(super) fn region_for<'a>(ctx: &'a Ctx, caller: &Caller, op: &Op) -> Option<&'a str> {
    let region = ctx.acl.authoritative_region.as_deref()?;
    let view = ctx.snapshot();
    if *caller == Caller::Agent || !is_replicated(&view, op) {
        return None;
    }
    // A cluster with its own first token stays on its own until it has joined that region.
    let has_joined = ctx.federation().is_ok_and(|others| others.knows(region));
    (has_joined || view.acl().bootstrapped == 0).then_some(region)
}

/// Performs a write in `region`, which checks the caller's rights.
pub(super) async fn write(
    call: &CallCtx<'_>,
    tasks: &LeaderTasks,
    region: &str,
    op: Op,
) -> Result<CallResponse, ApiError> {
    let mut response = call.in_region(region, op).await?;
    let index = match &mut response {
        CallResponse::Acl { objects, .. } if is_only_url(objects) => return Ok(response),
        CallResponse::Acl { index, .. } | CallResponse::Done { index } => index,
        _ => return Ok(response),
    };
    let mut copied = tasks.replicated.clone();
    let copy = async { copied.wait_for(|copied| copied >= index).await.is_ok() };
    if timeout(&*call.ctx.env.clock, COPY_TIMEOUT, copy).await != Ok(true) {
        tracing::debug!(target: "server", region, "a write has not been replicated yet");
    }
    // The caller may go on with a blocking query in this region.
    *index = call.ctx.snapshot().index();
    Ok(response)
}

/// Whether nothing was written: somebody begins to sign in.
fn is_only_url(objects: &AclObjects) -> bool {
    matches!(objects, AclObjects::SignIn(SignInObjects::Url(_)))
}

fn is_replicated(view: &Snapshot, op: &Op) -> bool {
    match op {
        Op::UpsertPool(_) | Op::DeletePool(_) => true,
        Op::ChangeNamespace(write) => match &**write {
            NamespaceWrite::Put(_) | NamespaceWrite::Delete(_) => true,
            NamespaceWrite::PutQuota(_) | NamespaceWrite::DeleteQuota(_) => false,
        },
        Op::ChangeAcl(write) => is_global(view, write),
        _ => false,
    }
}

fn is_global(view: &Snapshot, write: &AclWrite) -> bool {
    let token = |accessor| view.acl().token(accessor).map(|token| token.global);
    let method = |name: &str| view.acl().auth_method(name).is_some_and(|m| m.global);
    match write {
        AclWrite::Bootstrap(_)
        | AclWrite::PutPolicy(_)
        | AclWrite::DeletePolicy(_)
        | AclWrite::PutRole(_)
        | AclWrite::DeleteRole(_) => true,
        AclWrite::PutToken(request) => request.accessor.and_then(token).unwrap_or(request.global),
        AclWrite::DeleteToken(accessor) => token(*accessor) == Some(true),
        AclWrite::CreateOneTimeToken
        | AclWrite::ExchangeOneTimeToken(_)
        | AclWrite::SetEnabled(_) => false,
        AclWrite::SignIn(write) => match write {
            SignInWrite::PutMethod(_)
            | SignInWrite::DeleteMethod(_)
            | SignInWrite::PutRule(_)
            | SignInWrite::DeleteRule(_) => true,
            SignInWrite::Login { method: name, .. } => method(name),
            SignInWrite::OidcUrl(request) => method(&request.method),
            SignInWrite::OidcLogin(answer) => method(&answer.request.method),
        },
    }
}
