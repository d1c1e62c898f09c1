//! A picture of the cluster: datacenters, their clients, and the share of each allocation in them.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};

use super::format::{client_link, series};
use super::job::job_link;
use super::{PageError, PageRequest, Source, View, node, paged};
use tumen_model::scheduling::resources::Amounts;
use tumen_model::{Allocation, JobKey, Node, NodeStatus};
use tumen_rpc::read;

/// From this percentage on, a resource is marked as full.
const FULL: f64 = 90.0;

/// With more jobs than colours, a legend would mislead.
const LEGEND_MAX: usize = 6;

/// `/ui/topology`
pub(crate) async fn topology(source: &Source, request: &PageRequest) -> Result<View, PageError> {
    let mut nodes = source.read(read::nodes()).await?.value;
    nodes.retain(|node| node.status != NodeStatus::Down);
    nodes.sort_by(|a, b| (&a.datacenter, &a.name).cmp(&(&b.datacenter, &b.name)));
    let paged = paged(nodes, request);
    let allocs = source.read(read::allocs(None)).await?.value;
    let mut placed: BTreeMap<_, Vec<&Allocation>> = paged
        .rows
        .iter()
        .map(|node| (node.id, Vec::new()))
        .collect();
    for alloc in allocs.iter().filter(|alloc| alloc.holds_resources()) {
        placed
            .entry(alloc.node_id)
            .and_modify(|own| own.push(alloc));
    }
    let jobs: BTreeSet<_> = placed
        .values()
        .flatten()
        .map(|alloc| alloc.job_key())
        .collect();
    let jobs = Vec::from_iter(jobs);
    let content = html! {
        p.crumb { a href="/ui/clients" { "Clients" } }
        h1 { "Topology" }
        p.soft { "What is allocated on each client. Each block is an allocation, in the colour of its job." }
        @if jobs.len() <= LEGEND_MAX {
            p.legend { @for (n, job) in (0..).zip(&jobs) { span { i class=(series(n)) {} (job_link(job)) } " " } }
        }
        @for nodes in paged.rows.chunk_by(|a, b| a.datacenter == b.datacenter) {
            h2 { (nodes[0].datacenter) " " span.count { (nodes.len()) } }
            div.cards.topology {
                @for one in nodes {
                    div.card {
                        p { (client_link(one.id, &one.name)) " " (node::status(one)) }
                        (shares("CPU", one, &placed[&one.id], &jobs, |amounts| amounts.cpu_mhz))
                        (shares("Memory", one, &placed[&one.id], &jobs, |amounts| amounts.memory_mb))
                    }
                }
            }
        }
        (paged.links)
    };
    Ok(View::new("clients", "Topology").part("topology", content))
}

fn shares(
    name: &str,
    node: &Node,
    allocs: &[&Allocation],
    jobs: &[JobKey],
    amount: fn(Amounts) -> u64,
) -> Markup {
    let total = amount(node.available()).max(1) as f64;
    let mut used = 0.0;
    let mut blocks = Vec::new();
    for alloc in allocs {
        let share = 100.0 * amount(alloc.resources.usage()) as f64 / total;
        let color = series(jobs.binary_search(&alloc.job_key()).unwrap_or(0) as u64);
        blocks.push(html! {
            a href={ "/ui/allocations/" (alloc.id) } {
                title { (alloc.name) }
                rect class=(color) x=(format!("{used:.2}%")) width=(format!("{share:.2}%")) height="100%" {}
            }
        });
        used += share;
    }
    html! {
        span.bad[used >= FULL] { (name) " " (format!("{used:.0} %")) }
        svg.shares { @for block in blocks { (block) } }
    }
}
