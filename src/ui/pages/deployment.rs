//! The pages of deployments.

use std::sync::Arc;

use maud::{Markup, html};
use serde_json::json;

use super::format::{ago, badge, facts, link, or_dash, span};
use super::job::job_link;
use super::{Action, Command, actions, filter, id_of, is_chosen, paged, passes};
use super::{Column, PageError, PageRequest, Source, Table, View, bar, number, text};
use tumen_model::{Deployment, DeploymentId, DeploymentStatus, Timestamp};
use tumen_rpc::read;

const STATUSES: [&str; 5] = ["running", "paused", "failed", "successful", "cancelled"];

/// `/ui/deployments`
pub(crate) async fn deployments(source: &Source, request: &PageRequest) -> Result<View, PageError> {
    let all = source.read(read::deployments(None)).await?.value;
    let head = html! {
        h1 { "Deployments " span.count { (all.len()) } }
        (filter("/ui/deployments", request, &STATUSES, all.iter().map(|d| &d.namespace)))
    };
    let is_match = |d: &Arc<Deployment>| {
        let id = d.id.to_string();
        let names = [d.job_id.as_str(), &id];
        is_chosen(request, &d.namespace) && passes(request, &names, d.status.as_str())
    };
    let mut wanted: Vec<_> = all.into_iter().filter(is_match).collect();
    sort(&mut wanted);
    let paged = paged(wanted, request);
    Ok(View::new("jobs", "Deployments").part("head", head).part(
        "deployments",
        html! { (table(source.now(), &paged.rows)) (paged.links) },
    ))
}

/// Sorts the newest first.
pub(super) fn sort(deployments: &mut [Arc<Deployment>]) {
    deployments.sort_by_key(|d| (std::cmp::Reverse(d.create_index), d.id));
}

/// A table of deployments.
pub(super) fn table(now: Timestamp, deployments: &[Arc<Deployment>]) -> Markup {
    const COLUMNS: [Column; 6] = [
        text("Id"),
        text("Job"),
        text("Status"),
        number("Version"),
        text("Description"),
        text("Created"),
    ];
    let mut table = Table::new(&COLUMNS, "No deployments.");
    for d in deployments {
        let cells = vec![
            link("deployments", d.id),
            job_link(&d.job_key()),
            badge(d.status.as_str()),
            html! { (d.job_version) },
            html! { (d.status_description) },
            ago(now, d.create_time),
        ];
        table.row(format!("deployment-{}", d.id), "", cells);
    }
    table.render()
}

/// `/ui/deployments/<id>`
pub(crate) async fn deployment(
    source: &Source,
    id: &str,
    request: &PageRequest,
) -> Result<View, PageError> {
    let id: DeploymentId = id_of(id, "deployment")?;
    let Some(deployment) = source.read(read::deployment(id)).await?.value else {
        return Err(PageError::NotFound(format!("There is no deployment {id}.")));
    };
    let allocs = source.read(read::deployment_allocs(id)).await?.value;
    let now = source.now();
    let head = html! {
        p.crumb { a href="/ui/jobs" { "Jobs" } " / " (job_link(&deployment.job_key())) }
        h1 { "Deployment " (id.short()) " " (badge(deployment.status.as_str())) }
    };
    let facts = facts(&[
        ("Id", html! { code { (id) } }),
        ("Job version", html! { (deployment.job_version) }),
        ("Description", or_dash(&deployment.status_description)),
        ("Created", ago(now, deployment.create_time)),
        ("Modified", ago(now, deployment.modify_time)),
    ]);
    let allocations = html! {
        h2 { "Allocations" }
        (super::alloc::pages(now, allocs, request))
    };
    Ok(View::new("jobs", format!("Deployment {}", id.short()))
        .part("head", head)
        .part(
            "actions",
            buttons(&deployment, &format!("/ui/deployments/{id}")),
        )
        .part("facts", facts)
        .part(
            "groups",
            html! { h2 { "Progress" } (progress(&deployment, now)) },
        )
        .part("allocations", allocations))
}

/// What the viewer can do with a deployment in progress, on the page at the address `back`.
pub(super) fn buttons(deployment: &Deployment, back: &str) -> Markup {
    if !deployment.status.is_active() {
        return html! {};
    }
    let (id, job, version) = (deployment.id, &deployment.job_id, deployment.job_version);
    let act = |title: &str, route: &str, body| {
        let command = Command::new(&format!("deployment {}", title.to_lowercase()));
        let command = command.namespace(&deployment.namespace).arg(id.short());
        Action::put(title, format!("/v1/deployment/{route}/{id}"), body, command)
    };
    let mut all = Vec::new();
    let waits = |g: &tumen_model::DeploymentGroup| g.desired_canaries > 0 && !g.promoted;
    if deployment.groups.values().any(waits) {
        let body = json!({"DeploymentID": id.to_string(), "All": true});
        all.push(act("Promote", "promote", body));
    }
    let pause = |pause: bool| json!({"DeploymentID": id.to_string(), "Pause": pause});
    all.push(match deployment.status {
        DeploymentStatus::Paused | DeploymentStatus::Pending => {
            act("Resume", "pause", pause(false))
        }
        DeploymentStatus::Blocked => act("Unblock", "unblock", json!({})),
        _ => act("Pause", "pause", pause(true)),
    });
    let reverts = if deployment.groups.values().any(|g| g.auto_revert) {
        " The job goes back to its last stable version, if it has one."
    } else {
        ""
    };
    let ends = format!("This ends the deployment of version {version} of {job}.{reverts}");
    all.push(act("Fail", "fail", json!({})).ends(ends));
    actions(back, &all)
}

/// A table with the progress of each group.
pub(super) fn progress(deployment: &Deployment, now: Timestamp) -> Markup {
    const COLUMNS: [Column; 7] = [
        text("Group"),
        text("Healthy"),
        number("Desired"),
        number("Placed"),
        number("Unhealthy"),
        text("Canaries"),
        text("Time left"),
    ];
    let active = deployment.status.is_active();
    let mut table = Table::new(&COLUMNS, "No groups.");
    for (name, g) in &deployment.groups {
        let open = g.desired_total.saturating_sub(g.healthy + g.unhealthy);
        let parts = [
            ("good", u64::from(g.healthy), "healthy"),
            ("bad", u64::from(g.unhealthy), "unhealthy"),
            ("rest", u64::from(open), "pending"),
        ];
        let left = html! {
            @if active && g.require_progress_by > now {
                (span(g.require_progress_by.since(now)))
            } @else { "–" }
        };
        let canaries = html! {
            @if g.desired_canaries > 0 {
                (g.placed_canaries.len()) " of " (g.desired_canaries)
                @if g.promoted { ", promoted" } @else if active { ", not promoted" }
            } @else { "–" }
        };
        let cells = vec![
            html! { (name) },
            html! { (g.healthy) " of " (g.desired_total) (bar::shares(&parts)) },
            html! { (g.desired_total) },
            html! { (g.placed) },
            html! { (g.unhealthy) },
            canaries,
            left,
        ];
        table.row(format!("progress-{name}"), "", cells);
    }
    table.render()
}
