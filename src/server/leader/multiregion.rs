//! Coordinates the deployments of [multiregion](tumen_model::job::multiregion) jobs.
//!
//! While there is one, this task polls the progress of the other regions, and then starts, completes or
//! fails the deployment here. A region that does not respond makes it wait.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use uuid::Uuid;

use super::deployment_watcher::{deployment_eval, fail, succeed};
use super::spawn_essential;
use crate::Ctx;
use tumen_env::TaskSet;
use tumen_model::job::multiregion::{JobRegion, Progress, Step};
use tumen_model::scheduling::deployment::description;
use tumen_model::scheduling::plan::DeploymentUpdate;
use tumen_model::{ClusterView, Deployment, DeploymentStatus, EvalStatus, Job, JobKey};
use tumen_rpc::{Query, read};
use tumen_state::{Change, Key, Snapshot, Table};

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) {
    let own = ctx.clone();
    spawn_essential(ctx, term, "multiregion", async move {
        let watcher = own.raft.store().watch([Key::Table(Table::Deployments)]);
        loop {
            let active = active_deployments(&own.snapshot());
            join_all(active.iter().map(|(d, job)| advance(&own, d, job))).await;
            own.env.clock.sleep(INTERVAL).await;
            if active.is_empty() {
                watcher.changed().await;
            }
        }
    });
}

fn active_deployments(view: &Snapshot) -> Vec<(Deployment, Arc<Job>)> {
    let active = view.active_deployments().filter(|d| d.is_multiregion);
    let with_job = active.filter_map(|deployment| {
        let job = view.job_version(&deployment.job_key(), deployment.job_version)?;
        Some((Deployment::clone(deployment), job))
    });
    with_job.collect()
}

async fn advance(ctx: &Ctx, deployment: &Deployment, job: &Job) {
    let (Some(block), Some(rollout)) = (&job.spec.multiregion, job.rollout) else {
        return;
    };
    let ask = async |regions: &[JobRegion]| {
        join_all(regions.iter().map(|r| progress_in(ctx, r, job, rollout))).await
    };
    let mut around = block
        .regions
        .splitn(2, |region| region.name == job.spec.region);
    let (before, after) = (around.next(), around.next());
    let (before, after) = tokio::join!(ask(before.unwrap_or(&[])), ask(after.unwrap_or(&[])));
    // It may have changed while the others were asked.
    let view = ctx.snapshot();
    let Some(deployment) = view.deployment(deployment.id) else {
        return;
    };
    let step = match deployment.status {
        DeploymentStatus::Pending => block.when_pending(&before, &after),
        DeploymentStatus::Blocked => block.when_blocked(&before, &after),
        status if status.is_active() && block.fails(&before, &after) => Step::Fail,
        _ => Step::Wait,
    };
    let change = match step {
        Step::Wait => return,
        Step::Fail => fail(ctx, &view, &deployment, description::FAILED_PEER),
        Step::Proceed if deployment.status == DeploymentStatus::Blocked => succeed(&deployment),
        Step::Proceed => Change::UpdateDeployment {
            update: DeploymentUpdate {
                id: deployment.id,
                status: DeploymentStatus::Running,
                description: description::of_running(&deployment.groups).to_owned(),
            },
            eval: Some(Box::new(deployment_eval(ctx, job, deployment.id))),
            revert: None,
        },
    };
    ctx.propose_or_log("multiregion deployment", change).await;
}

async fn progress_in(ctx: &Ctx, region: &JobRegion, job: &Job, rollout: Uuid) -> Progress {
    let send = |read| async move { ctx.federation()?.read(&region.name, Query::now(read)).await };
    let error = match read::rollout(job.key(), rollout).send_with(send).await {
        Ok(reply) => return reply.value,
        Err(error) => error.to_string(),
    };
    let region = &region.name;
    tracing::debug!(target: "server", region, error, "could not ask for a deployment");
    Progress::Unknown
}

/// The progress of a rollout in this region.
pub(crate) fn progress(view: &Snapshot, key: &JobKey, rollout: Uuid) -> Progress {
    let row = view.job_row(key);
    let versions = row.as_ref().map_or(&[][..], |row| &row.versions);
    let is_wanted = |job: &Arc<Job>| job.rollout == Some(rollout) && !job.stop;
    let Some(age) = versions.iter().position(is_wanted) else {
        return Progress::Unknown;
    };
    let job = &versions[age];
    let of_job = view.deployments_of_job(key).into_iter();
    let of_version = |d: &Arc<Deployment>| {
        d.job_version == job.version && d.job_create_index == job.create_index
    };
    let first = of_job.filter(of_version).min_by_key(|d| d.create_index);
    let mut evals = view.evals_of_job(key).into_iter();
    match first.map(|deployment| deployment.status) {
        Some(DeploymentStatus::Blocked | DeploymentStatus::Successful) => Progress::Done,
        Some(DeploymentStatus::Failed | DeploymentStatus::Cancelled) => Progress::Failed,
        Some(DeploymentStatus::Pending | DeploymentStatus::Running | DeploymentStatus::Paused) => {
            Progress::Active
        }
        // Its deployment was garbage collected.
        None if job.stable => Progress::Done,
        None if age > 0 => Progress::Failed,
        None if evals.any(|eval| eval.status == EvalStatus::Pending) => Progress::Active,
        // There is nothing to deploy here.
        None => Progress::Done,
    }
}
