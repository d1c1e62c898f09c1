//! Finds the current problems in the cluster, the most severe types first.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use maud::{Markup, html};

use super::format::{ago, badge, client_link, link};
use super::job::job_link;
use tumen_model::{
    AllocClientStatus, AllocDesiredStatus, Allocation, Deployment, DeploymentStatus, Evaluation,
    JobId, MemberStatus, Members, Namespace, Node, NodeStatus, Timestamp,
};
use tumen_rpc::api::ListedJob;
use tumen_rpc::node::CheckResult;

/// The maximum number of listed problems per type.
const LISTED_MAX: usize = 10;

/// The data in which problems are searched.
pub(super) struct Facts<'a> {
    pub jobs: &'a [ListedJob],
    pub nodes: &'a [Arc<Node>],
    pub allocs: &'a [Arc<Allocation>],
    pub evals: &'a [Arc<Evaluation>],
    pub deployments: &'a [Arc<Deployment>],
    pub checks: &'a [(Arc<Allocation>, CheckResult)],
    pub members: &'a Members,
    pub leader: bool,
}

/// One problem.
pub(super) struct Problem {
    status: &'static str,
    what: Markup,
    reason: String,
    since: Timestamp,
}

/// The problems of one type.
pub(super) struct Kind {
    /// The newest of them.
    listed: Vec<Problem>,
    count: usize,
}

impl Kind {
    /// Describes the newest of what was found. A cluster may have thousands of problems.
    fn new<T>(mut found: Vec<(Timestamp, T)>, describe: impl Fn(Timestamp, T) -> Problem) -> Self {
        let count = found.len();
        found.sort_by_key(|(since, _)| Reverse(*since));
        found.truncate(LISTED_MAX);
        let listed = found.into_iter().map(|(since, what)| describe(since, what));
        Self {
            listed: listed.collect(),
            count,
        }
    }
}

impl From<Vec<Problem>> for Kind {
    fn from(found: Vec<Problem>) -> Self {
        let found = found.into_iter().map(|problem| (problem.since, problem));
        Self::new(found.collect(), |_, problem| problem)
    }
}

/// All problems, grouped by type.
pub(super) fn find(facts: &Facts<'_>) -> Vec<Kind> {
    let mut kinds = vec![
        leader(facts).into(),
        nodes(facts).into(),
        members(facts).into(),
        blocked(facts),
        deployments(facts).into(),
        allocs(facts),
        checks(facts).into(),
        drivers(facts).into(),
    ];
    kinds.retain(|kind: &Kind| kind.count > 0);
    kinds
}

/// The list of problems.
pub(super) fn show(kinds: &[Kind], now: Timestamp) -> Markup {
    let count: usize = kinds.iter().map(|kind| kind.count).sum();
    html! {
        @match count {
            0 => {
                h1 { "No problems" }
                p.calm {
                    "All allocations are placed, all clients and servers are up, and no deployment "
                    "has failed."
                }
            },
            1 => h1 { "1 problem" },
            n => h1 { (n) " problems" },
        }
        ul.problems {
            @for kind in kinds {
                @for p in &kind.listed {
                    li {
                        (badge(p.status)) " "
                        span.what { (p.what) }
                        @if p.since.is_set() { " " span.soft { (ago(now, p.since)) } }
                        @if !p.reason.is_empty() { div.reason { (p.reason) } }
                    }
                }
                @if kind.count > kind.listed.len() {
                    li { span.soft { (kind.count - kind.listed.len()) " more of this type" } }
                }
            }
        }
    }
}

fn leader(facts: &Facts<'_>) -> Vec<Problem> {
    let none = Problem {
        status: "failed",
        what: html! { a href="/ui/servers" { "No leader" } },
        reason: "Nothing can be changed or scheduled until the servers elect one.".to_string(),
        since: Timestamp::UNSET,
    };
    (!facts.leader).then_some(none).into_iter().collect()
}

fn nodes(facts: &Facts<'_>) -> Vec<Problem> {
    let unavailable = |n: &&Arc<Node>| n.status.is_unavailable();
    let unavailable = facts.nodes.iter().filter(unavailable);
    unavailable
        .map(|n| Problem {
            status: n.status.as_str(),
            what: html! { "client " (client_link(n.id, &n.name)) },
            reason: n.status_description.clone(),
            since: n.status_updated_at,
        })
        .collect()
}

/// Servers that have failed according to the gossip. Failed clients are reported by [`nodes`].
fn members(facts: &Facts<'_>) -> Vec<Problem> {
    let servers = facts.members.values().filter(|m| m.record.server.is_some());
    let failed = servers.filter(|m| m.status == MemberStatus::Failed);
    failed
        .map(|m| Problem {
            status: "failed",
            what: html! { "server " a href="/ui/servers" { (m.record.name) } },
            reason: format!("{} does not respond to gossip", m.record.serf_addr),
            since: Timestamp::UNSET,
        })
        .collect()
}

