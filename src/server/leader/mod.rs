//! Background tasks of the leader. They start when this server is elected and stop with its term.
//!
//! | task | wakes on | does |
//! |---|---|---|
//! | [`eval_broker`] | evaluations, capacity, timers | leases evaluations to workers |
//! | [`eval_worker`], one per lease | | runs the scheduler and submits its plan |
//! | [`plan_applier`] | plans | verifies them on the newest state and commits them |
//! | [`alloc_updates`] | reports of clients | commits them in batches |
//! | [`deployment_watcher`] | deployments, allocations, timers | promotes, completes and fails deployments |
//! | [`multiregion`] | deployments, a timer | starts and ends them in step with other regions |
//! | [`node_drainer`] | nodes, allocations, deadlines | migrates allocations off draining nodes |
//! | [`node_liveness`] | gossip, closed polls, a timer | probes silent nodes and marks dead ones down |
//! | [`system_jobs`] | nodes | evaluates jobs that run on every node |
//! | [`autopilot`] | gossip, a timer | adds, promotes and removes servers |
//! | [`periodic_launcher`] | jobs, timers | launches periodic jobs |
//! | [`gc`] | a timer, `SystemGc` | deletes objects that are no longer needed |
//! | [`keyring`] | root keys, tokens, timers | creates, replaces and removes root keys, and encrypts what is plain |
//! | [`variable_locks`] | variables, timers | releases locks that are not renewed |
//! | [`replication`] | the authoritative region | copies its tokens, policies and namespaces |

pub mod alloc_updates;
pub mod autopilot;
pub mod deployment_watcher;
pub mod eval_broker;
pub mod eval_worker;
pub mod gc;
pub mod heartbeat;
pub mod keyring;
pub mod multiregion;
pub mod node_drainer;
pub mod node_liveness;
pub mod periodic_launcher;
pub mod placements_in_flight;
pub mod plan_applier;
pub mod replication;
pub mod system_jobs;
pub mod variable_locks;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::{Ctx, acl_status};
use tumen_env::TaskSet;
use tumen_model::{Index, Timestamp};
use tumen_rpc::api::ClusterHealth;
use tumen_state::Change;

/// How long a new leader waits before it proposes its barrier again.
const BARRIER_RETRY: Duration = Duration::from_millis(20);
/// How many scheduler runs use the CPU at the same time.
const SCHEDULING_MAX: usize = 2;

/// The parts of the current term's tasks that API operations use.
pub(crate) struct LeaderTasks {
    pub plans: plan_applier::PlanQueue,
    pub alloc_updates: alloc_updates::AllocUpdateQueue,
    pub health: watch::Receiver<ClusterHealth>,
    pub locks: Arc<variable_locks::LockTimers>,
    /// The index of the authoritative region up to which it is replicated.
    pub replicated: watch::Receiver<Index>,
    /// Limits the scheduler runs: the other tasks need the CPU too.
    pub scheduling: Semaphore,
    /// The placements that are being committed.
    pub placements: placements_in_flight::PlacementsInFlight,
    /// How many evaluations are being processed.
    pub leases: AtomicUsize,
}

/// Starts the tasks of a new term in the group `term`.
///
/// A barrier comes first, so that everything that earlier leaders committed is applied here before
/// the first decision. API calls are processed only after that.
pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) {
    let (ctx, group) = (ctx.clone(), term.clone());
    spawn_essential(&ctx.clone(), term, "term", async move {
        while let Err(error) = ctx.propose(Change::Barrier).await {
            tracing::debug!(target: "server", %error, "leader barrier not committed yet");
            ctx.env.clock.sleep(BARRIER_RETRY).await;
        }
        // Before the first call, so that a new cluster accepts everything from the start.
        autopilot::raise_level(&ctx).await;
        acl_status::enable_as_leader(&ctx).await;
        ctx.heartbeats.reset();
        let tasks = Arc::new(LeaderTasks {
            plans: plan_applier::start(&ctx, &group),
            alloc_updates: alloc_updates::start(&ctx, &group),
            health: autopilot::start(&ctx, &group),
            locks: variable_locks::start(&ctx, &group),
            replicated: replication::start(&ctx, &group),
            scheduling: Semaphore::new(SCHEDULING_MAX),
            placements: Default::default(),
            leases: AtomicUsize::new(0),
        });
        eval_broker::start(&ctx, &tasks, &group);
        deployment_watcher::start(&ctx, &group);
        multiregion::start(&ctx, &group);
        node_drainer::start(&ctx, &group);
        system_jobs::start(&ctx, &group);
        node_liveness::start(&ctx, &group);
        periodic_launcher::start(&ctx, &group);
        gc::start(&ctx, &group);
        keyring::start(&ctx, &group);
        ctx.leader_tasks.send_replace(Some(tasks));
    });
}

/// Starts a task whose panic ends the process, see [`Server::run`](super::Server::run).
fn spawn_essential(
    ctx: &Arc<Ctx>,
    term: &TaskSet,
    name: &'static str,
    work: impl Future<Output = ()> + Send + 'static,
) {
    let guard = PanicGuard(ctx.task_panicked.clone());
    spawn(term, name, async move {
        let _guard = guard;
        work.await;
    });
}

/// Starts a task of the term. When the term ends it is dropped wherever it waits. What it had
/// proposed is committed or not; the next leader sees that in the state.
pub(super) fn spawn(
    term: &TaskSet,
    name: &'static str,
    work: impl Future<Output = ()> + Send + 'static,
) {
    let token = term.token().clone();
    let started = term.spawn(name, async move {
        tokio::select! {
            biased;
            () = token.cancelled() => {}
            () = work => {}
        }
    });
    if !started {
        tracing::debug!(target: "server", name, "leader task not started: the term is over");
    }
}

/// Cancels its token when the task that holds it panics: a leader without one of its tasks is worse
/// than none.
struct PanicGuard(CancellationToken);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.cancel();
        }
    }
}

/// Sleeps until a wall-clock time; forever without one.
async fn sleep_until(ctx: &Ctx, at: Option<Timestamp>) {
    let Some(at) = at else {
        return std::future::pending().await;
    };
    // Bounded, because the wall clock may jump.
    let wait = at.since(ctx.now()).min(Duration::from_secs(60));
    let wait = wait.max(Duration::from_millis(1));
    ctx.env.clock.sleep(wait).await;
}
