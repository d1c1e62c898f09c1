//! Routes that read jobs: the list, and a job with its versions, allocations and deployments.

use std::sync::Arc;

use axum::http::Method;
use axum::response::Response;

use crate::context::Ctx;
use crate::error::HttpError;
use crate::fields::fields_of;
use crate::page::{Key, Listing};
use crate::respond::Meta;
use tumen_dto::convert;
use tumen_dto::eval::Evaluation;
use tumen_dto::job::job as job_json;
use tumen_model::scheduling::why::Subject;
use tumen_model::{Job, JobKey};
use tumen_rpc::read;

use super::{
    as_value, exec, id_of, job_write, jobspec, launch, list, scaling, service, versions, why,
    write_json,
};

/// The suffixes that may follow a job's id, which may itself contain slashes. If a suffix ends with
/// another one, the longer one is first.
const SUFFIXES: [&str; 20] = [
    "dispatch/payload",
    "periodic/force",
    "allocations",
    "evaluations",
    "deployments",
    "deployment",
    "submission",
    "versions",
    "evaluate",
    "dispatch",
    "services",
    "summary",
    "actions",
    "action",
    "revert",
    "stable",
    "scale",
    "plan",
    "tag",
    "why",
];

/// `/v1/jobs` and below. Futures that contain a job are boxed here and below, because they would
/// enlarge the future of every blocking query.
pub(super) async fn jobs(ctx: &Ctx, tail: Option<&str>) -> Result<Response, HttpError> {
    match tail {
        None if ctx.is_put() => Box::pin(job_write::register(ctx, None)).await,
        None => {
            ctx.require_get()?;
            filtered(ctx, |_| true).await
        }
        Some("parse") => Box::pin(jobspec::parse(ctx)).await,
        Some("statuses") => Box::pin(super::job_statuses::statuses(ctx)).await,
        Some(_) => Err(HttpError::no_such_path()),
    }
}

/// `/v1/job/<id>` and below.
pub(super) async fn job(ctx: &Ctx, tail: &str) -> Result<Response, HttpError> {
    let (id, suffix) = split(tail);
    let namespace = match suffix {
        // The body is the task's, or has a job, which may name the namespace.
        None | Some("dispatch/payload" | "plan") => ctx.namespace(),
        Some(_) => ctx.namespace_with_body(),
    };
    let key = JobKey::new(namespace, id_of(id));
    match suffix {
        None => one(ctx, key).await,
        Some("plan") => Box::pin(job_write::plan(ctx, key)).await,
        Some("evaluate") => Box::pin(job_write::evaluate(ctx, key)).await,
        Some("revert") => Box::pin(job_write::revert(ctx, key)).await,
        Some("stable") => Box::pin(job_write::stable(ctx, key)).await,
        Some("scale") if ctx.is_put() => Box::pin(scaling::scale(ctx, key)).await,
        Some("periodic/force") => Box::pin(launch::periodic(ctx, key)).await,
        Some("dispatch") => Box::pin(launch::dispatch(ctx, key)).await,
        Some("dispatch/payload") => Box::pin(launch::dispatch_payload(ctx, key)).await,
        Some("why") => why::explain(ctx, Subject::Job(key), "job not found").await,
        Some("action") => exec::action(ctx, key).await,
        Some("tag") => versions::tag(ctx, key).await,
        Some(suffix) => {
            ctx.require_get()?;
            subresource(ctx, key, suffix).await
        }
    }
}

/// Splits the path into the job's id and its suffix.
fn split(tail: &str) -> (&str, Option<&'static str>) {
    for suffix in SUFFIXES {
        if let Some(id) = tail.strip_suffix(suffix).and_then(|t| t.strip_suffix('/'))
            && !id.is_empty()
        {
            return (id, Some(suffix));
        }
    }
    (tail, None)
}

async fn one(ctx: &Ctx, key: JobKey) -> Result<Response, HttpError> {
    if ctx.is_put() {
        return Box::pin(job_write::register(ctx, Some(key))).await;
    }
    if ctx.method == Method::DELETE {
        return Box::pin(job_write::deregister(ctx, key)).await;
    }
    ctx.require_get()?;
    let reply = ctx.read(read::job(key)).await?;
    let meta = Meta::from(&reply);
    match reply.value {
        Some(job) => ctx.row(&job, meta, &|job, out| write_json(&job_json(job), out)),
        None => Err(HttpError::missing("job not found", meta)),
    }
}

/// Lists the jobs for which `wanted` is true.
pub(super) async fn filtered(
    ctx: &Ctx,
    wanted: impl Fn(&Job) -> bool,
) -> Result<Response, HttpError> {
    let listing = Listing::of(&ctx.params)?;
    let with_meta = ctx.params.flag("meta", false)?;
    let reply = ctx.read(read::jobs(ctx.namespaces())).await?;
    let meta = Meta::from(&reply);
    let prefix = ctx.params.text("prefix");
    let jobs = reply.value;
    let page = listing.page_of_sorted(
        &jobs,
        |(job, _)| wanted(job) && job.spec.id.as_str().starts_with(prefix),
        |(job, _)| Key::Name(job.spec.namespace.as_str(), job.spec.id.as_str()),
        &[],
        |(job, _)| as_value(&job_json(job)),
    )?;
    let meta = meta.next(page.next_token);
    ctx.rows(&page.items, meta, &|(job, summary), out| {
        write_json(&convert::job_stub(job, summary, with_meta), out)
    })
}