/// Jobs with queued allocations, and the reasons of the last placement failure.
fn blocked(facts: &Facts<'_>) -> Kind {
    let mut by_job: HashMap<(&Namespace, &JobId), &Evaluation> = HashMap::new();
    for eval in facts.evals.iter().filter(|e| !e.failed_groups.is_empty()) {
        let newest = by_job
            .entry((&eval.namespace, &eval.job_id))
            .or_insert(eval);
        if eval.modify_index > newest.modify_index {
            *newest = eval;
        }
    }
    let mut found = Vec::new();
    for (job, summary) in facts.jobs {
        for (group, queued) in summary.groups.iter().map(|(group, s)| (group, s.queued)) {
            if queued > 0 {
                let eval = by_job.get(&(&job.spec.namespace, &job.spec.id)).copied();
                let since = eval.map_or(job.submit_time, |e| e.create_time);
                found.push((since, (job, group, queued, eval)));
            }
        }
    }
    Kind::new(found, |since, (job, group, queued, eval)| {
        let metric = eval.and_then(|e| e.failed_groups.get(group));
        let reasons = metric.map(super::eval::reasons).unwrap_or_default();
        Problem {
            status: "blocked",
            what: html! {
                "job " (job_link(&job.key())) ": " (queued) " of " (group) " not placed"
            },
            reason: reasons.join("; "),
            since,
        }
    })
}

/// Jobs whose newest deployment failed.
fn deployments(facts: &Facts<'_>) -> Vec<Problem> {
    let mut newest: HashMap<(&Namespace, &JobId), &Deployment> = HashMap::new();
    for d in facts.deployments {
        let kept = newest.entry((&d.namespace, &d.job_id)).or_insert(d);
        if d.create_index > kept.create_index {
            *kept = d;
        }
    }
    newest.retain(|_, d| d.status == DeploymentStatus::Failed);
    let active = facts.jobs.iter().filter(|(job, _)| !job.stop);
    ids(active)
        .filter_map(|job| newest.get(&job))
        .map(|d| Problem {
            status: "failed",
            what: html! {
                "deployment " (link("deployments", d.id)) " of " (job_link(&d.job_key()))
                " version " (d.job_version)
            },
            reason: d.status_description.clone(),
            since: d.modify_time,
        })
        .collect()
}

/// The namespaces and ids of jobs.
fn ids<'a>(
    jobs: impl Iterator<Item = &'a ListedJob>,
) -> impl Iterator<Item = (&'a Namespace, &'a JobId)> {
    jobs.map(|(job, _)| (&job.spec.namespace, &job.spec.id))
}

/// Allocations that failed and were not replaced, or that are unhealthy.
fn allocs(facts: &Facts<'_>) -> Kind {
    let stopped: HashSet<_> = ids(facts.jobs.iter().filter(|(job, _)| job.stop)).collect();
    let status = |a: &Allocation| {
        let unhealthy = a.deployment_health.and_then(|h| h.healthy) == Some(false);
        match a.client_status {
            AllocClientStatus::Failed => Some("failed"),
            AllocClientStatus::Lost => Some("lost"),
            AllocClientStatus::Unknown => Some("unknown"),
            AllocClientStatus::Pending | AllocClientStatus::Running if unhealthy => {
                Some("unhealthy")
            }
            AllocClientStatus::Pending
            | AllocClientStatus::Running
            | AllocClientStatus::Complete => None,
        }
    };
    let wanted = |a: &Allocation| {
        let is_stopped = || stopped.contains(&(&a.namespace, &a.job_id));
        a.desired == AllocDesiredStatus::Run && a.next.is_none() && !is_stopped()
    };
    let bad = facts.allocs.iter().filter_map(|a| {
        let status = status(a)?;
        wanted(a).then_some((a.modify_time, (a, status)))
    });
    Kind::new(bad.collect(), |since, (a, status)| {
        let failures = super::task::last_failures(a).into_iter();
        let failures: Vec<String> = failures.map(|(t, text)| format!("{t}: {text}")).collect();
        Problem {
            status,
            what: html! {
                "allocation " (link("allocations", a.id)) " " (a.name) " on "
                (client_link(a.node_id, &a.node_name))
            },
            reason: if failures.is_empty() {
                a.client_description.clone()
            } else {
                failures.join("; ")
            },
            since,
        }
    })
}

fn checks(facts: &Facts<'_>) -> Vec<Problem> {
    let problem = |(alloc, check): &(Arc<Allocation>, CheckResult)| Problem {
        status: "failure",
        what: html! {
            "check " (check.check) " of " (check.service) " in "
            (link("allocations", alloc.id)) " " (alloc.name)
        },
        reason: check.output.clone(),
        since: check.time,
    };
    facts.checks.iter().map(problem).collect()
}

/// Detected drivers that are unhealthy.
fn drivers(facts: &Facts<'_>) -> Vec<Problem> {
    let ready = facts.nodes.iter().filter(|n| n.status == NodeStatus::Ready);
    ready
        .flat_map(|n| n.drivers.iter().map(move |(name, d)| (n, name, d)))
        .filter(|(_, _, d)| d.detected && !d.healthy)
        .map(|(n, name, d)| Problem {
            status: "unhealthy",
            what: html! { "driver " (name) " on " (client_link(n.id, &n.name)) },
            reason: d.description.clone(),
            since: d.update_time,
        })
        .collect()
}
