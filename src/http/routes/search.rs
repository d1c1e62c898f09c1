//! `/v1/search`: finds ids by prefix, and names by any part of them.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::Response;

use crate::context::Ctx;
use crate::error::HttpError;
use crate::respond::Meta;
use tumen_dto::misc::{
    FuzzyMatch, FuzzySearchRequest, FuzzySearchResponse, SearchRequest, SearchResponse,
};
use tumen_model::{ConfigValue, Job, Namespace};
use tumen_rpc::{TypedRead, read};

use super::{node, scaling, volume};

/// The maximum number of ids per context in a response.
const MATCHES_MAX: usize = 20;

/// The shortest text that is searched for in names.
const TEXT_MIN: usize = 2;

/// All contexts, in the order of Nomad's error message.
const CONTEXTS: [&str; 12] = [
    "allocs",
    "jobs",
    "nodes",
    "node_pools",
    "evals",
    "deployment",
    "plugins",
    "volumes",
    "scaling_policy",
    "vars",
    "namespaces",
    "host_volumes",
];

/// Contexts whose ids are UUIDs. They are skipped if the prefix cannot start a UUID.
const UUID_CONTEXTS: [&str; 4] = ["allocs", "nodes", "evals", "deployment"];

/// `/v1/search` and below.
pub(super) async fn search(ctx: &Ctx, tail: Option<&str>) -> Result<Response, HttpError> {
    ctx.require_put()?;
    match tail {
        None => {}
        Some("fuzzy") => return fuzzy(ctx).await,
        Some(_) => return Err(HttpError::no_such_path()),
    }
    let request: SearchRequest = ctx.decode()?;
    let mut wanted = contexts(&request.context)?;
    if wanted.len() > 1 {
        wanted.retain(|c| !UUID_CONTEXTS.contains(c) || is_uuid_prefix(&request.prefix));
    }
    let mut response = SearchResponse::default();
    let mut meta = node::built_in();
    let mut denied = 0;
    for context in &wanted {
        let (ids, read) = match ids(ctx, context).await {
            Err(error) if error.status == StatusCode::FORBIDDEN => {
                denied += 1;
                continue;
            }
            found => found?,
        };
        if let Some(read) = read {
            meta.index = meta.index.max(read.index);
            meta.contact = read.contact;
        }
        let mut found: Vec<String> = ids
            .into_iter()
            .filter(|id| id.starts_with(&request.prefix))
            .collect();
        found.sort();
        response
            .truncations
            .insert(context.to_string(), found.len() > MATCHES_MAX);
        found.truncate(MATCHES_MAX);
        response
            .matches
            .insert(context.to_string(), (!found.is_empty()).then_some(found));
    }
    if denied == wanted.len() {
        return Err(HttpError::denied());
    }
    response.index = meta.index;
    response.known_leader = meta.contact.is_some_and(|(known, _)| known);
    ctx.json(&response, meta)
}

/// The contexts that a request asks for.
fn contexts(wanted: &str) -> Result<Vec<&'static str>, HttpError> {
    if wanted == "all" {
        return Ok(CONTEXTS.to_vec());
    }
    let found = CONTEXTS.into_iter().find(|context| *context == wanted);
    found.map(|context| vec![context]).ok_or_else(|| {
        HttpError::failed(format!(
            "context must be one of [{}] or 'all' for all contexts; got \"{wanted}\"",
            CONTEXTS.join(" ")
        ))
    })
}

