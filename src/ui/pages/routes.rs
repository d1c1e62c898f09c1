//! The table of routes for requests from outside.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::failed_orders::failed_orders;
use super::format::or_dash;
use super::service::service_link;
use super::{Column, Source, Table, number, text};
use tumen_env::tls;
use tumen_model::ingress_hosts::HostOwners;
use tumen_model::traffic::{EntryPoint, RouteId};
use tumen_model::{Namespace, ServiceRegistration, Timestamp};
use tumen_proxy::routes::certificate::{self, HostCertificate};
use tumen_proxy::routes::rule::Rule;
use tumen_proxy::routes::tcp::TlsMode;
use tumen_proxy::routes::{Backend, Routes, asks_for_routes};
use tumen_rpc::{NodeRequest, NodeResponse, read};

const ROUTES: [Column; 7] = [
    text("Rule"),
    text("Protocol"),
    text("Certificate"),
    text("Service"),
    number("Instances"),
    number("Requests"),
    number("Errors"),
];
const PROBLEMS: [Column; 2] = [text("Service"), text("What is wrong with its tags")];

/// An HTTP, TCP or UDP route.
struct Row<'a> {
    id: RouteId,
    text: &'a str,
    protocol: String,
    /// The rule whose hosts need certificates.
    secured: Option<&'a Rule>,
    backend: &'a Backend,
}

/// What the tags of the services that are `shown` mean for requests from outside, if anything.
pub(super) async fn routes(
    source: &Source,
    services: &[ServiceRegistration],
    shown: impl Fn(&Namespace, &str) -> bool,
) -> Markup {
    let has_tags =
        |one: &ServiceRegistration| shown(&one.namespace, &one.name) && asks_for_routes(one);
    if !services.iter().any(has_tags) {
        return html! {};
    }
    let mut nodes = source.live_nodes().await;
    if let Some(nodes) = &mut nodes {
        nodes.retain(|node| EntryPoint::of_node(node).next().is_some());
    }
    // Older servers have no namespaces.
    let namespaces = source.read(read::namespaces()).await;
    let owners = HostOwners::new(&namespaces.map(|reply| reply.value).unwrap_or_default());
    let mut routes = Routes::of_nodes(services, owners, nodes.as_deref().unwrap_or_default());
    let is_shown = |backend: &Backend| shown(&backend.namespace, &backend.service);
    routes.list.retain(|route| is_shown(&route.backend));
    routes.tcp.retain(|route| is_shown(&route.backend));
    routes.udp.retain(|route| is_shown(&route.backend));
    routes
        .problems
        .retain(|problem| shown(&problem.namespace, &problem.service));
    if rows(&routes).is_empty() && routes.problems.is_empty() {
        return html! {};
    }
    let (responses, note) = source
        .request_all(
            nodes.as_deref().unwrap_or_default(),
            &NodeRequest::RouteTraffic,
        )
        .await;
    let (counts, certificates) = (add_up(&responses), certificates(source).await);
    let mut table = Table::new(&ROUTES, "No routes.");
    for row in rows(&routes) {
        let left = row
            .secured
            .map(|rule| certified(rule, &certificates, source.now()));
        let mut cells = vec![
            html! { code { (row.text) } },
            html! { span.id { (row.protocol) } },
            or_dash(&left.unwrap_or_default()),
            service_link(row.backend.namespace.as_str(), &row.backend.service),
            html! { (row.backend.targets.len()) },
        ];
        let counted = counts.get(&row.id).copied().unwrap_or_default();
        cells.extend(counted.map(|count| {
            if responses.is_empty() {
                or_dash("")
            } else {
                html! { (count) }
            }
        }));
        table.row(
            "",
            if row.backend.targets.is_empty() {
                "bad"
            } else {
                ""
            },
            cells,
        );
    }
    let mut problems = Table::new(&PROBLEMS, "");
    for problem in &routes.problems {
        let service = service_link(problem.namespace.as_str(), &problem.service);
        problems.row("", "bad", vec![service, html! { (problem.reason) }]);
    }
    let failed = failed_orders(source, &routes).await;
    html! {
        h2 { "Routes for requests from outside" }
        @if nodes.is_some_and(|nodes| nodes.is_empty()) {
            p.soft { "No client has an " code { "ingress" } " block." }
        }
        (note) (table.render())
        @if !routes.problems.is_empty() { (problems.render()) }
        (failed)
    }
}

