//! The pages of namespaces and host volumes, and what they share with those of tokens.

use std::sync::Arc;

use maud::{Markup, html};
use serde_json::json;

use super::format::{client_link, encoded, or_dash};
use super::{
    Action, Column, Command, Field, PageError, PageRequest, Source, Table, View, actions, paged,
    text,
};
use tumen_model::{Namespace, Node};
use tumen_rpc::read;

const NAMESPACES: &str = "/ui/namespaces";
const VOLUMES: &str = "/ui/volumes";
pub(super) const TOKENS: &str = "/ui/tokens";

/// With more clients, the one for a volume is typed and not chosen from a list.
const CHOICES_MAX: usize = 100;

pub(super) fn view(title: &str, buttons: Markup, content: Markup) -> View {
    let head = html! {
        h1 { (title) }
        div.tabs role="navigation" aria-label="Settings" {
            @for (name, to) in [("Namespaces", NAMESPACES), ("Volumes", VOLUMES), ("Tokens", TOKENS)] {
                a href=(to) aria-current=[(name == title).then_some("page")] { (name) }
            }
        }
    };
    View::new("settings", title)
        .part("head", head)
        .part("actions", buttons)
        .part("list", content)
}

pub(super) fn delete(back: &str, target: String, command: Command, ends: String) -> Markup {
    actions(
        back,
        &[Action::put("Delete", target, json!({}), command)
            .delete()
            .ends(ends)],
    )
}

/// `/ui/namespaces`
pub(crate) async fn namespaces(source: &Source) -> Result<View, PageError> {
    const COLUMNS: [Column; 4] = [
        text("Name"),
        text("Description"),
        text("Quota"),
        text("Actions"),
    ];
    let mut table = Table::new(&COLUMNS, "No namespaces.");
    for one in source.read(read::namespaces()).await?.value {
        let (name, path) = (&one.name, encoded(one.name.as_str()));
        let delete = delete(
            NAMESPACES,
            format!("/v1/namespace/{path}"),
            Command::new("namespace delete").arg(name),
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
    let command = Command::new("namespace apply")
        .optional(" -description=", "/Description", "TEXT")
        .field(" ", "/Name", "NAME");
    let create = Action::put("Create", "/v1/namespace/{name}".into(), json!({}), command)
        .only_new()
        .field(Field::text("/Name", "Name"))
        .field(Field::text("/Description", "Description").optional());
    Ok(view(
        "Namespaces",
        actions(NAMESPACES, &[create]),
        table.render(),
    ))
}

/// `/ui/volumes`
pub(crate) async fn volumes(source: &Source, request: &PageRequest) -> Result<View, PageError> {
    const COLUMNS: [Column; 5] = [
        text("Name"),
        text("Client"),
        text("Path"),
        text("Access"),
        text("Actions"),
    ];
    let nodes = source.read(read::nodes()).await?.value;
    let all = nodes.iter().flat_map(|node| {
        node.host_volumes
            .iter()
            .map(move |(name, volume)| (node, name, volume))
    });
    let paged = paged(all.collect(), request);
    let mut table = Table::new(&COLUMNS, "No host volumes.");
    for (node, name, volume) in paged.rows {
        let created = node.created_volumes.iter().find(|one| one.name == *name);
        let delete = created.map(|one| {
            let (id, namespace) = (one.id, encoded(&one.namespace));
            delete(
                VOLUMES,
                format!("/v1/volume/host/{id}?namespace={namespace}"),
                Command::new("volume delete -type=host")
                    .namespace(&one.namespace.as_str().into())
                    .arg(id),
                match one.plugin.as_str() {
                    "" => format!(
                        "This deletes the volume {name} on {}. Its directory stays.",
                        node.name
                    ),
                    _ => format!(
                        "This deletes the volume {name} on {} with its data.",
                        node.name
                    ),
                },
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
    let namespaces = source.read(read::namespaces()).await?.value;
    let create = create_volume(&nodes, namespaces.iter().map(|one| &one.name).collect());
    let list = html! { (table.render()) (paged.links) };
    Ok(view("Volumes", actions(VOLUMES, &[create]), list))
}

fn create_volume(nodes: &[Arc<Node>], mut namespaces: Vec<&Namespace>) -> Action {
    const NAME: &str = "/Volume/Name";
    const NAMESPACE: &str = "/Volume/Namespace";
    const NODE: &str = "/Volume/NodeID";
    namespaces.sort_by_key(|name| **name != Namespace::default());
    let namespaces = namespaces
        .iter()
        .map(|name| (name.to_string(), name.to_string()));
    let ready = nodes.iter().filter(|node| node.is_ready());
    let mut clients: Vec<_> = ready
        .map(|node| (node.id.to_string(), node.name.clone()))
        .collect();
    clients.sort_by(|(_, a), (_, b)| a.cmp(b));
    let client = if clients.len() > CHOICES_MAX {
        Field::text(NODE, "Id of the client").optional()
    } else {
        clients.insert(
            0,
            (String::new(), "the one with the fewest volumes".to_string()),
        );
        Field::one_of(NODE, "Client", clients)
    };
    let command = Command::shell(r#"printf '%s = "%s"\n'"#)
        .field(" name ", NAME, "NAME")
        .field(" namespace ", NAMESPACE, "NAMESPACE")
        .optional(" node_id ", NODE, "ID")
        .text(" | tumen volume create -");
    Action::put(
        "Create",
        "/v1/volume/host/create".into(),
        json!({}),
        command,
    )
    .about("A host volume is a directory on one client, which jobs mount by its name.".into())
    .field(Field::text(NAME, "Name"))
    .field(Field::one_of(NAMESPACE, "Namespace", namespaces.collect()))
    .field(client)
}