/// `/v1/search/fuzzy`
async fn fuzzy(ctx: &Ctx) -> Result<Response, HttpError> {
    let request: FuzzySearchRequest = ctx.decode()?;
    let length = request.text.chars().count();
    if length < TEXT_MIN {
        return Err(HttpError::failed(format!(
            "fuzzy search query must be at least {TEXT_MIN} characters, got {length}"
        )));
    }
    let wanted = contexts(&request.context)?;
    let mut found = Matches {
        text: request.text.to_lowercase(),
        by_context: BTreeMap::new(),
    };
    let (mut meta, mut denied) = (node::built_in(), 0);
    for context in &wanted {
        match found.read(ctx, context).await {
            Ok(Some(read)) => {
                meta.index = meta.index.max(read.index);
                meta.contact = read.contact;
            }
            Ok(None) => {}
            Err(error) if error.status == StatusCode::FORBIDDEN => denied += 1,
            Err(error) => return Err(error),
        }
    }
    if denied == wanted.len() {
        return Err(HttpError::denied());
    }
    let mut response = FuzzySearchResponse {
        index: meta.index,
        known_leader: meta.contact.is_some_and(|(known, _)| known),
        ..FuzzySearchResponse::default()
    };
    for context in wanted {
        response.truncations.insert(context.to_string(), false);
    }
    for (context, mut matches) in found.by_context {
        // Names that begin with the text come first.
        matches.sort_by_key(|(at, one)| (*at, one.id.clone(), one.scope.clone()));
        matches.dedup();
        if matches.len() > MATCHES_MAX {
            response.truncations.insert(context.to_string(), true);
        }
        let matches = matches.into_iter().take(MATCHES_MAX);
        let matches = matches.map(|(_, one)| one).collect();
        response.matches.insert(context.to_string(), matches);
    }
    ctx.json(&response, meta)
}

/// The names that contain a text, with its position.
struct Matches {
    /// In small letters.
    text: String,
    by_context: BTreeMap<&'static str, Vec<(usize, FuzzyMatch)>>,
}

impl Matches {
    fn look_at(&mut self, context: &'static str, name: &str, scope: &[&str]) {
        if let Some(at) = name.to_lowercase().find(&self.text) {
            let found = FuzzyMatch {
                id: name.to_string(),
                scope: scope.iter().map(|part| (*part).to_string()).collect(),
            };
            self.by_context
                .entry(context)
                .or_default()
                .push((at, found));
        }
    }

    /// Reads the objects of a context that have names. `None`: there are none.
    async fn read(&mut self, ctx: &Ctx, context: &str) -> Result<Option<Meta>, HttpError> {
        let namespace = namespaces(ctx);
        let mut meta = None;
        match context {
            "allocs" => {
                for alloc in objects(ctx, read::allocs(namespace), &mut meta).await? {
                    let scope = [alloc.namespace.as_str(), &alloc.id.to_string()];
                    self.look_at("allocs", &alloc.name, &scope);
                }
            }
            "jobs" => {
                let jobs = objects(ctx, read::jobs(namespace), &mut meta).await?;
                jobs.iter().for_each(|(job, _)| self.look_at_job(job));
            }
            "nodes" => {
                for node in objects(ctx, read::nodes(), &mut meta).await? {
                    let id = node.id.to_string();
                    self.look_at("nodes", &node.name, &[&id]);
                    self.look_at("classes", &node.node_class, &[&id]);
                }
            }
            "node_pools" => {
                for pool in objects(ctx, read::pools(), &mut meta).await? {
                    self.look_at("node_pools", &pool.name, &[]);
                }
            }
            "namespaces" => {
                for one in newer_objects(ctx, read::namespaces(), &mut meta).await? {
                    self.look_at("namespaces", one.name.as_str(), &[]);
                }
            }
            "vars" => {
                let all = read::variables(namespace, String::new());
                for one in newer_objects(ctx, all, &mut meta).await? {
                    self.look_at("vars", &one.path, &[one.namespace.as_str()]);
                }
            }
            _ => {}
        }
        Ok(meta)
    }

