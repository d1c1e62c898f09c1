//! The pages of clients, the nodes that run allocations.

use std::sync::Arc;

use maud::{Markup, html};
use serde_json::json;

use super::format::{ago, badge, client_link, facts, mib, or_dash, pairs};
use super::{Action, Command, Field, actions, drain, filter, id_of, paged, passes, why::why};
use super::{Column, PageError, PageRequest, Source, Table, View, bar, text};
use tumen_model::cluster::node::GossipTransport;
use tumen_model::scheduling::resources::Amounts;
use tumen_model::scheduling::why::Subject;
use tumen_model::{Allocation, Eligibility, Node, NodeId, NodeStatus, Timestamp};
use tumen_rpc::node::HostStats;
use tumen_rpc::{NodeRequest, NodeResponse, read};

const STATUSES: [&str; 4] = ["ready", "initializing", "disconnected", "down"];

/// `/ui/clients`
pub(crate) async fn clients(source: &Source, request: &PageRequest) -> Result<View, PageError> {
    const COLUMNS: [Column; 7] = [
        text("Name"),
        text("Status"),
        text("Id"),
        text("Address"),
        text("Datacenter"),
        text("Pool"),
        text("Drivers"),
    ];
    let all = source.read(read::nodes()).await?.value;
    let head = html! {
        h1 { "Clients " span.count { (all.len()) } " " a.button href="/ui/topology" { "Topology" } }
        (filter("/ui/clients", request, &STATUSES, []))
    };
    let is_match = |n: &Arc<Node>| {
        let id = n.id.to_string();
        let names = [&n.name, &id, &n.datacenter, &n.node_pool];
        passes(request, &names.map(String::as_str), n.status.as_str())
    };
    let mut wanted: Vec<_> = all.into_iter().filter(is_match).collect();
    // Clients with problems first.
    wanted.sort_by(|a, b| {
        let order = |n: &Node| (n.status == NodeStatus::Ready, n.is_ready());
        (order(a), &a.name, a.id).cmp(&(order(b), &b.name, b.id))
    });
    let paged = paged(wanted, request);
    let mut table = Table::new(&COLUMNS, "No client has registered.");
    for n in &paged.rows {
        let cells = vec![
            client_link(n.id, &n.name),
            status(n),
            html! { code.id { (n.id.short()) } },
            html! { code { (n.http_addr) } },
            html! { (n.datacenter) },
            html! { (n.node_pool) },
            drivers(n),
        ];
        table.row(format!("client-{}", n.id), "", cells);
    }
    Ok(View::new("clients", "Clients")
        .part("head", head)
        .part("clients", html! { (table.render()) (paged.links) }))
}

/// The status, and whether the client is draining or ineligible.
pub(super) fn status(node: &Node) -> Markup {
    html! {
        (badge(node.status.as_str()))
        @if node.drain.is_some() {
            " " (badge("draining"))
        } @else if node.eligibility == Eligibility::Ineligible {
            " " (badge("ineligible"))
        }
    }
}

/// The detected drivers; unhealthy ones are marked.
fn drivers(node: &Node) -> Markup {
    let found = node.drivers.iter().filter(|(_, d)| d.detected);
    let found: Vec<_> = found.collect();
    html! {
        @if found.is_empty() { "none" }
        @for (n, (name, driver)) in found.iter().enumerate() {
            @if n > 0 { ", " }
            @if driver.healthy { (name) } @else {
                span.bad title=(driver.description) { (name) " (unhealthy)" }
            }
        }
    }
}

/// `/ui/clients/<id>`
pub(crate) async fn client(
    source: &Source,
    id: &str,
    request: &PageRequest,
) -> Result<View, PageError> {
    let id: NodeId = id_of(id, "client")?;
    let Some(node) = source.read(read::node(id)).await?.value else {
        return Err(PageError::NotFound(format!("There is no client {id}.")));
    };
    let allocs = source.read(read::node_allocs(id)).await?.value;
    let now = source.now();
    let head = html! {
        p.crumb { a href="/ui/clients" { "Clients" } }
        h1 { (node.name) " " (status(&node)) }
    };
    let (charts, host, why) = tokio::join!(
        super::charts::of_node(source, &node),
        host(source, &node),
        why(source, Subject::Node(id))
    );
    let (buttons, drain) = (
        node_actions(&node, &allocs),
        drain::progress(&node, &allocs, now),
    );
    let resources = resources(&node, &allocs, host.as_ref());
    let allocations = html! {
        h2 { "Allocations " span.count { (allocs.len()) } }
        (super::alloc::pages(now, allocs, request))
    };
    let attributes = html! {
        (pairs("Attributes", node.attributes.iter()))
        (pairs("Meta", node.meta.iter()))
    };
    Ok(View::new("clients", node.name.clone())
        .part("head", head)
        .part("actions", buttons)
        .part_if("why", why?)
        .part("facts", node_facts(&node, now))
        .part_if("drain", drain)
        .part("resources", resources)
        .part_if("charts", charts)
        .part("drivers", driver_table(&node, now))
        .part("allocations", allocations)
        .part("events", events(&node, now))
        .part("attributes", attributes))
}

/// The resource usage of the host; `None` if the client is not ready.
async fn host(source: &Source, node: &Node) -> Option<Result<HostStats, String>> {
    if node.status != NodeStatus::Ready {
        return None;
    }
    Some(match source.request(node, NodeRequest::Host).await {
        Ok(NodeResponse::Host(stats)) => Ok(stats),
        Ok(_) => Err("unexpected response from the client".to_string()),
        Err(reason) => Err(reason),
    })
}

