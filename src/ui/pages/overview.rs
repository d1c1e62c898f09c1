//! The overview page: current problems, counts, and allocated resources.

use std::sync::Arc;

use maud::{Markup, html};

use super::format::mib;
use super::problems::{self, Facts};
use super::{PageError, Source, View, bar};
use tumen_model::scheduling::resources::Amounts;
use tumen_model::{AllocClientStatus, Allocation, JobStatus, MemberStatus, Node, NodeStatus};
use tumen_rpc::api::{ListedJob, RaftView};
use tumen_rpc::{ApiError, read};

/// `/ui/`
pub(crate) async fn overview(source: &Source) -> Result<View, PageError> {
    let jobs = source.read(read::jobs(None)).await?.value;
    let nodes = source.read_or_default(read::nodes()).await?;
    let allocs = source.read(read::allocs(None)).await?.value;
    let evals = source.read(read::evals(None)).await?.value;
    let deployments = source.read(read::deployments(None)).await?.value;
    let (raft, leader) = match source.read(read::raft()).await {
        Ok(reply) => {
            let raft = reply.value;
            let leader = raft.leader.is_some();
            (raft, leader)
        }
        Err(ApiError::Denied) => (RaftView::default(), true), // nothing is known
        Err(_) => (RaftView::default(), false),               // which is shown as a problem
    };
    let checks = super::task::failing_checks(source, &allocs, &nodes).await;
    let members = source.members();
    let facts = Facts {
        jobs: &jobs,
        nodes: &nodes,
        allocs: &allocs,
        evals: &evals,
        deployments: &deployments,
        checks: &checks,
        members: &members,
        leader,
    };
    let alive = members
        .values()
        .filter(|m| m.status == MemberStatus::Alive && m.record.server.is_some());
    let servers = raft.servers.len().max(1);
    Ok(View::new("overview", "Overview")
        .part(
            "problems",
            problems::show(&problems::find(&facts), source.now()),
        )
        .part(
            "counts",
            cards(&jobs, &nodes, &allocs, (alive.count(), servers)),
        )
        .part("room", resources(&nodes, &allocs)))
}

fn cards(
    jobs: &[ListedJob],
    nodes: &[Arc<Node>],
    allocs: &[Arc<Allocation>],
    (alive, servers): (usize, usize),
) -> Markup {
    let jobs_in = |status| jobs.iter().filter(|(job, _)| job.status == status).count();
    let jobs_running = jobs_in(JobStatus::Running);
    let job_bar = bar::shares(&[
        ("good", jobs_running as u64, "running"),
        ("wait", jobs_in(JobStatus::Pending) as u64, "pending"),
        ("off", jobs_in(JobStatus::Dead) as u64, "dead"),
    ]);
    let ready = nodes.iter().filter(|n| n.is_ready()).count();
    let live = allocs.iter().filter(|a| !a.is_terminal());
    let status = |wanted| move |a: &&Arc<Allocation>| a.client_status == wanted;
    let allocs_running = allocs.iter().filter(status(AllocClientStatus::Running));
    let card = |address: &str, number: usize, all: usize, text: &str, bar: Markup| {
        html! {
            a.card href=(address) {
                b { (number) span.soft { " of " (all) } }
                span { (text) }
                (bar)
            }
        }
    };
    let bar_of = |good: usize, all: usize| {
        let rest = all.saturating_sub(good) as u64;
        bar::shares(&[("good", good as u64, "up"), ("bad", rest, "down")])
    };
    html! {
        h2.first { "Cluster" }
        div.cards {
            (card("/ui/jobs", jobs_running, jobs.len(), "jobs running", job_bar))
            (card("/ui/allocations", allocs_running.count(), allocs.len(), "allocations running",
                bar::allocations(live.map(|a| &**a))))
            (card("/ui/clients", ready, nodes.len(), "clients ready", bar_of(ready, nodes.len())))
            (card("/ui/servers", alive, servers, "servers alive", bar_of(alive, servers)))
        }
    }
}

/// The allocated and the total resources of all ready clients.
fn resources(nodes: &[Arc<Node>], allocs: &[Arc<Allocation>]) -> Markup {
    let (mut total, mut allocated) = (Amounts::default(), Amounts::default());
    for node in nodes.iter().filter(|n| n.status == NodeStatus::Ready) {
        total.add(node.available());
    }
    for alloc in allocs.iter().filter(|a| a.holds_resources()) {
        allocated.add(alloc.resources.usage());
    }
    let row = |name: &str, used: u64, all: u64, words: String| {
        html! { div { dt { (name) } dd { (words) (bar::level(used as f64, all as f64, &words)) } } }
    };
    let cpu = format!("{} of {} MHz", allocated.cpu_mhz, total.cpu_mhz);
    let memory = format!("{} of {}", mib(allocated.memory_mb), mib(total.memory_mb));
    let disk = format!("{} of {}", mib(allocated.disk_mb), mib(total.disk_mb));
    html! {
        h2 { "Allocated on ready clients" }
        dl.facts {
            (row("CPU", allocated.cpu_mhz, total.cpu_mhz, cpu))
            (row("Memory", allocated.memory_mb, total.memory_mb, memory))
            (row("Disk", allocated.disk_mb, total.disk_mb, disk))
        }
    }
}