    /// Looks at a job, and at all that has a name in it.
    fn look_at_job(&mut self, job: &Job) {
        let (namespace, id) = (job.spec.namespace.as_str(), job.spec.id.as_str());
        self.look_at("jobs", &job.spec.name, &[namespace, id]);
        for group in &job.spec.groups {
            self.look_at("groups", &group.name, &[namespace, id]);
            let of_group = [namespace, id, &group.name];
            for service in &group.services {
                self.look_at("services", &service.name, &of_group);
            }
            for task in &group.tasks {
                self.look_at("tasks", &task.name, &of_group);
                let of_task = [namespace, id, &group.name, &task.name];
                for service in &task.services {
                    self.look_at("services", &service.name, &of_task);
                }
                for (context, option) in [("images", "image"), ("commands", "command")] {
                    if let Some(ConfigValue::String(text)) = task.config.get(option) {
                        self.look_at(context, text, &of_task);
                    }
                }
            }
        }
    }
}

fn is_uuid_prefix(text: &str) -> bool {
    text.len() <= 36 && text.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-')
}

/// Reads the objects of a context, and sets `meta`.
async fn objects<T>(
    ctx: &Ctx,
    read: TypedRead<T>,
    meta: &mut Option<Meta>,
) -> Result<T, HttpError> {
    let reply = ctx.read_now(read).await?;
    *meta = Some(Meta::from(&reply));
    Ok(reply.value)
}

/// [`objects`] that a server of an older version does not know; then there are none.
async fn newer_objects<T>(
    ctx: &Ctx,
    read: TypedRead<Vec<T>>,
    meta: &mut Option<Meta>,
) -> Result<Vec<T>, HttpError> {
    match objects(ctx, read, meta).await {
        Err(error) if error.status == StatusCode::BAD_REQUEST => Ok(Vec::new()),
        found => found,
    }
}

/// All ids in a context.
async fn ids(ctx: &Ctx, context: &str) -> Result<(Vec<String>, Option<Meta>), HttpError> {
    if context == "scaling_policy" {
        let (ids, meta) = scaling::policy_ids(ctx).await?;
        return Ok((ids, Some(meta)));
    }
    if context == "host_volumes" {
        let (volumes, meta) = volume::read(ctx).await?;
        return Ok((texts(volumes.iter().map(|v| &v.id)), Some(meta)));
    }
    let namespace = namespaces(ctx);
    let mut meta = None;
    let ids = match context {
        "allocs" => {
            let all = objects(ctx, read::allocs(namespace), &mut meta).await?;
            texts(all.iter().map(|a| a.id))
        }
        "jobs" => {
            let all = objects(ctx, read::jobs(namespace), &mut meta).await?;
            texts(all.iter().map(|(j, _)| j.spec.id.clone()))
        }
        "nodes" => {
            let all = objects(ctx, read::nodes(), &mut meta).await?;
            texts(all.iter().map(|n| n.id))
        }
        "node_pools" => {
            let all = objects(ctx, read::pools(), &mut meta).await?;
            texts(all.iter().map(|p| &p.name))
        }
        "vars" => {
            let all =
                newer_objects(ctx, read::variables(namespace, String::new()), &mut meta).await?;
            texts(all.iter().map(|v| &v.path))
        }
        "evals" => {
            let all = objects(ctx, read::evals(namespace), &mut meta).await?;
            texts(all.iter().map(|e| e.id))
        }
        "namespaces" => {
            let all = newer_objects(ctx, read::namespaces(), &mut meta).await?;
            texts(all.iter().map(|n| &n.name))
        }
        "deployment" => {
            let all = objects(ctx, read::deployments(namespace), &mut meta).await?;
            texts(all.iter().map(|d| d.id))
        }
        _ => Vec::new(),
    };
    Ok((ids, meta))
}

fn texts(ids: impl Iterator<Item = impl ToString>) -> Vec<String> {
    ids.map(|id| id.to_string()).collect()
}

/// The namespace to search; `None`: all.
fn namespaces(ctx: &Ctx) -> Option<Namespace> {
    Some(ctx.namespace_with_body()).filter(|name| name.as_str() != "*")
}
