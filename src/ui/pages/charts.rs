//! Charts of the CPU time and the memory that were used during the last hour.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use maud::{Markup, html};

use super::Source;
use super::format::bytes;
use tumen_model::usage::{self, INTERVAL_S, KEPT_S, Sample};
use tumen_model::{Allocation, Node, NodeStatus};
use tumen_rpc::{NodeRequest, NodeResponse};

/// A job on more clients has no chart: each is asked whenever the page is rendered.
const CLIENTS_MAX: usize = 50;
const HEIGHT: u64 = 100;
const WIDTH: u32 = KEPT_S / INTERVAL_S;

pub(super) async fn of_node(source: &Source, node: &Node) -> Option<Markup> {
    charts(
        source,
        &history(source, node, NodeRequest::HostHistory).await?,
        0,
    )
}

/// The sum of some allocations.
pub(super) async fn of_allocs(source: &Source, allocs: &[Arc<Allocation>]) -> Option<Markup> {
    let is_recent = |alloc: &&Arc<Allocation>| {
        !alloc.is_client_terminal()
            || source.now().since(alloc.modify_time).as_secs() < KEPT_S.into()
    };
    let mut by_node: BTreeMap<_, Vec<&Allocation>> = BTreeMap::new();
    for alloc in allocs.iter().filter(is_recent) {
        by_node.entry(alloc.node_id).or_default().push(alloc);
    }
    if by_node.len() > CLIENTS_MAX {
        return None;
    }
    let asked = by_node.values().map(|allocs| async {
        let request = NodeRequest::AllocHistory(allocs.iter().map(|alloc| alloc.id).collect());
        history(source, &*source.node_of(allocs[0]).await?, request).await
    });
    let found: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    charts(
        source,
        &usage::sum(found.concat()),
        by_node.len() - found.len(),
    )
}

async fn history(source: &Source, node: &Node, request: NodeRequest) -> Option<Vec<Sample>> {
    if node.status != NodeStatus::Ready {
        return None;
    }
    match source.request(node, request).await {
        Ok(NodeResponse::History(samples)) => Some(samples),
        Ok(_) | Err(_) => None,
    }
}

/// `missing`: how many clients have not responded.
fn charts(source: &Source, samples: &[Sample], missing: usize) -> Option<Markup> {
    let last = samples.last()?;
    let now = u32::try_from(source.now().0 / 1_000_000_000).ok()?;
    let chart = |name: &str, value: fn(&Sample) -> u64, shown: fn(u64) -> String| {
        let peak = samples.iter().map(value).max().unwrap_or_default();
        let bars = samples.iter().filter_map(|sample| {
            let x = (WIDTH - 1).checked_sub(now.saturating_sub(sample.time) / INTERVAL_S)?;
            let height = (value(sample).saturating_mul(HEIGHT) / peak.max(1)).max(2);
            Some(format!("M{x} {HEIGHT}v-{height}h1V{HEIGHT}z"))
        });
        html! {
            figure.card {
                figcaption { (name) " " (shown(value(last))) span.soft { ", peak " (shown(peak)) } }
                svg.chart viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" aria-hidden="true" {
                    path d=(bars.collect::<String>()) {}
                }
            }
        }
    };
    Some(html! {
        h2 { "Usage during the last hour" }
        div.cards {
            (chart("CPU", |sample| sample.cpu_mhz.into(), |mhz| format!("{mhz} MHz")))
            (chart("Memory", |sample| sample.memory_bytes, bytes))
        }
        @if missing > 0 { p.empty { "Clients whose figures are missing: " (missing) "." } }
    })
}