/// The requests and the errors of each route.
fn add_up(responses: &[NodeResponse]) -> BTreeMap<&RouteId, [u64; 2]> {
    let mut counts: BTreeMap<_, [u64; 2]> = BTreeMap::new();
    for response in responses {
        let NodeResponse::RouteTraffic(traffic) = response else {
            continue;
        };
        for one in traffic {
            let [requests, errors] = counts.entry(&one.route).or_default();
            *requests += one.count;
            *errors += if one.failed { one.count } else { 0 };
        }
    }
    counts
}

fn rows(routes: &Routes) -> Vec<Row<'_>> {
    let id = |backend: &Backend, router: &str, is_tcp| RouteId {
        namespace: backend.namespace.to_string(),
        service: backend.service.clone(),
        router: router.to_string(),
        is_tcp,
    };
    let http = routes.list.iter().map(|route| Row {
        id: id(&route.backend, &route.name, false),
        text: &route.text,
        protocol: {
            let schemes = [(route.plain, "http"), (route.secure, "https")];
            let schemes: Vec<_> = schemes
                .iter()
                .filter(|(has, _)| *has)
                .map(|(_, name)| *name)
                .collect();
            let standard = [EntryPoint::HTTP, EntryPoint::HTTPS];
            if route
                .entry_points
                .iter()
                .all(|name| standard.contains(&name.as_str()))
            {
                schemes.join(", ")
            } else {
                format!("{} {}", schemes.join(", "), route.entry_points.join(", "))
            }
        },
        secured: route.secure.then_some(&route.rule),
        backend: &route.backend,
    });
    let tcp = routes.tcp.iter().map(|route| {
        let protocol = match route.tls {
            TlsMode::None => "tcp",
            TlsMode::Terminate => "tls",
            TlsMode::Passthrough => "tls passthrough",
        };
        Row {
            id: id(&route.backend, &route.name, true),
            text: &route.text,
            protocol: format!("{protocol} {}", route.entry_points.join(", ")),
            secured: (route.tls == TlsMode::Terminate).then_some(&route.rule),
            backend: &route.backend,
        }
    });
    let udp = routes.udp.iter().map(|route| Row {
        id: id(&route.backend, &route.name, true),
        text: "",
        protocol: format!("udp {}", route.entry_points.join(", ")),
        secured: None,
        backend: &route.backend,
    });
    http.chain(tcp).chain(udp).collect()
}

/// The certificates of hosts that the viewer may read.
async fn certificates(source: &Source) -> Vec<HostCertificate> {
    let list = read::variables(Some(Namespace::default()), certificate::PATH.to_string());
    let listed = source.read(list).await.map(|found| found.value);
    let mut found = Vec::new();
    for meta in listed.unwrap_or_default() {
        let read = read::variable(meta.namespace, meta.path);
        if let Ok(Some(variable)) = source.read(read).await.map(|r| r.value) {
            let text = variable.items.get("certificate");
            let der = text.and_then(|text| tls::certificate_of(text));
            found.extend(der.and_then(|der| HostCertificate::read(&der).ok()));
        }
    }
    found
}

/// How long the certificates for the hosts in a rule are valid; the first that ends counts.
fn certified(rule: &Rule, certificates: &[HostCertificate], now: Timestamp) -> String {
    let of_host = |host: &&str| {
        let fitting = certificates.iter().filter(|one| one.is_for(host));
        fitting.map(|one| one.until.as_second()).max()
    };
    let hosts = rule.hosts();
    let ends = hosts.iter().map(of_host).min().flatten();
    match ends {
        Some(end) => {
            let days = (end - now.0 / 1_000_000_000).div_euclid(24 * 3600);
            match days {
                i64::MIN..=-1 => "expired".to_string(),
                1 => "1 day left".to_string(),
                days => format!("{days} days left"),
            }
        }
        None => String::new(),
    }
}
