//! The page of the servers: leader, Raft cluster, and members of the gossip.

use std::time::Duration;

use maud::{Markup, html};

use super::format::{badge, client_link, counted, facts};
use super::{Action, Column, Command, PageError, Source, Table, View, actions, number, text};
use tumen_env::timeout;
use tumen_model::{Member, MemberStatus, Members, NodeId};
use tumen_rpc::api::{ClusterHealth, RaftView, ServerHealth};
use tumen_rpc::{ApiError, read};

/// Only the leader knows the health of servers, and the page must not wait for one.
const HEALTH_MAX: Duration = Duration::from_secs(1);

/// `/ui/servers`
pub(crate) async fn servers(source: &Source) -> Result<View, PageError> {
    let raft = source.read(read::raft()).await.map(|reply| reply.value);
    let health = timeout(
        &*source.ui.env.clock,
        HEALTH_MAX,
        source.read(read::cluster_health()),
    )
    .await;
    let health = health.ok().and_then(Result::ok).map(|reply| reply.value);
    let of_servers = health.as_ref().map_or(&[][..], |health| &health.servers);
    let members = source.members();
    Ok(View::new("servers", "Servers")
        .part("head", head(raft.as_ref().ok(), health.as_ref(), &members))
        .part("raft", raft_table(raft, &members, of_servers))
        .part("members", member_table(&members)))
}

fn head(raft: Option<&RaftView>, health: Option<&ClusterHealth>, members: &Members) -> Markup {
    let leader = raft.and_then(|raft| {
        let leader = raft.leader?;
        let server = raft.servers.iter().find(|s| s.leader);
        Some((server.map_or(String::new(), |s| s.name.clone()), leader))
    });
    let count = |status| members.values().filter(|m| m.status == status).count();
    html! {
        h1 { "Servers" }
        (facts(&[
            ("Leader", html! {
                @match leader {
                    Some((name, addr)) => { (name) " " code { (addr) } },
                    None => { (badge("none known")) },
                }
            }),
            ("Term", html! { @if let Some(raft) = raft { (raft.term) } @else { "–" } }),
            ("Failure tolerance", html! {
                @if let Some(health) = health { (counted(health.failure_tolerance.into(), "server")) } @else { "–" }
            }),
            ("Members alive", html! { (count(MemberStatus::Alive)) " of " (members.len()) }),
            ("Members failed", html! { (count(MemberStatus::Failed)) }),
        ]))
    }
}

fn raft_table(
    raft: Result<RaftView, ApiError>,
    members: &Members,
    health: &[ServerHealth],
) -> Markup {
    const COLUMNS: [Column; 9] = [
        text("Name"),
        text("Role"),
        text("Gossip"),
        text("Health"),
        number("Entries behind"),
        number("Last contact"),
        text("Address"),
        text("Id"),
        text("Actions"),
    ];
    let raft = match raft {
        Ok(raft) => raft,
        Err(error) => {
            return html! {
                h2 { "Raft" }
                p.warning { "The Raft cluster does not respond: " (error) }
            };
        }
    };
    let mut table = Table::new(&COLUMNS, "No servers yet.");
    let newest = health
        .iter()
        .map(|one| one.last_index)
        .max()
        .unwrap_or_default();
    for s in &raft.servers {
        let own = health.iter().find(|one| one.id == s.id);
        let lead = (s.voter && !s.leader).then(|| {
            Action::put(
                "Make leader",
                format!("/v1/operator/raft/transfer-leadership?id={}", s.id),
                serde_json::json!({}),
                Command::new("operator raft transfer-leadership").flag("peer-id", s.id),
            )
        });
        let seen = members.get(&s.id).map_or("not seen", |m| m.status.as_str());
        let role = html! {
            @if s.leader { (badge("leader")) " " }
            @if s.voter { (badge("voter")) } @else { (badge("learner")) }
        };
        let cells = vec![
            html! { (s.name) },
            role,
            badge(seen),
            badge(own.map_or(
                "unknown",
                |own| if own.healthy { "healthy" } else { "unhealthy" },
            )),
            html! { @if let Some(own) = own { (newest - own.last_index) } @else { "–" } },
            html! {
                @if let Some(own) = own.filter(|_| !s.leader) { (last_contact(own.last_contact)) } @else { "–" }
            },
            html! { code.id { (s.addr) } },
            html! { code.id title=(s.id) { (s.id.to_string()[..8]) } },
            actions("/ui/servers", lead.as_slice()),
        ];
        table.row(format!("raft-{}", s.id), "", cells);
    }
    html! { h2 { "Raft" } (table.render()) }
}

/// How long ago the leader has heard from a server.
fn last_contact(age: Duration) -> String {
    match age.as_secs() {
        0 => format!("{} ms ago", age.as_millis()),
        _ => format!("{} ago", super::format::span(age)),
    }
}

/// All members: failed ones first, and servers before clients.
fn member_table(members: &Members) -> Markup {
    const COLUMNS: [Column; 6] = [
        text("Name"),
        text("Status"),
        text("Role"),
        text("Gossip address"),
        text("Datacenter"),
        text("Version"),
    ];
    let mut sorted: Vec<&Member> = members.values().collect();
    sorted.sort_by_key(|m| {
        let alive = m.status == MemberStatus::Alive;
        (alive, m.record.server.is_none(), &m.record.name)
    });
    let mut table = Table::new(&COLUMNS, "No members.");
    for m in sorted {
        let record = &m.record;
        let roles = html! {
            @if record.server.is_some() { "server" }
            @if record.server.is_some() && record.client { ", " }
            @if record.client { "client" }
        };
        let name = match record.server {
            // A client-only member has the id of its node.
            None => client_link(NodeId(record.id), &record.name),
            Some(_) => html! { (record.name) "." (record.region) },
        };
        let cells = vec![
            name,
            badge(m.status.as_str()),
            roles,
            html! { code { (record.serf_addr) } },
            html! { (record.datacenter) },
            html! { (record.build) },
        ];
        table.row(format!("member-{}", record.id), "", cells);
    }
    html! { h2 { "Gossip" } (table.render()) }
}
