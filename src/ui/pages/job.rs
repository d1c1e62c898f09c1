//! The pages of jobs.

use std::sync::Arc;

use maud::{Markup, html};

use super::deployment::{self, progress};
use super::format::{ago, badge, encoded, facts, link};
use super::{Column, PageError, PageRequest, Source, Table, View, bar, children, number, text};
use super::{filter, is_chosen, job_actions, paged, passes, why::why};
use tumen_dto::page::{RUN, decoded};
use tumen_model::scheduling::why::Subject;
use tumen_model::{Deployment, Job, JobKey, Namespace, Timestamp};
use tumen_rpc::api::{GroupSummary, JobSummary, ListedJob};
use tumen_rpc::read;

/// The additional status of a job with fewer running allocations than desired.
const DEGRADED: &str = "degraded";

const STATUSES: [&str; 4] = ["running", "pending", "dead", DEGRADED];

/// The number of evaluations on a job's page.
const EVALS_SHOWN: usize = 20;

/// The address of a job's page.
pub(crate) fn address(key: &JobKey) -> String {
    page("jobs", key)
}

/// The address of the page `/ui/<noun>/` about a job.
pub(super) fn page(noun: &str, key: &JobKey) -> String {
    let namespace = encoded(key.namespace.as_str());
    format!("/ui/{noun}/{}@{namespace}", encoded(key.id.as_str()))
}

/// A link to the page of a job, with its id, and its namespace unless that is the default one.
pub(super) fn job_link(key: &JobKey) -> Markup {
    html! {
        a href=(address(key)) { (key.id) }
        @if key.namespace != Namespace::default() { " " span.soft { (key.namespace) } }
    }
}

/// `/ui/jobs`
pub(crate) async fn jobs(source: &Source, request: &PageRequest) -> Result<View, PageError> {
    let all = source.read(read::jobs(None)).await?.value;
    let head = html! {
        h1 { "Jobs " span.count { (all.len()) } " " a.button href=(RUN) { "Run a job" } }
        (filter("/ui/jobs", request, &STATUSES, all.iter().map(|(job, _)| &job.spec.namespace)))
    };
    let filters = ["q", "status", "namespace"]
        .iter()
        .any(|name| !request.text(name).is_empty());
    let is_match = |(job, summary): &&ListedJob| {
        let names = [job.spec.id.as_str(), &job.spec.name];
        let status = match request.text("status") {
            // Links from earlier versions have `lacking`.
            chosen @ (DEGRADED | "lacking") if is_degraded(job, summary) => chosen,
            _ => job.status.as_str(),
        };
        is_chosen(request, &job.spec.namespace) && passes(request, &names, status)
    };
    let paged = paged(all.iter().filter(is_match).collect(), request);
    let list = html! { (list(&paged.rows, source.now(), filters)) (paged.links) };
    Ok(View::new("jobs", "Jobs")
        .part("head", head)
        .part("jobs", list))
}

fn list(jobs: &[&ListedJob], now: Timestamp, filters: bool) -> Markup {
    const COLUMNS: [Column; 6] = [
        text("Job"),
        text("Status"),
        text("Instances"),
        text("Type"),
        number("Priority"),
        text("Submitted"),
    ];
    let nothing = if filters {
        html! { "No jobs match." }
    } else {
        html! {
            "No jobs yet. " a href=(RUN) { "Run one" } ", or try in a terminal: "
            code { "tumen job init -short && tumen job run example.nomad.hcl" }
        }
    };
    let mut table = Table::new(&COLUMNS, nothing);
    for (job, summary) in jobs {
        let (running, wanted) = counts(job, summary);
        let groups: Vec<GroupSummary> = summary.groups.values().copied().collect();
        let row = match job.spec.namespace.as_str() {
            "default" => format!("job-{}", job.spec.id),
            other => format!("job-{}@{other}", job.spec.id),
        };
        let cells = vec![
            job_link(&job.key()),
            status(job, summary),
            html! {
                @if job.spec.is_parent() { (children::counts(summary)) }
                @else { (running) " of " (wanted) " " (bar::instances(&groups)) }
            },
            html! { (job.spec.kind.as_str()) },
            html! { (job.spec.priority) },
            ago(now, job.submit_time),
        ];
        table.row(row, "", cells);
    }
    table.render()
}

/// The status, and whether the job is degraded or stopped. The status is `running` even while the
/// scheduler cannot place any allocation.
fn status(job: &Job, summary: &JobSummary) -> Markup {
    html! {
        (badge(job.status.as_str()))
        @if is_degraded(job, summary) { " " (badge(DEGRADED)) }
        @if job.stop { " " (badge("stopped")) }
    }
}

