//! Searches objects by a part of their name or the beginning of their id.
//!
//! A single match redirects to its page; several matches are listed.

use maud::html;

use super::format::{badge, encoded};
use super::source::Source;
use super::table::{Column, Table, text};
use super::{PageError, PageResult, View};
use tumen_rpc::read;

/// The maximum number of listed matches per type.
const MATCHES_MAX: usize = 25;

/// A search result.
struct Match {
    kind: &'static str,
    address: String,
    name: String,
    status: &'static str,
    /// Whether the search text is the complete name or id.
    exact: bool,
}

/// `/ui/search?q=<words>`
pub(super) async fn search(source: &Source, words: &str) -> Result<PageResult, PageError> {
    // Text copied from a terminal often has quotes or an ellipsis around it.
    let words = words.trim_matches(|c: char| c.is_whitespace() || "\"'`…".contains(c));
    if words.is_empty() {
        return Ok(page(words, &[]).into());
    }
    let mut matches = by_name(source, words).await?;
    matches.extend(by_id(source, &words.to_ascii_lowercase()).await?);
    let mut exact = matches.iter().filter(|m| m.exact);
    if let (Some(only), None) = (exact.next(), exact.next()) {
        return Ok(PageResult::Redirect(only.address.clone()));
    }
    if let [only] = matches.as_slice() {
        return Ok(PageResult::Redirect(only.address.clone()));
    }
    Ok(page(words, &matches).into())
}

/// Finds jobs, clients and services by name.
async fn by_name(source: &Source, words: &str) -> Result<Vec<Match>, PageError> {
    let lower = words.to_lowercase();
    let is_match = |name: &str| name.to_lowercase().contains(&lower);
    let mut matches = Vec::new();
    let jobs = source.read(read::jobs(None)).await?.value;
    for (job, _) in jobs.iter() {
        if is_match(job.spec.id.as_str()) || is_match(&job.spec.name) {
            matches.push(Match {
                kind: "job",
                address: super::pages::job_address(&job.key()),
                name: job.spec.id.to_string(),
                status: job.status.as_str(),
                exact: job.spec.id.as_str() == words,
            });
        }
    }
    for node in source.read(read::nodes()).await?.value {
        if is_match(&node.name) {
            matches.push(Match {
                kind: "client",
                address: format!("/ui/clients/{}", node.id),
                name: node.name.clone(),
                status: node.status.as_str(),
                exact: node.name == words,
            });
        }
    }
    let mut services: Vec<String> = source
        .read(read::services(None))
        .await?
        .value
        .into_iter()
        .map(|s| s.name)
        .filter(|name| is_match(name))
        .collect();
    services.sort();
    services.dedup();
    matches.extend(services.into_iter().map(|name| Match {
        kind: "service",
        address: format!("/ui/services?q={}", encoded(&name)),
        status: "",
        // A job of the same name is preferred.
        exact: false,
        name,
    }));
    Ok(matches)
}

/// Finds objects by the beginning of their id.
async fn by_id(source: &Source, prefix: &str) -> Result<Vec<Match>, PageError> {
    let is_id = prefix.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-');
    if !is_id || prefix.len() > 36 {
        return Ok(Vec::new());
    }
    let mut matches = Vec::new();
    let mut add = |kind, noun: &str, id: String, status| {
        if id.starts_with(prefix) {
            matches.push(Match {
                kind,
                address: format!("/ui/{noun}/{id}"),
                exact: id == prefix,
                name: id,
                status,
            });
        }
    };
    for a in source.read(read::allocs(None)).await?.value {
        add(
            "allocation",
            "allocations",
            a.id.to_string(),
            a.client_status.as_str(),
        );
    }
    for n in source.read(read::nodes()).await?.value {
        add("client", "clients", n.id.to_string(), n.status.as_str());
    }
    for e in source.read(read::evals(None)).await?.value {
        add(
            "evaluation",
            "evaluations",
            e.id.to_string(),
            e.status.as_str(),
        );
    }
    let deployments = source.read(read::deployments(None)).await?;
    for d in deployments.value {
        add(
            "deployment",
            "deployments",
            d.id.to_string(),
            d.status.as_str(),
        );
    }
    Ok(matches)
}

fn page(words: &str, matches: &[Match]) -> View {
    const COLUMNS: [Column; 3] = [text("Name"), text("Type"), text("Status")];
    let mut table = Table::new(&COLUMNS, "No name or id matches.");
    let mut hidden = 0;
    for (n, m) in matches.iter().enumerate() {
        let before = matches[..n].iter().filter(|other| other.kind == m.kind);
        if before.count() >= MATCHES_MAX {
            hidden += 1;
            continue;
        }
        let cells = vec![
            html! { a href=(m.address) { (m.name) } },
            html! { (m.kind) },
            html! { @if !m.status.is_empty() { (badge(m.status)) } },
        ];
        table.row("", "", cells);
    }
    let content = html! {
        h1 { "Search" }
        @if words.is_empty() {
            p { "Type a name, or paste the beginning of an id, into the field above." }
        } @else {
            p { (matches.len()) " matches for “" (words) "”" }
            (table.render())
            @if hidden > 0 { p.empty { (hidden) " more are not shown." } }
        }
    };
    View::new("search", "Search").part("matches", content)
}
