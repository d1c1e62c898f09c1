//! The operations of the API, one file per kind of object.
//!
//! Any server handles reads, after a read barrier unless the read may be stale. A blocking read
//! waits for a change of exactly the keys that it reads. Calls are processed by the leader: each
//! becomes one command with the caller's request id, so a retried call applies once and gets the
//! first response again.

mod access;
pub(super) mod acl;
mod alloc;
mod authoritative;
mod catalog;
mod client;
mod connect;
mod deployment;
mod explain;
mod identity;
mod introduction;
mod job;
mod job_list;
mod launch;
mod multiregion;
mod namespace;
mod node;
mod node_access;
mod node_identity;
mod operator;
mod permit;
mod plan;
mod pool;
mod read;
mod root_key;
mod scaling;
mod sign_in;
mod snapshot;
mod variable;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::access::Rights;
use super::admission::{self, Admitted, Entry};
use super::identity::load_key;
use super::{Ctx, LeaderTasks, Server};
use tumen_consensus::ProposeError;
use tumen_env::timeout;
use tumen_model::job::JobSpec;
use tumen_model::job::multiregion::MultiregionWrite;
use tumen_model::{Caller, EvalId, Evaluation, Index, RequestId};
use tumen_rpc::api::{Api, ApiError, Call, CallResponse, Op, Query, QueryResponse};
use tumen_state::{Applied, Change, ChangeResult, Command, Snapshot};

pub(super) use job_list::JobListCache;
pub(super) use read::trust_of;
pub(super) use sign_in::DocumentCache;

/// How long a write in another region may take.
const REGION_TIMEOUT: Duration = Duration::from_secs(10);

impl Api for Server {
    fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        Box::pin(read::read(&self.ctx, query))
    }

    fn call(&self, call: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
        Box::pin(async move {
            let limit = call.timeout;
            let work = perform(&self.ctx, call.request, call.op, &call.caller);
            match timeout(&*self.ctx.env.clock, limit, work).await {
                Ok(result) => result,
                Err(_) => Err(ApiError::Unknown(format!("no response within {limit:?}"))),
            }
        })
    }
}

async fn perform(
    ctx: &Arc<Ctx>,
    request: RequestId,
    op: Op,
    caller: &Caller,
) -> Result<CallResponse, ApiError> {
    let tasks = ctx.leader_tasks().await?;
    let mut call = CallCtx {
        ctx,
        request,
        caller,
        rights: Rights::Limited(Arc::default()),
    };
    if let Some(region) = authoritative::region_for(ctx, caller, &op) {
        return Box::pin(authoritative::write(&call, &tasks, region, op)).await;
    }
    load_key(ctx, caller).await;
    call.rights = access::check_call(ctx, &ctx.snapshot(), caller, &op)?;
    let respond = first_response(&op);
    let result = dispatch(&call, &tasks, op).await;
    match (&result, respond, ctx.snapshot().applied_request(request)) {
        (Err(_), Some(respond), Some(applied)) => Ok(respond(&applied)),
        _ => result.map(|response| access::without_secrets(&call.rights, response)),
    }
}

/// How to respond to a retried call if its first attempt was applied. These operations check the
/// state first, and would refuse what they have done already: to scale a job that is deployed, to
/// fail a deployment that has failed.
fn first_response(op: &Op) -> Option<fn(&Applied) -> CallResponse> {
    match op {
        Op::RevertJob(_) | Op::ScaleJob(_) => Some(|applied| job::registered(applied, Vec::new())),
        Op::FailDeployment(_)
        | Op::PauseDeployment(_)
        | Op::PromoteDeployment(_)
        | Op::SetDeploymentHealth(_) => Some(|applied| deployment::reply(applied, None)),
        Op::Multiregion(op) if matches!(**op, MultiregionWrite::Unblock(_)) => {
            Some(|applied| deployment::reply(applied, None))
        }
        Op::PurgeNode(_) => Some(node::reply),
        _ => None,
    }
}