/// Whether allocations are missing, and not just because they are starting.
fn is_degraded(job: &Job, summary: &JobSummary) -> bool {
    let (running, wanted) = counts(job, summary);
    let trouble = |g: &GroupSummary| g.queued + g.failed + g.lost > 0;
    running < wanted && summary.groups.values().any(trouble)
}

/// The number of running and of desired allocations. A system job wants one on each node that fits.
fn counts(job: &Job, summary: &JobSummary) -> (u32, u32) {
    let on_nodes = |g: &GroupSummary| g.queued + g.starting + g.running + g.unknown;
    let wanted = if job.stop {
        0
    } else if job.spec.kind.is_system() {
        summary.groups.values().map(on_nodes).sum()
    } else {
        job.spec.groups.iter().map(|g| g.count).sum()
    };
    (summary.groups.values().map(|g| g.running).sum(), wanted)
}

/// Reads the job at `<id>@<namespace>` or `<id>`, which the name of a tab in Nomad's UI may follow.
/// The address is percent-encoded.
pub(super) async fn find(source: &Source, address: &str) -> Result<Arc<Job>, PageError> {
    let parts = ["/deployments", "/allocations", "/evaluations", "/versions"];
    let without_part = parts.iter().find_map(|part| address.strip_suffix(part));
    let (mut id, mut namespace) = Default::default();
    for address in [Some(address), without_part].into_iter().flatten() {
        let (encoded_id, encoded_namespace) =
            address.rsplit_once('@').unwrap_or((address, "default"));
        (id, namespace) = (decoded(encoded_id), decoded(encoded_namespace));
        let key = JobKey::new(&*namespace, &*id);
        if let Some(job) = source.read(read::job(key)).await?.value {
            return Ok(job);
        }
    }
    Err(PageError::NotFound(format!(
        "No job `{id}` is registered in the namespace `{namespace}`."
    )))
}

/// `/ui/jobs/<id>@<namespace>`
pub(crate) async fn job(
    source: &Source,
    address: &str,
    request: &PageRequest,
) -> Result<View, PageError> {
    let job = find(source, address).await?;
    let key = job.key();
    let summary = source.read(read::job_summary(key.clone())).await?;
    let summary = summary.value.unwrap_or_default();
    if job.spec.is_parent() {
        return parent(source, &job, &summary).await;
    }
    let mut deployments = source.read(read::job_deployments(key.clone())).await?.value;
    // An earlier job with the same name may have left some.
    deployments.retain(|d| d.job_create_index == job.create_index);
    deployment::sort(&mut deployments);
    let mut allocs = source.read(read::job_allocs(key.clone())).await?.value;
    allocs.retain(|alloc| alloc.belongs_to(&job));
    let mut evals = source.read(read::job_evals(key.clone())).await?.value;
    let (why, charts) = tokio::join!(
        why(source, Subject::Job(key)),
        super::charts::of_allocs(source, &allocs)
    );
    evals.sort_by_key(|e| std::cmp::Reverse(e.create_index));
    let older = evals.len().saturating_sub(EVALS_SHOWN);
    evals.truncate(EVALS_SHOWN);
    let now = source.now();
    let evaluations = html! {
        h2 { "Evaluations" }
        (super::eval::table(now, evals))
        @if older > 0 { p.empty { (older) " older evaluations are not shown." } }
    };
    let task_actions = job_actions::of_tasks(&job, &allocs);
    let allocations = html! {
        h2 { "Allocations " span.count { (allocs.len()) } }
        (super::alloc::pages(now, allocs, request))
    };
    Ok(View::new("jobs", job.spec.id.to_string())
        .part("head", head(&job, &summary))
        .part("actions", job_actions::buttons(&job, &summary))
        .part_if("why", why?)
        .part("facts", job_facts(&job, now))
        .part("groups", groups(&job, &summary))
        .part_if("deployment", latest(&deployments, now))
        .part("allocations", allocations)
        .part_if("task-actions", task_actions)
        .part_if("charts", charts)
        .part("evaluations", evaluations)
        .part_if("deployments", past(&deployments, now)))
}

/// The page of a job that launches others.
async fn parent(source: &Source, job: &Job, summary: &JobSummary) -> Result<View, PageError> {
    let key = job.key();
    let namespace = Some(key.namespace.clone());
    let jobs = source.read(read::jobs(namespace)).await?.value;
    let now = source.now();
    Ok(View::new("jobs", job.spec.id.to_string())
        .part("head", head(job, summary))
        .part("actions", job_actions::buttons(job, summary))
        .part_if("why", why(source, Subject::Job(key.clone())).await?)
        .part("facts", job_facts(job, now))
        .part("children", children::list(&key, &jobs, now)))
}

