//! The page with the files of an allocation.

use maud::{Markup, html};

use super::format::{ago, encoded};
use super::{Column, PageError, PageRequest, Source, Table, View, alloc, number, paged, text};
use tumen_model::{AllocId, Capability, Purpose};
use tumen_rpc::{NodeRequest, NodeResponse, Query, read};

/// `/ui/files/<allocation>?path=<directory>`
pub(crate) async fn files(
    source: &Source,
    id: &str,
    request: &PageRequest,
) -> Result<View, PageError> {
    const COLUMNS: [Column; 5] = [
        text("Name"),
        number("Bytes"),
        text("Mode"),
        text("Modified"),
        text("Copy"),
    ];
    let alloc = alloc::find(source, id).await?;
    // The client of this agent checks no rights: this read does.
    let purpose = Some(Purpose::UseIn(alloc.namespace.clone(), Capability::ReadFs));
    let query = |read| Query {
        purpose,
        ..Query::stale(read)
    };
    let node = read::node(alloc.node_id)
        .send(&*source.ui.api, query)
        .await?
        .value;
    let node =
        node.ok_or_else(|| PageError::NotFound("Its client is no longer registered.".to_string()))?;
    let (id, dir) = (alloc.id, request.text("path").trim_end_matches('/'));
    let list = NodeRequest::List {
        alloc: id,
        path: format!("{dir}/"),
    };
    let (mut files, empty) = match source.request(&node, list).await {
        Ok(NodeResponse::Files(files)) => (files, "The directory is empty.".to_string()),
        Ok(_) => (
            Vec::new(),
            "Unexpected response from the client.".to_string(),
        ),
        Err(reason) => (Vec::new(), reason),
    };
    files.sort_by(|a, b| (!a.is_dir, &a.name).cmp(&(!b.is_dir, &b.name)));
    let paged = paged(files, request);
    let mut table = Table::new(&COLUMNS, empty.as_str());
    for file in &paged.rows {
        let path = format!("{dir}/{}", file.name);
        let content = format!("/ui/v1/client/fs/cat/{id}?path={}", encoded(&path));
        let cells = vec![
            if file.is_dir {
                dir_link(id, &path, &file.name)
            } else {
                html! { a href=(content) { (file.name) } }
            },
            html! { @if !file.is_dir { (file.size) } },
            html! { code.id { (file.mode) } },
            ago(source.now(), file.modified),
            html! { @if !file.is_dir { a href=(content) download=(file.name) { "Download" } } },
        ];
        table.row("", "", cells);
    }
    let parts: Vec<_> = dir.split('/').collect();
    let command = alloc::command(&alloc, "fs")
        .arg(id.short())
        .arg(format!("{dir}/"));
    let content = html! {
        h2 { @for (at, name) in parts.iter().enumerate() { (dir_link(id, &parts[..=at].join("/"), name)) " " } }
        (table.render()) (paged.links)
        p.about { "The same in a terminal: " (command) }
    };
    Ok(View::new("allocations", alloc.name.clone())
        .part("head", alloc::head(&alloc, "files"))
        .part("files", content))
}

fn dir_link(alloc: AllocId, path: &str, name: &str) -> Markup {
    html! { a href={ "/ui/files/" (alloc) "?path=" (encoded(path)) } { (name) "/" } }
}