/// What the viewer can do with a client.
fn node_actions(node: &Node, allocs: &[Arc<Allocation>]) -> Markup {
    let id = node.id;
    let eligible = |title, value: &str, flag: &str| {
        Action::put(
            title,
            format!("/v1/node/{id}/eligibility"),
            json!({"NodeID": id.to_string(), "Eligibility": value}),
            Command::new(&format!("node eligibility {flag}")).arg(id.short()),
        )
    };
    let mut all = Vec::new();
    if node.drain.is_some() {
        all.push(drain::end(node));
    } else {
        all.push(match node.eligibility {
            Eligibility::Eligible => eligible("Take no new allocations", "ineligible", "-disable"),
            Eligibility::Ineligible => eligible("Take new allocations", "eligible", "-enable"),
        });
        all.push(drain::start(node, allocs));
    }
    let command = Command::new("node meta apply")
        .flag("node-id", id.short())
        .field(" ", "key", "KEY")
        .text("=")
        .optional("", "/Meta/{key}", "VALUE");
    let target = format!("/v1/client/metadata?node_id={id}");
    let meta = Action::put("Set metadata", target, json!({}), command)
        .field(Field::text("key", "Key"))
        .field(Field::text("/Meta/{key}", "Value").optional());
    all.push(meta);
    actions(&format!("/ui/clients/{id}"), &all)
}

fn node_facts(node: &Node, now: Timestamp) -> Markup {
    let drained = match &node.last_drain {
        Some(last) => html! { (last.status.as_str()) ", " (ago(now, last.updated_at)) },
        None => html! { "–" },
    };
    let mut rows = vec![
        ("Id", html! { code { (node.id) } }),
        ("Address", html! { code { (node.http_addr) } }),
        ("Datacenter", html! { (node.datacenter) }),
        ("Pool", html! { (node.node_pool) }),
        ("Class", or_dash(&node.node_class)),
        ("Eligibility", badge(node.eligibility.as_str())),
        ("Last drain", drained),
        ("Status since", ago(now, node.status_updated_at)),
    ];
    match node.gossip_transport() {
        GossipTransport::Udp => {}
        GossipTransport::TcpOnly => rows.push(("Gossip", html! { "TCP only: UDP is blocked" })),
        GossipTransport::None => rows.push((
            "Gossip",
            html! { "unreachable, but the client still polls the servers" },
        )),
    }
    facts(&rows)
}

fn resources(
    node: &Node,
    allocs: &[Arc<Allocation>],
    host: Option<&Result<HostStats, String>>,
) -> Markup {
    const COLUMNS: [Column; 3] = [
        text("Resource"),
        text("Allocated"),
        text("Used on the host"),
    ];
    let mut allocated = Amounts::default();
    for alloc in allocs.iter().filter(|a| a.holds_resources()) {
        allocated.add(alloc.resources.usage());
    }
    let total = node.available();
    let stats = host.and_then(|h| h.as_ref().ok());
    let mhz = |n: u64| format!("{n} MHz");
    let cell = |used: u64, all: u64, shown: &dyn Fn(u64) -> String| {
        let words = format!("{} of {}", shown(used), shown(all));
        html! { (words) (bar::level(used as f64, all as f64, &words)) }
    };
    let none = || html! { "–" };
    let rows = [
        (
            "CPU",
            cell(allocated.cpu_mhz, total.cpu_mhz, &mhz),
            stats.map(|s| cell(s.cpu_ticks as u64, node.resources.amounts.cpu_mhz, &mhz)),
        ),
        (
            "Memory",
            cell(allocated.memory_mb, total.memory_mb, &mib),
            stats.map(|s| cell(s.memory_used >> 20, s.memory_total >> 20, &mib)),
        ),
        (
            "Disk",
            cell(allocated.disk_mb, total.disk_mb, &mib),
            stats.map(|s| cell(s.alloc_dir.used >> 20, s.alloc_dir.size >> 20, &mib)),
        ),
    ];
    let mut table = Table::new(&COLUMNS, "");
    for (name, allocated, used) in rows {
        let cells = vec![html! { (name) }, allocated, used.unwrap_or_else(none)];
        table.row("", "", cells);
    }
    html! {
        h2 { "Resources" }
        (table.render())
        @if let Some(Err(reason)) = host {
            p.empty { "The usage of the host is unavailable: " (reason) "." }
        }
    }
}

fn driver_table(node: &Node, now: Timestamp) -> Markup {
    const COLUMNS: [Column; 4] = [
        text("Driver"),
        text("Status"),
        text("Description"),
        text("Updated"),
    ];
    let mut table = Table::new(&COLUMNS, "No drivers.");
    for (name, d) in &node.drivers {
        let status = match (d.detected, d.healthy) {
            (false, _) => "not detected",
            (true, true) => "healthy",
            (true, false) => "unhealthy",
        };
        let cells = vec![
            html! { (name) },
            badge(status),
            or_dash(&d.description),
            ago(now, d.update_time),
        ];
        table.row(format!("driver-{name}"), "", cells);
    }
    html! { h2 { "Drivers" } (table.render()) }
}

fn events(node: &Node, now: Timestamp) -> Markup {
    const COLUMNS: [Column; 3] = [text("Event"), text("When"), text("Subsystem")];
    let mut table = Table::new(&COLUMNS, "No events yet.");
    for e in node.events.iter().rev() {
        let cells = vec![
            html! { (e.message) },
            ago(now, e.time),
            html! { (e.subsystem) },
        ];
        table.row("", "", cells);
    }
    html! { h2 { "Events" } (table.render()) }
}
