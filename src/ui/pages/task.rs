//! The tasks on the page of an allocation: state, resource usage, events, checks.

use std::sync::Arc;

use futures_util::future::join_all;
use maud::{Markup, html};

use super::format::{ago, badge, bytes, mib};
use super::{Column, Source, Table, bar, number, text};
use tumen_model::{Allocation, Node, TaskState, Timestamp};
use tumen_rpc::node::{AllocStats, CheckResult, CheckStatus};
use tumen_rpc::{NodeRequest, NodeResponse};

/// The resource usage of an allocation's tasks; `None` if none runs.
pub(super) async fn usage(
    source: &Source,
    alloc: &Allocation,
    node: Option<&Node>,
) -> Option<Result<AllocStats, String>> {
    let node = node.filter(|_| !alloc.is_client_terminal() && !alloc.task_states.is_empty())?;
    Some(
        match source
            .request(node, NodeRequest::Stats { alloc: alloc.id })
            .await
        {
            Ok(NodeResponse::Stats(stats)) => Ok(stats),
            Ok(_) => Err("unexpected response from the client".to_string()),
            Err(reason) => Err(reason),
        },
    )
}

/// A table of tasks with their allocated and used resources.
pub(super) fn table(
    alloc: &Allocation,
    usage: Option<Result<AllocStats, String>>,
    now: Timestamp,
) -> Markup {
    const COLUMNS: [Column; 7] = [
        text("Task"),
        text("State"),
        text("Driver"),
        text("CPU"),
        text("Memory"),
        number("Restarts"),
        text("Since"),
    ];
    let (stats, error) = match usage {
        Some(Ok(stats)) => (Some(stats), None),
        Some(Err(reason)) => (None, Some(reason)),
        None => (None, None),
    };
    let none = TaskState::default();
    let mut table = Table::new(&COLUMNS, "No tasks.");
    let tasks = alloc.task_group().map(|g| &g.tasks);
    for task in tasks.into_iter().flatten() {
        let state = alloc.task_states.get(&task.name).unwrap_or(&none);
        let has = alloc.resources.tasks.get(&task.name);
        let (cpu, memory) = has.map_or((0, 0), |h| (h.cpu_mhz, h.memory_mb));
        let used = stats.as_ref().and_then(|s| s.tasks.get(&task.name));
        let since = if state.finished_at.is_set() {
            state.finished_at
        } else {
            state.started_at
        };
        let cells = vec![
            html! { (task.name) },
            html! { (badge(phase(state))) },
            html! { (task.driver) },
            cpu_cell(used.and_then(|u| u.cpu_ticks), cpu),
            memory_cell(used.and_then(|u| u.memory_usage.or(u.memory_rss)), memory),
            html! { (state.restarts) },
            ago(now, since),
        ];
        table.row(format!("task-{}", task.name), "", cells);
    }
    html! {
        h2 { "Tasks" }
        (table.render())
        @if let Some(reason) = error { p.empty { "Resource usage is unavailable: " (reason) "." } }
    }
}

/// A task's state, or `failed`.
fn phase(state: &TaskState) -> &'static str {
    if state.failed {
        "failed"
    } else {
        state.phase.as_str()
    }
}

fn cpu_cell(used: Option<f64>, has: u32) -> Markup {
    match used {
        None => html! { (has) " MHz" },
        Some(used) => {
            let words = format!("{used:.0} of {has} MHz");
            html! { (words) (bar::level(used, f64::from(has), &words)) }
        }
    }
}

fn memory_cell(used: Option<u64>, has: u32) -> Markup {
    match used {
        None => mib_cell(has),
        Some(used) => {
            let words = format!("{} of {}", bytes(used), mib(u64::from(has)));
            html! { (words) (bar::level(used as f64, f64::from(has) * 1_048_576.0, &words)) }
        }
    }
}

fn mib_cell(has: u32) -> Markup {
    html! { (mib(u64::from(has))) }
}