fn head(job: &Job, summary: &JobSummary) -> Markup {
    html! {
        (heading(job, status(job, summary), "Overview"))
        @if let Some(ui) = &job.spec.ui {
            p { (ui.description) }
            p { @for (label, url) in &ui.links {
                @if url.starts_with("https://") || url.starts_with("http://") {
                    a href=(url) rel="noreferrer noopener" { (label) } " "
                }
            } }
        }
    }
}

/// The name of a job with `badges`, and the links between its pages.
pub(super) fn heading(job: &Job, badges: Markup, current: &str) -> Markup {
    let key = job.key();
    let (id, namespace) = (encoded(key.id.as_str()), encoded(key.namespace.as_str()));
    let all = [
        ("Overview", address(&key)),
        ("Logs", page("logs", &key)),
        ("Versions", page("versions", &key)),
        ("Edit", format!("{RUN}?job={id}&namespace={namespace}")),
    ];
    html! {
        p.crumb { a href="/ui/jobs" { "Jobs" } }
        h1 { (job.spec.name) " " (badges) }
        div.tabs role="navigation" aria-label="Job" {
            @for (title, to) in all { a href=(to) aria-current=[(title == current).then_some("page")] { (title) } }
        }
    }
}

fn job_facts(job: &Job, now: Timestamp) -> Markup {
    let mut all = vec![
        ("Id", html! { (job.spec.id) }),
        ("Namespace", html! { (job.spec.namespace) }),
        ("Type", html! { (job.spec.kind.as_str()) }),
        ("Priority", html! { (job.spec.priority) }),
        (
            "Version",
            html! { (job.version) @if job.stable { ", stable" } },
        ),
        ("Datacenters", html! { (job.spec.datacenters.join(", ")) }),
        ("Node pool", html! { (job.spec.node_pool) }),
        ("Submitted", ago(now, job.submit_time)),
    ];
    if let Some(parent) = &job.spec.parent {
        let parent = JobKey::new(job.spec.namespace.clone(), parent.clone());
        all.push(("Launched by", job_link(&parent)));
    }
    if let Some(parameters) = job.spec.parameterized.as_ref() {
        all.push(("Parameters", children::parameters(parameters)));
    }
    if let Some(periodic) = &job.spec.periodic {
        all.push(("Schedule", children::schedule(periodic)));
        all.push(("Next launch", children::next_launch(job, now)));
    }
    facts(&all)
}

fn groups(job: &Job, summary: &JobSummary) -> Markup {
    const COLUMNS: [Column; 9] = [
        text("Group"),
        text("Instances"),
        number("Count"),
        number("Queued"),
        number("Starting"),
        number("Running"),
        number("Failed"),
        number("Lost"),
        number("Complete"),
    ];
    let mut table = Table::new(&COLUMNS, "No groups.");
    for group in &job.spec.groups {
        let s = summary.groups.get(&group.name).copied().unwrap_or_default();
        let shown = |n: u32| html! { @if n > 0 { (n) } @else { span.soft { "0" } } };
        let cells = vec![
            html! { (group.name) },
            bar::instances(&[s]),
            html! { @if job.spec.kind.is_system() { "every node" } @else { (group.count) } },
            shown(s.queued),
            shown(s.starting),
            shown(s.running + s.unknown),
            shown(s.failed),
            shown(s.lost),
            shown(s.complete),
        ];
        table.row(format!("group-{}", group.name), "", cells);
    }
    html! { h2 { "Groups" } (table.render()) }
}

/// The newest deployment and its progress.
fn latest(deployments: &[Arc<Deployment>], now: Timestamp) -> Option<Markup> {
    let d = deployments.first()?;
    Some(html! {
        h2 { "Latest deployment" }
        p {
            (link("deployments", d.id)) " " (badge(d.status.as_str())) " "
            (d.status_description) " " span.soft { "version " (d.job_version) ", " (ago(now, d.create_time)) }
        }
        (deployment::buttons(d, &address(&d.job_key())))
        (progress(d, now))
    })
}

fn past(deployments: &[Arc<Deployment>], now: Timestamp) -> Option<Markup> {
    let past = deployments.get(1..).filter(|past| !past.is_empty())?;
    Some(html! {
        h2 { "Earlier deployments" }
        (deployment::table(now, past))
    })
}
