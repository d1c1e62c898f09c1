//! Runs the health checks of an allocation's services.
//!
//! One task per check sends its results to the allocation runner, which passes them to
//! [`CheckSet::record`]. A check that keeps failing may request a restart (`check_restart`).

mod grpc;
mod http;
mod probe;
mod script;
mod status;
#[cfg(test)]
mod tests;
mod tls;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use tumen_env::{Env, TaskSet as Tasks};
use tumen_model::service::{CheckKind, OnUpdate};
use tumen_model::{ServiceHealth, Timestamp};
use tumen_rpc::node::{CheckResult, CheckStatus};

use super::service_registration::CheckTarget;
pub use script::RunningTasks;
use status::StatusTracker;

/// The shortest interval between two runs of a check, regardless of the job.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The first pause of a check that has not passed yet. It grows up to the check's interval.
const FIRST_RETRY: Duration = Duration::from_millis(250);
/// How many results may wait for the allocation runner.
const RESULTS_MAX: usize = 64;

/// The running checks of an allocation and their last results.
pub struct CheckSet {
    /// When the checks were started.
    since: Timestamp,
    tasks: Tasks,
    checks: Vec<WatchedCheck>,
    results: mpsc::Receiver<(usize, CheckResult)>,
    running: watch::Sender<Arc<RunningTasks>>,
}

struct WatchedCheck {
    target: CheckTarget,
    status: StatusTracker,
    /// The last result, with the status that the check has now.
    last: CheckResult,
    /// Failures in a row that count towards a restart.
    failures: u32,
    /// When its grace period begins: at its start, after a restart that a check requested, and when
    /// its task runs.
    since: Timestamp,
}

/// A restart that a failing check requests.
#[derive(Debug, PartialEq, Eq)]
pub struct CheckRestart {
    /// `None`: all tasks of the group.
    pub task: Option<String>,
    pub reason: String,
}

impl CheckSet {
    /// Starts to run the checks `targets`, until `token` is cancelled.
    pub fn start(env: &Env, targets: Vec<CheckTarget>, token: CancellationToken) -> Self {
        let (sender, results) = mpsc::channel(RESULTS_MAX);
        let tasks = Tasks::new(token);
        let since = Timestamp(env.clock.wall());
        let (running, seen) = watch::channel(Arc::default());
        for (index, target) in targets.iter().enumerate() {
            let run = run_repeatedly(
                env.clone(),
                target.clone(),
                index,
                sender.clone(),
                seen.clone(),
            );
            let (token, name) = (tasks.token().clone(), format!("check {}", target.id));
            tasks.spawn(name, async move {
                token.run_until_cancelled(run).await;
            });
        }
        let watched = |target: CheckTarget| {
            let status = StatusTracker::new(&target.check);
            WatchedCheck {
                last: probe::pending(&target, status.status(), since),
                status,
                target,
                failures: 0,
                since,
            }
        };
        Self {
            since,
            tasks,
            checks: targets.into_iter().map(watched).collect(),
            results,
            running,
        }
    }

    /// Whether a check runs commands in tasks.
    pub fn has_scripts(&self) -> bool {
        let mut kinds = self.checks.iter().map(|c| &c.target.check.kind);
        kinds.any(|kind| matches!(kind, CheckKind::Script(_)))
    }

    /// Sets the tasks in which commands can run.
    pub fn set_running(&self, tasks: RunningTasks) {
        self.running.send_replace(Arc::new(tasks));
    }

    /// Whether these are the checks that run.
    pub fn runs(&self, targets: &[CheckTarget]) -> bool {
        self.checks.iter().map(|c| &c.target).eq(targets)
    }

    /// Waits for the next result and the index of its check. Safe to cancel.
    pub async fn next(&mut self) -> Option<(usize, CheckResult)> {
        self.results.recv().await
    }

    /// Stores a result. Returns the restart that it calls for: the check has failed as often in a
    /// row as `check_restart` allows, not counting its grace period, which does not begin before
    /// its task runs.
    pub fn record(
        &mut self,
        index: usize,
        mut result: CheckResult,
        task_runs: bool,
        now: Timestamp,
    ) -> Option<CheckRestart> {
        let check = &mut self.checks[index];
        if !task_runs {
            check.since = now;
        }
        result.status = check.status.record(result.status);
        let status = result.status;
        check.last = result;
        let policy = check.target.check.restart?;
        let failed = status == CheckStatus::Failure
            || (status == CheckStatus::Warning && !policy.ignore_warnings);
        if !failed || now < check.since.plus(policy.grace) {
            check.failures = 0;
            return None;
        }
        check.failures += 1;
        if check.failures < policy.limit {
            return None;
        }
        check.failures = 0;
        let restart = CheckRestart {
            task: check.target.task.clone(),
            reason: format!("healthcheck: check {:?} unhealthy", check.target.check.name),
        };
        for check in &mut self.checks {
            check.since = now;
        }
        Some(restart)
    }

    /// The task that a check belongs to; `None`: all tasks of the group.
    pub fn task(&self, index: usize) -> Option<&str> {
        self.checks[index].target.task.as_deref()
    }

    /// The last result of every check.
    pub fn results(&self) -> Vec<CheckResult> {
        self.checks.iter().map(|c| c.last.clone()).collect()
    }

    /// Whether all checks pass that the allocation's health depends on.
    pub fn is_passing(&self) -> bool {
        self.checks.iter().all(|c| match c.target.check.on_update {
            OnUpdate::RequireHealthy => c.last.status == CheckStatus::Success,
            OnUpdate::IgnoreWarnings => {
                matches!(c.last.status, CheckStatus::Success | CheckStatus::Warning)
            }
            OnUpdate::Ignore => true,
        })
    }

    /// The health of a service, given by its position in the group; `None`: its checks have no
    /// result yet.
    pub fn health(&self, service: usize) -> Option<ServiceHealth> {
        let checks = self.checks.iter().filter(|c| c.target.position == service);
        status::health(checks.map(|c| c.last.status))
    }

    /// When the checks were started.
    pub fn since(&self) -> Timestamp {
        self.since
    }

    /// Stops the checks and waits for their tasks.
    pub async fn stop(mut self) {
        self.results.close();
        self.tasks.shutdown().await;
    }
}

/// Runs one check at its interval. Until it passes for the first time it runs more often, so that
/// a service is found healthy soon after its start. A script first waits for its task to start.
async fn run_repeatedly(
    env: Env,
    target: CheckTarget,
    index: usize,
    results: mpsc::Sender<(usize, CheckResult)>,
    mut running: watch::Receiver<Arc<RunningTasks>>,
) {
    if let CheckKind::Script(script) = &target.check.kind {
        let started = running.wait_for(|tasks| tasks.contains_key(&script.task));
        if started.await.is_err() {
            return;
        }
    }
    let interval = target.check.interval.max(INTERVAL_MIN);
    let mut retry = FIRST_RETRY;
    let mut passed_once = false;
    loop {
        let result = probe::run(&env, &target, &running).await;
        passed_once |= result.status == CheckStatus::Success;
        if results.send((index, result)).await.is_err() {
            return;
        }
        let pause = if passed_once {
            interval
        } else {
            retry.min(interval)
        };
        retry = retry * 3 / 2;
        env.clock.sleep(pause).await;
    }
}
