//! The pages of the registered services.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::format::{badge, bytes, link, or_dash};
use super::job::job_link;
use super::routes::routes;
use super::{
    Column, PageError, PageRequest, Source, Table, View, filter, is_chosen, number, paged, passes,
    text,
};
use tumen_dto::page::encoded;
use tumen_model::job::connect::MeshService;
use tumen_model::text::address::join_host_port;
use tumen_model::traffic::{Direction, PeerCounts};
use tumen_model::{JobKey, Namespace, ServiceRegistration};
use tumen_rpc::{NodeRequest, NodeResponse, read};

/// A link to the page of a service.
pub(super) fn service_link(namespace: &str, name: &str) -> Markup {
    html! {
        a.id href={ "/ui/services/" (encoded(name)) "?namespace=" (encoded(namespace)) } { (name) }
        @if namespace != Namespace::default().as_str() { " " span.soft { (namespace) } }
    }
}

/// `/ui/services`
pub(crate) async fn services(source: &Source, request: &PageRequest) -> Result<View, PageError> {
    let mut all = source.read(read::services(None)).await?.value;
    all.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    let routed = routes(source, &all, |namespace, _| is_chosen(request, namespace)).await;
    let head = html! {
        h1 { "Services " span.count { (all.len()) } }
        (filter("/ui/services", request, &[], all.iter().map(|s| &s.namespace)))
    };
    all.retain(|s| {
        is_chosen(request, &s.namespace) && passes(request, &[&s.name, s.job_id.as_str()], "")
    });
    let paged = paged(all, request);
    Ok(View::new("services", "Services")
        .part("head", head)
        .part("services", html! { (instances(&paged.rows)) (paged.links) })
        .part("routes", routed))
}

/// `/ui/services/<name>`
pub(crate) async fn service(
    source: &Source,
    name: &str,
    request: &PageRequest,
) -> Result<View, PageError> {
    let namespace = super::namespace_of(request);
    // Its middlewares may be in the tags of other services.
    let mut all = source
        .read(read::services(Some(namespace.clone())))
        .await?
        .value;
    let routed = routes(source, &all, |_, service| service == name).await;
    all.retain(|service| service.name == name);
    if all.is_empty() {
        return Err(PageError::NotFound(format!(
            "Service `{name}` has no instances."
        )));
    }
    let service = MeshService {
        namespace: namespace.to_string(),
        name: name.to_string(),
    };
    let connections = connections(source, service, &all).await;
    let head = html! { h1 { "Service " (name) " " span.count { (all.len()) } } };
    let paged = paged(all, request);
    Ok(View::new("services", name)
        .part("head", head)
        .part("services", html! { (instances(&paged.rows)) (paged.links) })
        .part("routes", routed)
        .part_if("connections", connections))
}

fn instances(rows: &[ServiceRegistration]) -> Markup {
    const COLUMNS: [Column; 7] = [
        text("Name"),
        text("Address"),
        text("Health"),
        text("Tags"),
        text("Job"),
        text("Allocation"),
        text("Client"),
    ];
    let mut table = Table::new(&COLUMNS, "No services.");
    for s in rows {
        let key = JobKey {
            namespace: s.namespace.clone(),
            id: s.job_id.clone(),
        };
        let cells = vec![
            // Long tags would break the words of all other columns.
            service_link(s.namespace.as_str(), &s.name),
            html! { code.id { (join_host_port(&s.address, s.port)) } },
            badge(s.health.as_str()),
            or_dash(&s.tags.join(", ")),
            html! { span.id { (job_link(&key)) } },
            link("allocations", s.alloc_id),
            link("clients", s.node_id),
        ];
        table.row("", "", cells);
    }
    table.render()
}

/// What the proxies of a service have counted, if it has any.
async fn connections(
    source: &Source,
    service: MeshService,
    instances: &[ServiceRegistration],
) -> Option<Markup> {
    const COLUMNS: [Column; 7] = [
        text("From"),
        text("To"),
        number("Connections"),
        number("Failed"),
        number("Sent"),
        number("Received"),
        number("Time to connect"),
    ];
    let mut nodes = source.live_nodes().await?;
    nodes.retain(|node| instances.iter().any(|one| one.node_id == node.id));
    let (responses, note) = source
        .request_all(&nodes, &NodeRequest::PeerTraffic(service.clone()))
        .await;
    let mut peers: BTreeMap<_, PeerCounts> = BTreeMap::new();
    for response in responses {
        let NodeResponse::PeerTraffic(traffic) = response else {
            continue;
        };
        for one in traffic {
            *peers.entry((one.direction, one.peer)).or_default() += one.counts;
        }
    }
    let mut table = Table::new(&COLUMNS, "");
    for ((direction, peer), counts) in &peers {
        let (own, other) = (
            html! { (service.name) },
            service_link(&peer.namespace, &peer.name),
        );
        let mut cells = match direction {
            Direction::In => vec![other, own],
            Direction::Out => vec![own, other],
        };
        let mean = (counts.connect_ms > 0.0)
            .then(|| format!("{:.1} ms", counts.connect_ms / counts.connections as f64));
        let figures = [
            counts.connections.to_string(),
            counts.failures.to_string(),
            bytes(counts.sent_bytes),
            bytes(counts.received_bytes),
            mean.unwrap_or_default(),
        ];
        cells.extend(figures.map(|figure| or_dash(&figure)));
        table.row("", "", cells);
    }
    (!peers.is_empty())
        .then(|| html! { h2 { "Connections in the service mesh" } (note) (table.render()) })
}
