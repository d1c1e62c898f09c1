//! Commits the allocation updates of clients, in batches when many arrive.
//!
//! If no commit is in progress, an update is committed at once; updates that arrive during a commit
//! share the next command. There is no timer, so nothing waits in an idle cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::spawn_essential;
use crate::Ctx;
use tumen_env::TaskSet;
use tumen_model::{
    AllocClientStatus, AllocUpdate, Allocation, ClusterView, EvalStatus, EvalTrigger, Evaluation,
    Index, Job, JobKey,
};
use tumen_rpc::api::ApiError;
use tumen_state::{Change, Snapshot};

/// How many requests are queued; others wait until there is room, and each client sends one at a time.
/// Refusing them would cost a busy leader more than committing them, because clients send them again.
const QUEUE_MAX: usize = 1024;
/// How many updates one command carries: an update has about 2 KiB, a command at most 2 MiB.
const BATCH_MAX: usize = 400;

type Request = (
    Arc<Vec<AllocUpdate>>,
    oneshot::Sender<Result<Index, ApiError>>,
);

/// The queue of updates.
pub(crate) struct AllocUpdateQueue(mpsc::Sender<Request>);

impl AllocUpdateQueue {
    /// Commits updates of one client; returns their index in the log.
    pub async fn commit(&self, updates: Arc<Vec<AllocUpdate>>) -> Result<Index, ApiError> {
        let (reply, result) = oneshot::channel();
        let sent = self.0.send((updates, reply)).await;
        sent.map_err(|_| ApiError::NotLeader { hint: None })?;
        let lost = |_| ApiError::Unknown("leadership was lost".to_string());
        result.await.map_err(lost)?
    }
}

pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) -> AllocUpdateQueue {
    let (queue, mut requests) = mpsc::channel::<Request>(QUEUE_MAX);
    let own = ctx.clone();
    spawn_essential(ctx, term, "alloc-updates", async move {
        while let Some((first, reply)) = requests.recv().await {
            let mut batch = Arc::unwrap_or_clone(first);
            let mut replies = vec![reply];
            while batch.len() < BATCH_MAX {
                let Ok((more, reply)) = requests.try_recv() else {
                    break;
                };
                batch.extend(more.iter().cloned());
                replies.push(reply);
            }
            let result = commit(&own, batch).await;
            for reply in replies {
                // The client may have disconnected.
                drop(reply.send(result.clone()));
            }
        }
    });
    AllocUpdateQueue(queue)
}

async fn commit(ctx: &Ctx, updates: Vec<AllocUpdate>) -> Result<Index, ApiError> {
    let mut index = ctx.snapshot().index();
    let mut rest = updates.into_iter().peekable();
    while rest.peek().is_some() {
        let updates: Vec<AllocUpdate> = rest.by_ref().take(BATCH_MAX).collect();
        let evals = follow_up_evals(ctx, &ctx.snapshot(), &updates);
        let applied = ctx.propose(Change::UpdateAllocs { updates, evals }).await?;
        index = applied.index;
    }
    Ok(index)
}

/// The evaluations that the updates need, at most one per job.
fn follow_up_evals(ctx: &Ctx, view: &Snapshot, updates: &[AllocUpdate]) -> Vec<Evaluation> {
    let mut needed: BTreeMap<JobKey, (EvalTrigger, Arc<Allocation>)> = BTreeMap::new();
    for update in updates {
        let Some(alloc) = view.alloc(update.id) else {
            continue;
        };
        if let Some(trigger) = eval_trigger(view, &alloc, update) {
            needed.entry(alloc.job_key()).or_insert((trigger, alloc));
        }
    }
    let now = ctx.now();
    let evals = needed.into_iter().map(|(key, (trigger, alloc))| {
        let job = view.job(&key);
        let job: &Job = job.as_deref().unwrap_or(&alloc.job);
        Evaluation::pending(ctx.eval_id(), job, trigger, now)
    });
    evals.collect()
}

/// Why an update needs an evaluation of the job; `None`: it needs none.
fn eval_trigger(view: &Snapshot, alloc: &Allocation, update: &AllocUpdate) -> Option<EvalTrigger> {
    let before = alloc.client_status;
    let Some(job) = view.job(&alloc.job_key()) else {
        return (!alloc.is_server_terminal()).then_some(EvalTrigger::JobDeregister);
    };
    if before == AllocClientStatus::Unknown && update.client_status != before {
        return Some(EvalTrigger::Reconnect);
    }
    if update.healthy.is_some_and(|(healthy, _)| healthy) && may_replace_draining(view, alloc) {
        return Some(EvalTrigger::NodeDrain);
    }
    let should_run = !alloc.is_server_terminal() && !job.stop;
    if update.client_status == before || !should_run {
        return None;
    }
    match update.client_status {
        // The client stopped it while disconnected, which the servers may not have noticed.
        AllocClientStatus::Lost => Some(EvalTrigger::NodeUpdate),
        AllocClientStatus::Failed if may_reschedule(view, alloc) => Some(EvalTrigger::AllocFailure),
        _ => None,
    }
}

/// Whether a failed allocation needs an evaluation to be rescheduled. One that is rescheduled later
/// has its evaluation already.
fn may_reschedule(view: &Snapshot, alloc: &Allocation) -> bool {
    let policy = alloc.task_group().map(|group| group.reschedule);
    let allowed = policy.is_some_and(|policy| policy.unlimited || policy.attempts > 0);
    let follow_up = alloc.follow_up.and_then(|id| view.eval(id));
    allowed && follow_up.is_none_or(|eval| eval.status != EvalStatus::Pending)
}

/// Whether an allocation that became healthy may be the replacement that a draining one waits for.
fn may_replace_draining(view: &Snapshot, alloc: &Allocation) -> bool {
    let was_healthy = alloc.deployment_health.and_then(|h| h.healthy) == Some(true);
    let job = alloc.job_key();
    let waits = |a: &Arc<Allocation>| a.group == alloc.group && a.is_draining();
    !was_healthy && view.has_draining_allocs(&job) && view.allocs_of_job(&job).iter().any(waits)
}
