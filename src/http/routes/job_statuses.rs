//! `/v1/jobs/statuses`: jobs with their allocations and their latest deployment, for dashboards.

use std::collections::BTreeMap;

use axum::http::Method;
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};

use super::as_value;
use crate::context::Ctx;
use crate::error::HttpError;
use crate::page::{Key, Listing};
use crate::respond::Meta;
use tumen_dto::job::job as job_json;
use tumen_model::{Allocation, Capability, Deployment, Job, JobKey, Purpose};
use tumen_rpc::read;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Request {
    /// Empty: all.
    jobs: Vec<Named>,
    include_children: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Named {
    #[serde(rename = "ID")]
    id: String,
    namespace: String,
}

/// The job that was changed last comes first.
pub(super) async fn statuses(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.allow(&[Method::GET, Method::POST])?;
    let request: Request = ctx.decode_or_default()?;
    let with_children = ctx
        .params
        .flag("include_children", request.include_children)?;
    let listing = Listing::of(&ctx.params)?;
    let key = |named: &Named| match named.namespace.as_str() {
        "" => JobKey::new(ctx.namespace(), &*named.id),
        namespace => JobKey::new(namespace, &*named.id),
    };
    let named: Vec<_> = request.jobs.iter().map(key).collect();
    let namespace = ctx.namespaces().filter(|_| named.is_empty());
    let jobs = read::jobs(namespace.clone());
    let allocs = read::allocs(namespace.clone());
    let deployments = read::deployments(namespace);
    let purpose = || Some(Purpose::Use(Capability::ReadJob));
    if ctx.params.get("index").is_some() {
        tokio::select! {
            biased;
            changed = Box::pin(ctx.read_to(purpose(), jobs.clone())) => drop(changed?),
            changed = Box::pin(ctx.read_to(purpose(), allocs.clone())) => drop(changed?),
            changed = Box::pin(ctx.read_to(purpose(), deployments.clone())) => drop(changed?),
        }
    }
    let (jobs, allocs, deployments) = tokio::try_join!(
        ctx.read_now_to(purpose(), jobs),
        ctx.read_now_to(purpose(), allocs),
        ctx.read_now_to(purpose(), deployments),
    )?;
    let meta = Meta {
        index: jobs.index.max(allocs.index).max(deployments.index),
        ..Meta::from(&jobs)
    };
    let (jobs, allocs, deployments) = (jobs.value, allocs.value, deployments.value);
    let jobs = || jobs.iter().map(|(job, _)| job);
    let allocs = by_job(allocs.iter().map(|alloc| (alloc.job_key(), &**alloc)));
    let deployments = by_job(deployments.iter().map(|one| (one.job_key(), &**one)));
    let children = by_job(jobs().filter_map(|job| {
        Some((
            JobKey::new(job.spec.namespace.clone(), job.spec.parent.clone()?),
            job.status.as_str(),
        ))
    }));
    let page = listing.page(
        jobs().filter(|job| {
            (with_children || job.spec.parent.is_none())
                && (named.is_empty() || named.contains(&job.key()))
        }),
        |job| {
            Key::Created(
                u64::MAX - job.modify_index,
                uuid::Uuid::from_u128(job.create_index.into()),
            )
        },
        &[],
        |job| as_value(&job_json(job)),
    )?;
    let shown = page.items.iter().map(|job| {
        let key = job.key();
        let own = allocs
            .get(&key)
            .into_iter()
            .flatten()
            .filter(|alloc| alloc.belongs_to(job));
        let own: Vec<_> = own.map(|alloc| alloc_status(alloc)).collect();
        let latest = deployments
            .get(&key)
            .into_iter()
            .flatten()
            .filter(|one| one.job_create_index == job.create_index)
            .max_by_key(|one| one.create_index);
        job_status(
            job,
            own,
            latest.copied(),
            children.get(&key).map_or(&[], Vec::as_slice),
        )
    });
    ctx.json(&shown.collect::<Vec<_>>(), meta.next(page.next_token))
}

fn by_job<T>(items: impl Iterator<Item = (JobKey, T)>) -> BTreeMap<JobKey, Vec<T>> {
    let mut groups: BTreeMap<_, Vec<T>> = BTreeMap::new();
    for (key, item) in items {
        groups.entry(key).or_default().push(item);
    }
    groups
}

fn job_status(
    job: &Job,
    allocs: Vec<Value>,
    latest: Option<&Deployment>,
    children: &[&str],
) -> Value {
    let spec = &job.spec;
    json!({
        "Allocs": Some(allocs).filter(|allocs| !allocs.is_empty()),
        "ChildStatuses": spec.is_parent().then_some(children),
        "Datacenters": spec.datacenters,
        "GroupCountSum": spec.groups.iter().map(|group| u64::from(group.count)).sum::<u64>(),
        "ID": spec.id.as_str(),
        "IsPack": spec.meta.contains_key("pack.name"),
        "LatestDeployment": latest.map(deployment_status),
        "ModifyIndex": job.modify_index,
        "Name": spec.name,
        "Namespace": spec.namespace.as_str(),
        "NodePool": spec.node_pool,
        "ParentID": spec.parent.as_ref().map_or("", |parent| parent.as_str()),
        "Priority": spec.priority,
        "Status": job.status.as_str(),
        "Stop": job.stop,
        "SubmitTime": job.submit_time.0,
        "Type": spec.kind.as_str(),
        "Version": job.version,
    })
}

fn alloc_status(alloc: &Allocation) -> Value {
    let health = alloc.deployment_health.unwrap_or_default();
    json!({
        "ClientStatus": alloc.client_status.as_str(),
        "DeploymentStatus": { "Canary": health.canary, "Healthy": health.healthy },
        "FollowupEvalID": alloc.follow_up.map(|id| id.to_string()).unwrap_or_default(),
        "Group": alloc.group,
        "HasPausedTask": false,
        "ID": alloc.id.to_string(),
        "JobVersion": alloc.job.version,
        "NodeID": alloc.node_id.to_string(),
    })
}

fn deployment_status(deployment: &Deployment) -> Value {
    let mut groups = deployment.groups.values();
    json!({
        "AllAutoPromote": groups.all(|group| group.auto_promote || group.desired_canaries == 0),
        "ID": deployment.id.to_string(),
        "IsActive": deployment.status.is_active(),
        "JobVersion": deployment.job_version,
        "RequiresPromotion": deployment.needs_promotion(),
        "Status": deployment.status.as_str(),
        "StatusDescription": deployment.status_description,
    })
}
