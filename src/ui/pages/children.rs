//! The parts of a job's page that describe the jobs it launches.

use std::sync::Arc;

use maud::{Markup, html};

use super::format::{ago, badge};
use super::job::job_link;
use super::{Column, Table, text};
use tumen_model::{Job, JobKey, Parameterized, Periodic, Timestamp};
use tumen_rpc::api::{JobSummary, ListedJob};

/// The number of children on a job's page.
const CHILDREN_SHOWN: usize = 20;

/// When a periodic job is launched.
pub(super) fn schedule(periodic: &Periodic) -> Markup {
    let own = Some(&periodic.cron).filter(|cron| !cron.is_empty());
    let crons: Vec<&str> = own
        .into_iter()
        .chain(&periodic.crons)
        .map(String::as_str)
        .collect();
    html! { code { (crons.join(", ")) } " " (periodic.time_zone) }
}

/// What a dispatch must and may contain.
pub(super) fn parameters(parameters: &Parameterized) -> Markup {
    html! {
        "payload " (parameters.payload.as_str())
        @for key in &parameters.meta_required { ", " code { (key) } }
        @for key in &parameters.meta_optional { ", " code { (key) } " (optional)" }
    }
}

/// The time of the next launch.
pub(super) fn next_launch(job: &Job, now: Timestamp) -> Markup {
    let next = job.active_schedule().and_then(|p| p.next_launch(now));
    let next = next.and_then(|at| jiff::Timestamp::from_nanosecond(i128::from(at.0)).ok());
    match next {
        Some(at) => html! { (at.strftime("%Y-%m-%d %H:%M:%S UTC")) },
        None if job.stop => html! { "none: the job is stopped" },
        None => html! { "none" },
    }
}

/// The number of a job's children by status.
pub(super) fn counts(summary: &JobSummary) -> Markup {
    let counts = summary.children;
    html! { (counts.running + counts.pending) " running, " (counts.dead) " ended" }
}

/// The newest jobs that a job has launched.
pub(super) fn list(parent: &JobKey, jobs: &[ListedJob], now: Timestamp) -> Markup {
    const COLUMNS: [Column; 3] = [text("Job"), text("Status"), text("Launched")];
    let is_child = |job: &&Arc<Job>| {
        job.spec.parent.as_ref() == Some(&parent.id) && job.spec.namespace == parent.namespace
    };
    let mut children: Vec<&Arc<Job>> = jobs.iter().map(|(job, _)| job).filter(is_child).collect();
    children.sort_by_key(|job| std::cmp::Reverse(job.create_index));
    let mut table = Table::new(&COLUMNS, "None yet.");
    for job in children.iter().take(CHILDREN_SHOWN) {
        let cells = vec![
            job_link(&job.key()),
            badge(job.status.as_str()),
            ago(now, job.submit_time),
        ];
        table.row(format!("job-{}", job.spec.id), "", cells);
    }
    let older = children.len().saturating_sub(CHILDREN_SHOWN);
    html! {
        h2 { "Launched jobs " span.count { (children.len()) } }
        (table.render())
        @if older > 0 { p.empty { (older) " older jobs are not shown." } }
    }
}
