//! The pages of namespaces, host volumes and tokens.

use maud::{Markup, html};
use serde_json::json;

use super::format::{ago, client_link, encoded, or_dash, span};
use super::{
    Action, Column, PageError, PageRequest, Source, Table, View, actions, body, paged, text,
};
use crate::model::Namespace;
use crate::model::acl::{AclObjects, AclRead};
use crate::rpc::{Body, Read};

const NAMESPACES: &str = "/ui/namespaces";
const VOLUMES: &str = "/ui/volumes";
const TOKENS: &str = "/ui/tokens";

fn view(title: &str, content: Markup) -> View {
    let head = html! {
        h1 { (title) }
        div.tabs {
            @for (name, to) in [("Namespaces", NAMESPACES), ("Volumes", VOLUMES), ("Tokens", TOKENS)] {
                a href=(to) aria-current=[(name == title).then_some("page")] { (name) }
            }
        }
    };
    View::new("settings", title)
        .part("head", head)
        .part("list", content)
}

fn delete(back: &str, target: String, command: String, ends: String) -> Markup {
    actions(
        back,
        &[Action::put("Delete", target, json!({}), command)
            .delete()
            .ends(ends)],
    )
}

/// `/ui/namespaces`
pub(in crate::ui) async fn namespaces(source: &Source) -> Result<View, PageError> {
    const COLUMNS: [Column; 4] = [
        text("Name"),
        text("Description"),
        text("Quota"),
        text("Actions"),
    ];
    let mut table = Table::new(&COLUMNS, "No namespaces.");
    for one in body!(source.read(Read::Namespaces).await?, Namespaces) {
        let (name, path) = (&one.name, encoded(one.name.as_str()));
        let delete = delete(
            NAMESPACES,
            format!("/v1/namespace/{path}"),
            format!("tumen namespace delete {name}"),
            format!("This deletes the namespace {name}, if it is empty."),
        );
        let cells = vec![
            html! { a href={ "/ui/jobs?namespace=" (path) } { (name) } },
            or_dash(&one.description),
            or_dash(&one.quota),
            html! { @if *name != Namespace::default() { (delete) } },
        ];
        table.row(format!("namespace-{name}"), "", cells);
    }
    let create = Action::put(
        "Create",
        "/v1/namespace".into(),
        json!({}),
        "tumen namespace apply NAME".into(),
    );
    let create = create
        .field("/Name", "name")
        .field("/Description", "description")
        .ends("If a namespace has this name, it loses its quota and rules.".into());
    Ok(view(
        "Namespaces",
        html! { (actions(NAMESPACES, &[create])) (table.render()) },
    ))
}

/// `/ui/volumes`
pub(in crate::ui) async fn volumes(
    source: &Source,
    request: &PageRequest,
) -> Result<View, PageError> {
    const COLUMNS: [Column; 5] = [
        text("Name"),
        text("Client"),
        text("Path"),
        text("Access"),
        text("Actions"),
    ];
    let nodes = body!(source.read(Read::Nodes).await?, Nodes);
    let all = nodes.iter().flat_map(|node| {
        node.host_volumes
            .iter()
            .map(move |(name, volume)| (node, name, volume))
    });
    let paged = paged(all.collect(), request);
    let mut table = Table::new(
        &COLUMNS,
        html! { "No host volumes. Try: " code { "tumen volume init" } },
    );
    for (node, name, volume) in paged.rows {
        let created = node.created_volumes.iter().find(|one| one.name == *name);
        let delete = created.map(|one| {
            let (id, namespace) = (one.id, encoded(&one.namespace));
            delete(
                VOLUMES,
                format!("/v1/volume/host/{id}?namespace={namespace}"),
                format!("tumen volume delete -type=host -namespace={namespace} {id}"),
                format!(
                    "This deletes the volume {name} on {} with its data.",
                    node.name
                ),
            )
        });
        let cells = vec![
            html! { (name) },
            client_link(node.id, &node.name),
            html! { code { (volume.path) } },
            html! { @if volume.read_only { "read" } @else { "read, write" } },
            delete.unwrap_or_else(|| html! { span.soft { "in the agent's configuration" } }),
        ];
        table.row(format!("volume-{}-{name}", node.id), "", cells);
    }
    Ok(view("Volumes", html! { (table.render()) (paged.links) }))
}

/// `/ui/tokens`. It never shows their secrets.
pub(in crate::ui) async fn tokens(
    source: &Source,
    request: &PageRequest,
) -> Result<View, PageError> {
    const COLUMNS: [Column; 6] = [
        text("Name"),
        text("Accessor"),
        text("Policies and roles"),
        text("Created"),
        text("Valid for"),
        text("Actions"),
    ];
    if !source.ui.agent.info().acl_enabled {
        return Ok(view(
            "Tokens",
            html! { p.empty { "Access is not controlled. To change that: " code { "tumen operator secure" } } },
        ));
    }
    let paged = match &source.read(Read::Acl(AclRead::Tokens)).await?.body {
        Body::Acl(objects) if let AclObjects::Tokens(tokens) = &**objects => {
            paged(tokens.clone(), request)
        }
        other => return Err(crate::ui::unexpected(other).into()),
    };
    let mut table = Table::new(&COLUMNS, "No tokens.");
    for token in &paged.rows {
        let (id, now) = (token.accessor, source.now());
        let rights: Vec<_> = token
            .policies
            .iter()
            .chain(token.roles.iter().map(|role| &role.name))
            .map(String::as_str)
            .collect();
        let cells = vec![
            or_dash(&token.name),
            html! { code { (id) } },
            html! { @if token.management { "management" } @else { (rights.join(", ")) } },
            ago(now, token.create_time),
            html! { @if token.expires.is_set() { (span(token.expires.since(now))) } @else { "unlimited" } },
            delete(
                TOKENS,
                format!("/v1/acl/token/{id}"),
                format!("tumen acl token delete {id}"),
                format!(
                    "Whoever uses the token {:?} loses its rights at once.",
                    token.name
                ),
            ),
        ];
        table.row(format!("token-{id}"), "", cells);
    }
    let create = html! { p.soft { "To create one: " code { "tumen acl token create -name=NAME -policy=POLICY" } } };
    Ok(view(
        "Tokens",
        html! { (table.render()) (paged.links) (create) },
    ))
}