/// The events of all tasks, newest first.
pub(super) fn events(alloc: &Allocation, now: Timestamp) -> Markup {
    const COLUMNS: [Column; 4] = [
        text("Event"),
        text("Task"),
        text("When"),
        text("Description"),
    ];
    let mut all: Vec<_> = alloc
        .task_states
        .iter()
        .flat_map(|(task, state)| state.events.iter().map(move |e| (task, e)))
        .collect();
    // Reversed first: the sort is stable, so events of the same time end up newest first too.
    all.reverse();
    all.sort_by_key(|(_, e)| std::cmp::Reverse(e.time));
    let mut table = Table::new(&COLUMNS, "No events yet.");
    for (task, e) in all {
        let class = if e.fails_task { "bad" } else { "" };
        let cells = vec![
            html! { (e.kind) },
            html! { (task) },
            ago(now, e.time),
            html! { (e.message) },
        ];
        table.row("", class, cells);
    }
    html! { h2 { "Events" } (table.render()) }
}

/// The reasons why tasks failed or are restarting, by task.
pub(super) fn last_failures(alloc: &Allocation) -> Vec<(&str, &str)> {
    let restarting = |state: &&TaskState| {
        let last = state.events.last();
        state.failed || last.is_some_and(|e| e.fails_task || e.kind == "Restarting")
    };
    alloc
        .task_states
        .iter()
        .filter(|(_, state)| restarting(state))
        .filter_map(|(task, state)| {
            let has_reason = |kind: &str| {
                kind.contains("Failure") || kind == "Terminated" || kind == "Not Restarting"
            };
            let event = state.events.iter().rev().find(|e| has_reason(&e.kind));
            let event = event.or(state.events.last())?;
            Some((task.as_str(), event.message.as_str()))
        })
        .collect()
}

/// A table of the last check results; `None` if there are no checks or the allocation has ended.
pub(super) async fn checks(
    source: &Source,
    alloc: &Allocation,
    node: Option<&Node>,
) -> Option<Markup> {
    const COLUMNS: [Column; 5] = [
        text("Check"),
        text("Service"),
        text("Status"),
        text("When"),
        text("Output"),
    ];
    let node = node.filter(|_| has_checks(alloc))?;
    let results = match results(source, alloc, node).await {
        Ok(results) => results,
        Err(reason) => {
            return Some(html! {
                h2 { "Checks" }
                p.empty { "The results are unavailable: " (reason) "." }
            });
        }
    };
    let mut table = Table::new(&COLUMNS, "No check has run yet.");
    let now = source.now();
    for c in &results {
        let cells = vec![
            html! { (c.check) },
            html! { (c.service) },
            badge(c.status.as_str()),
            ago(now, c.time),
            html! { (c.output) },
        ];
        table.row("", "", cells);
    }
    Some(html! { h2 { "Checks" } (table.render()) })
}

fn has_checks(alloc: &Allocation) -> bool {
    !alloc.is_terminal()
        && alloc
            .task_group()
            .is_some_and(|g| g.all_services().any(|s| !s.checks.is_empty()))
}

async fn results(
    source: &Source,
    alloc: &Allocation,
    node: &Node,
) -> Result<Vec<CheckResult>, String> {
    match source
        .request(node, NodeRequest::Checks { alloc: alloc.id })
        .await?
    {
        NodeResponse::Checks(results) => Ok(results),
        _ => Err("unexpected response from the client".to_string()),
    }
}

/// The maximum number of allocations whose check results the overview reads.
const CHECKED_MAX: usize = 64;

/// The failing checks of the first [`CHECKED_MAX`] allocations that have checks.
pub(super) async fn failing_checks(
    source: &Source,
    allocs: &[Arc<Allocation>],
    nodes: &[Arc<Node>],
) -> Vec<(Arc<Allocation>, CheckResult)> {
    let checked = allocs.iter().filter(|a| has_checks(a)).take(CHECKED_MAX);
    let requests = checked.filter_map(|alloc| {
        let node = nodes.iter().find(|n| n.id == alloc.node_id)?;
        Some(async move {
            // An unresponsive client is a problem of its own, not a failed check.
            let results = results(source, alloc, node).await.unwrap_or_default();
            results.into_iter().map(|c| (alloc.clone(), c)).collect()
        })
    });
    let results: Vec<Vec<_>> = join_all(requests).await;
    let failing = |c: &CheckResult| c.status == CheckStatus::Failure;
    let all = results.into_iter().flatten();
    all.filter(|(_, check)| failing(check)).collect()
}
