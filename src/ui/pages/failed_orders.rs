//! The table of hosts for which the ingress could not get a certificate.

use maud::{Markup, html};

use super::{Column, Source, Table, text};
use tumen_model::Namespace;
use tumen_proxy::routes::Routes;
use tumen_proxy::routes::certificate::{FAILURES, Failure};
use tumen_rpc::read;

const COLUMNS: [Column; 4] = [
    text("Host"),
    text("Why it has no new certificate"),
    text("Next attempt"),
    text("To try again now"),
];

/// The failures that concern `routes`, as far as the viewer may read their variables.
pub(super) async fn failed_orders(source: &Source, routes: &Routes) -> Markup {
    let hosts = routes.certified_hosts();
    if hosts.is_empty() {
        return html! {};
    }
    let list = read::variables(Some(Namespace::default()), FAILURES.to_string());
    let listed = source.read(list).await.map(|found| found.value);
    let (mut table, mut is_empty) = (Table::new(&COLUMNS, ""), true);
    for meta in listed.unwrap_or_default() {
        let read = read::variable(meta.namespace, meta.path.clone());
        let variable = source.read(read).await.ok().and_then(|found| found.value);
        let failure = variable.and_then(|variable| Failure::read(&variable.items));
        let is_shown = |one: &Failure| one.host.is_empty() || hosts.contains(one.host.as_str());
        let Some(failure) = failure.filter(is_shown) else {
            continue;
        };
        let cells = vec![
            html! { @if failure.host.is_empty() { "all" } @else { code { (failure.host) } } },
            html! { (failure.reason) },
            html! { (failure.retry_at.strftime("%F %T UTC")) },
            html! { code { "tumen var purge " (meta.path) } },
        ];
        table.row("", "bad", cells);
        is_empty = false;
    }
    html! { @if !is_empty { (table.render()) } }
}