async fn dispatch(
    call: &CallCtx<'_>,
    tasks: &LeaderTasks,
    op: Op,
) -> Result<CallResponse, ApiError> {
    match op {
        Op::RegisterJob(op) => job::register(call, *op, None).await,
        Op::Multiregion(op) => Box::pin(multiregion::write(call, *op)).await,
        Op::PlanJob(op) => plan::dry_run(call, op).await,
        Op::DeregisterJob { op, eval_priority } => job::deregister(call, op, eval_priority).await,
        Op::EvaluateJob(op) => job::evaluate(call, op).await,
        Op::RevertJob(op) => job::revert(call, op).await,
        Op::LaunchPeriodicJob(key) => launch::periodic(call, key).await,
        Op::DispatchJob(request) => launch::dispatch(call, *request).await,
        Op::SetJobStability(op) => job::set_stability(call, op).await,
        Op::ScaleJob(op) => scaling::scale(call, op).await,
        Op::NoteScaling(op) => scaling::note(call, *op).await,
        Op::SetVersionTag(op) => scaling::set_version_tag(call, op).await,
        Op::DeleteVolumeClaim(op) => call.done(Change::DeleteVolumeClaim(op)).await,
        Op::StopAlloc(op) => alloc::stop(call, op).await,
        Op::SetNodeEligibility(op) => node::set_eligibility(call, op).await,
        Op::DrainNode(op) => node::drain(call, op).await,
        Op::EvaluateNode(id) => node::evaluate(call, id).await,
        Op::PurgeNode(id) => node::purge(call, id).await,
        Op::FailDeployment(id) => deployment::fail(call, id).await,
        Op::PauseDeployment(op) => deployment::pause(call, op).await,
        Op::PromoteDeployment(op) => deployment::promote(call, op).await,
        Op::SetDeploymentHealth(op) => deployment::set_health(call, op).await,
        Op::SetSchedulerConfig(op) => {
            operator::set_config(call, Change::SetSchedulerConfig(op)).await
        }
        Op::SetAutopilotConfig(op) => {
            operator::set_config(call, Change::SetAutopilotConfig(op)).await
        }
        Op::RemoveServer(id) => operator::remove_server(call, id).await,
        Op::TransferLeadership(to) => operator::transfer_leadership(call, to).await,
        Op::SnapshotChunk(piece) => snapshot::upload_piece(call, piece).await,
        Op::Restore(digest) => snapshot::restore(call, digest).await,
        Op::DeleteEvals(evals) => operator::delete_evals(call, evals).await,
        Op::SystemGc => operator::collect(call).await,
        Op::RegisterNode(node) => client::register(call, *node).await,
        Op::UpdateAllocs(node, updates) => client::update(call, tasks, node, updates).await,
        Op::SetServices(node, op) => client::set_services(call, node, op).await,
        Op::RegisterServices(op) => client::register_services(call, op).await,
        Op::NodeRestarting(node) => client::restarting(call, node),
        Op::UpsertPool(new) => pool::upsert(call, new).await,
        Op::DeletePool(name) => call.done(Change::DeletePool(name)).await,
        Op::DeleteService(op) => call.done(Change::DeleteService(op)).await,
        Op::WriteVariable(op) => variable::write(call, tasks, *op).await,
        Op::RotateRootKey(op) => root_key::rotate(call, op).await,
        Op::RemoveRootKey(op) => root_key::remove(call, op).await,
        Op::ChangeAcl(op) => acl::write(call, *op).await,
        Op::ChangeNamespace(op) => namespace::write(call, *op).await,
    }
}

/// The context of one call.
struct CallCtx<'a> {
    ctx: &'a Arc<Ctx>,
    request: RequestId,
    caller: &'a Caller,
    rights: Rights,
}

impl CallCtx<'_> {
    /// Admits a job for the caller.
    fn admit(&self, view: &Snapshot, spec: JobSpec, entry: Entry) -> Result<Admitted, ApiError> {
        admission::admit(view, &self.rights, spec, entry)
    }

    /// Performs an operation in another region, for the same caller and with the same request id.
    async fn in_region(&self, region: &str, op: Op) -> Result<CallResponse, ApiError> {
        let call = Call {
            request: self.request,
            timeout: REGION_TIMEOUT,
            op,
            caller: self.caller.clone(),
        };
        self.ctx.federation()?.call(region, call).await
    }

    /// Commits the call's change.
    async fn commit(&self, change: Change) -> Result<Applied, ApiError> {
        let command = Command::once(self.request, self.ctx.now(), change);
        let committed = self.ctx.raft.propose(command).await;
        committed.map_err(|error| match error {
            ProposeError::NeedsLevel(level) => self.ctx.needs_level(level),
            error => error.into(),
        })
    }

    /// Commits the call's change; a refused change is an error.
    async fn propose(&self, change: Change) -> Result<Applied, ApiError> {
        let applied = self.commit(change).await?;
        match &applied.outcome {
            ChangeResult::Refused(refusal) => Err(ApiError::Refused(refusal.to_string())),
            ChangeResult::Done { .. }
            | ChangeResult::Registered { .. }
            | ChangeResult::Planned(_)
            | ChangeResult::Variable(_)
            | ChangeResult::Dispatched(_)
            | ChangeResult::Acl(_) => Ok(applied),
        }
    }

    /// Commits the change of a call that returns only an index.
    async fn done(&self, change: Change) -> Result<CallResponse, ApiError> {
        let index = self.propose(change).await?.index;
        Ok(CallResponse::Done { index })
    }
}

/// The evaluation that a command stored; for a retried call, that of the first attempt.
fn stored_eval(applied: &Applied) -> Option<(EvalId, Index)> {
    let eval = match &applied.outcome {
        ChangeResult::Done { evals } => evals.first().copied(),
        ChangeResult::Registered { eval, .. } => *eval,
        ChangeResult::Dispatched(dispatched) => dispatched.eval,
        ChangeResult::Planned(_)
        | ChangeResult::Refused(_)
        | ChangeResult::Variable(_)
        | ChangeResult::Acl(_) => None,
    };
    eval.map(|id| (id, applied.index))
}

fn stored_evals(applied: &Applied) -> Vec<EvalId> {
    match &applied.outcome {
        ChangeResult::Done { evals } => evals.clone(),
        ChangeResult::Registered { eval, .. } => eval.iter().copied().collect(),
        ChangeResult::Dispatched(dispatched) => dispatched.eval.into_iter().collect(),
        ChangeResult::Planned(_)
        | ChangeResult::Refused(_)
        | ChangeResult::Variable(_)
        | ChangeResult::Acl(_) => Vec::new(),
    }
}

/// Sets the priority that the caller asked for; 0: the job's.
fn with_priority(mut eval: Evaluation, priority: u8) -> Evaluation {
    if priority != 0 {
        eval.priority = priority;
    }
    eval
}
