//! Starts and ends the drain of a client, and shows its progress.

use std::collections::BTreeSet;
use std::sync::Arc;

use maud::{Markup, html};
use serde_json::{Value, json};

use super::format::{ago, counted, facts, utc};
use super::job::job_link;
use super::{Action, Command, Field, bar};
use tumen_model::cluster::node::DrainLimit;
use tumen_model::{Allocation, Node, Timestamp};

/// So many jobs are named.
const JOBS_MAX: usize = 5;

fn action(title: &str, node: &Node, mut body: Value, command: Command) -> Action {
    body["NodeID"] = node.id.to_string().into();
    let target = format!("/v1/node/{}/drain", node.id);
    Action::put(title, target, body, command.arg(node.id.short()))
}

pub(super) fn start(node: &Node, allocs: &[Arc<Allocation>]) -> Action {
    const DEADLINE: &str = "/DrainSpec/Deadline";
    let live: Vec<_> = allocs.iter().filter(|a| a.holds_resources()).collect();
    let jobs: BTreeSet<_> = live.iter().map(|a| a.job_id.as_str()).collect();
    let mut names: Vec<_> = jobs.iter().take(JOBS_MAX).copied().collect();
    names.extend((jobs.len() > JOBS_MAX).then_some("…"));
    let ends = match live.len() {
        0 => format!(
            "{} takes no new allocations from now on. It runs none.",
            node.name
        ),
        n => format!(
            "This ends {} on {} ({}), and replaces them on other clients that have room. \
             What still runs at the deadline is stopped.",
            counted(n as u64, "allocation"),
            node.name,
            names.join(", ")
        ),
    };
    let command = Command::new("node drain -enable").field(" -deadline=", DEADLINE, "DURATION");
    action("Drain", node, json!({}), command)
        .field(Field::text(DEADLINE, "Deadline, such as 10m").value("1h"))
        .ends(ends)
}

pub(super) fn end(node: &Node) -> Action {
    let body = json!({"DrainSpec": null, "MarkEligible": true});
    action(
        "End the drain",
        node,
        body,
        Command::new("node drain -disable"),
    )
}

/// The progress of the client's drain; `None` without one.
pub(super) fn progress(node: &Node, allocs: &[Arc<Allocation>], now: Timestamp) -> Option<Markup> {
    let drain = node.drain?;
    let stays = |a: &Allocation| drain.spec.ignore_system_jobs && a.job.spec.kind.is_system();
    let drained = allocs.iter().filter(|a| !stays(a));
    let (ended, left): (Vec<_>, Vec<_>) = drained.partition(|a| a.is_client_terminal());
    let ended = ended
        .iter()
        .filter(|a| a.modify_time >= drain.started_at)
        .count() as u64;
    let moving = left
        .iter()
        .filter(|a| a.is_draining() || a.is_server_terminal())
        .count() as u64;
    let shares = [
        ("good", ended, "ended"),
        ("wait", moving, "moving"),
        ("rest", left.len() as u64 - moving, "waiting"),
    ];
    let jobs: BTreeSet<_> = left.iter().map(|a| a.job_key()).collect();
    let deadline = match drain.spec.limit {
        DrainLimit::Never => "none".to_string(),
        DrainLimit::AtOnce => "at once".to_string(),
        DrainLimit::After(_) => utc(drain.deadline, "%F %T UTC"),
    };
    let all = counted(ended + left.len() as u64, "allocation");
    Some(html! {
        h2 { "Drain" }
        (facts(&[
            ("Progress", html! { (ended) " of " (all) " ended" (bar::shares(&shares)) }),
            ("Still here", html! {
                @for (n, job) in jobs.iter().take(JOBS_MAX).enumerate() { @if n > 0 { ", " } (job_link(job)) }
                @if jobs.len() > JOBS_MAX { ", …" } @else if jobs.is_empty() { "nothing" }
            }),
            ("Started", ago(now, drain.started_at)),
            ("Deadline", html! { (deadline) }),
        ]))
    })
}