/// Reads one of a job's subresources.
async fn subresource(ctx: &Ctx, key: JobKey, suffix: &str) -> Result<Response, HttpError> {
    match suffix {
        "allocations" => {
            let all = ctx.params.flag("all", false)?;
            let reply = ctx.read(read::job_allocs(key.clone())).await?;
            let meta = Meta::from(&reply);
            let mut allocs = reply.value;
            if !all && let Some(job) = current(ctx, key).await? {
                allocs.retain(|alloc| alloc.belongs_to(&job));
            }
            super::alloc::stubs(ctx, &allocs, meta)
        }
        "evaluations" => {
            let reply = ctx.read(read::job_evals(key)).await?;
            let meta = Meta::from(&reply);
            let evals = reply.value;
            let page = Listing::of(&ctx.params)?.keeping_order().page(
                &evals,
                |e| Key::Created(e.create_index, e.id.0),
                fields_of::<Evaluation>(),
                |e| as_value(&convert::eval(e)),
            )?;
            ctx.rows(&page.items, meta.next(page.next_token), &|e, out| {
                write_json(&convert::eval(e), out)
            })
        }
        "deployments" | "deployment" => deployments(ctx, key, suffix == "deployment").await,
        "summary" => {
            let reply = ctx.read(read::job_summary(key.clone())).await?;
            let meta = Meta::from(&reply);
            match reply.value {
                Some(summary) => ctx.json(&convert::job_summary(&key, &summary), meta),
                None => Err(HttpError::missing("job not found", meta)),
            }
        }
        "versions" => versions::list(ctx, key).await,
        "submission" => submission(ctx, key).await,
        "services" => services(ctx, key).await,
        "scale" => scaling::status(ctx, key).await,
        "actions" => actions(ctx, key).await,
        _ => Err(HttpError::no_such_path()),
    }
}

/// The job as it is now. An earlier one with the same name may have left allocations and
/// deployments.
pub(super) async fn current(ctx: &Ctx, key: JobKey) -> Result<Option<Arc<Job>>, HttpError> {
    let reply = ctx.read_now(read::job(key)).await?;
    Ok(reply.value)
}

async fn deployments(ctx: &Ctx, key: JobKey, latest: bool) -> Result<Response, HttpError> {
    let all = ctx.params.flag("all", false)?;
    let reply = ctx.read(read::job_deployments(key.clone())).await?;
    let meta = Meta::from(&reply);
    let mut deployments = reply.value;
    if !all && let Some(job) = current(ctx, key).await? {
        deployments.retain(|deployment| deployment.job_create_index == job.create_index);
    }
    if latest {
        let newest = deployments.iter().max_by_key(|d| d.create_index);
        return ctx.json(&newest.map(|d| convert::deployment(d)), meta);
    }
    list::page_as(
        ctx,
        deployments,
        meta,
        |d| Key::Created(d.create_index, d.id.0),
        |d| convert::deployment(d),
    )
}

async fn submission(ctx: &Ctx, key: JobKey) -> Result<Response, HttpError> {
    let version: u64 =
        ctx.params.text("version").parse().map_err(|_| {
            HttpError::bad_request("Unable to parse job submission version parameter")
        })?;
    let reply = ctx.read(read::job_submission(key.clone(), version)).await?;
    let meta = Meta::from(&reply);
    let Some(submission) = reply.value else {
        return Err(HttpError::missing("job source not found", meta));
    };
    let versions = ctx.read_now(read::job_versions(key)).await?.value;
    match versions.iter().find(|j| j.version == version) {
        Some(job) => ctx.json(&convert::submission(job, &submission), meta),
        None => Err(HttpError::missing("job source not found", meta)),
    }
}

async fn services(ctx: &Ctx, key: JobKey) -> Result<Response, HttpError> {
    let reply = ctx.read(read::job_services(key.clone())).await?;
    let meta = Meta::from(&reply);
    let services = reply.value;
    if services.is_empty() {
        let reply = ctx.read_now(read::job(key)).await?;
        if reply.value.is_none() {
            return Err(HttpError::missing("job not found", meta));
        }
    }
    service::instances(ctx, &services, meta)
}

/// The commands that a job's tasks offer.
async fn actions(ctx: &Ctx, key: JobKey) -> Result<Response, HttpError> {
    let reply = ctx.read(read::job(key.clone())).await?;
    let meta = Meta::from(&reply);
    match reply.value {
        Some(job) => {
            let actions = convert::actions(&job).into_iter().map(|action| {
                let (group, task) = (&action.task_group_name, &action.task_name);
                (format!("{group}.{task}.{}", action.name), action)
            });
            list::page_as(
                ctx,
                actions,
                meta,
                |(key, _)| Key::Text(key),
                |(_, action)| action.clone(),
            )
        }
        None => Err(HttpError::failed(format!("Unknown job \"{}\"", key.id))),
    }
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn suffixes_are_split_from_ids_with_slashes() {
        let check = |tail, expected: (&str, Option<&str>)| assert_eq!(split(tail), expected);
        check("web", ("web", None));
        check("web/plan", ("web", Some("plan")));
        check("a/b/plan", ("a/b", Some("plan")));
        check("a%2Fb/allocations", ("a%2Fb", Some("allocations")));
        check("a%2Fplan", ("a%2Fplan", None));
        check("deployment/deployment", ("deployment", Some("deployment")));
        check("plan", ("plan", None));
        check("x/dispatch/payload", ("x", Some("dispatch/payload")));
    }
}
