//! The audit log: a line for each request that changes something.
//!
//! It is written after the request was performed and before its response is sent.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::{Method, StatusCode, header};
use axum::response::Response;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};

use super::context::Ctx;
use super::error::HttpError;
use super::identity;
use tumen_dto::Rfc3339Time;
use tumen_model::Caller;
use tumen_model::Timestamp;
use tumen_model::error_chain;
use tumen_model::glob;
use tumen_rpc::{Query, read};

/// Where the lines go.
pub trait AuditSink: Send + Sync {
    /// Writes a line. If `line` is empty, only checks whether one can be written.
    fn write(&self, line: String) -> BoxFuture<'_, std::io::Result<()>>;
}

/// Requests that are not logged: those that match all three lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditFilter {
    /// Paths, with `*` for any text.
    pub endpoints: Vec<String>,
    pub methods: Vec<String>,
    pub stages: Vec<String>,
}

/// The only stage of a request that is logged.
const STAGE: &str = "OperationComplete";

impl AuditFilter {
    fn excludes(&self, method: &Method, path: &str) -> bool {
        let has = |list: &[String], text: &str| list.iter().any(|pattern| glob(pattern, text));
        has(&self.endpoints, path)
            && has(&self.methods, method.as_str())
            && has(&self.stages, STAGE)
    }
}

/// The audit log of an agent. Clones share it.
#[derive(Clone)]
pub struct Audit {
    pub sink: Arc<dyn AuditSink>,
    /// Whether requests fail that cannot be logged.
    pub enforced: bool,
    pub filters: Vec<AuditFilter>,
}

/// A request that is being performed.
pub(super) struct Entry {
    auth: Value,
    request: Value,
}

impl Audit {
    /// Starts the line for a request; `None` if it is not logged. An error refuses it.
    pub(super) async fn begin(
        &self,
        ctx: &Ctx,
        from: SocketAddr,
    ) -> Result<Option<Entry>, HttpError> {
        let excluded = |filter: &AuditFilter| filter.excludes(&ctx.method, &ctx.path);
        if !changes(&ctx.method, &ctx.path) || self.filters.iter().any(excluded) {
            return Ok(None);
        }
        if self.enforced
            && let Err(error) = self.sink.write(String::new()).await
        {
            return Err(unwritable("nothing was done", &error));
        }
        // Before the request is performed: it may delete the token.
        let auth = caller(ctx).await;
        let text = |name| ctx.headers.get(name).and_then(|value| value.to_str().ok());
        let id = ctx.app.env.entropy.uuid().to_string();
        let request = json!({
            "id": id,
            "operation": ctx.method.as_str(),
            "endpoint": ctx.path,
            "namespace": { "id": ctx.namespace().as_str() },
            "request_meta": {
                "remote_address": from.to_string(),
                "user_agent": text(header::USER_AGENT).unwrap_or_default(),
            },
            "node_meta": { "ip": ctx.app.agent.info().http_addr.to_string() },
        });
        Ok(Some(Entry { auth, request }))
    }

    /// Writes the line. If that fails although it is enforced, the response is replaced. `error`: the
    /// text of a response that is one.
    pub(super) async fn complete(
        &self,
        ctx: &Ctx,
        entry: Entry,
        response: Response,
        error: &str,
    ) -> Response {
        let env = &ctx.app.env;
        let now: Rfc3339Time = Timestamp(env.clock.wall()).into();
        let event = json!({
            "created_at": now,
            "event_type": "audit",
            "payload": {
                "id": env.entropy.uuid(),
                "stage": STAGE,
                "type": "audit",
                "timestamp": now,
                "version": 1,
                "auth": entry.auth,
                "request": entry.request,
                "response": { "status_code": response.status().as_u16(), "error": error.trim() },
            },
        });
        let Err(error) = self.sink.write(format!("{event}\n")).await else {
            return response;
        };
        let text = error_chain(&error);
        tracing::error!(target: "http", error = text, "could not write to the audit log");
        if self.enforced {
            return unwritable("the request was performed", &error).into_response();
        }
        response
    }
}

fn unwritable(what: &str, error: &std::io::Error) -> HttpError {
    let text = format!("could not write to the audit log, {what}: {error}");
    HttpError::new(StatusCode::INTERNAL_SERVER_ERROR, text)
}

/// The owner of the request's token, without its secret; null if access is not controlled.
async fn caller(ctx: &Ctx) -> Value {
    if !ctx.app.agent.info().acl_enabled {
        return Value::Null;
    }
    let query = |read| Query {
        caller: match &ctx.caller {
            Caller::Anonymous => identity::page_viewer(&ctx.headers),
            named => named.clone(),
        },
        ..Query::stale(read)
    };
    let Ok(reply) = read::acl_own_token().send(&*ctx.app.api, query).await else {
        return json!({ "accessor_id": "", "name": "unknown token" });
    };
    let Some(token) = reply.value else {
        return json!({ "accessor_id": "anonymous", "name": "Anonymous Token" });
    };
    let created: Rfc3339Time = token.create_time.into();
    json!({
        "accessor_id": token.accessor,
        "name": token.name,
        "global": token.global,
        "create_time": created,
    })
}

/// Whether a request may change something.
fn changes(method: &Method, path: &str) -> bool {
    let reads = [
        "/v1/search",
        "/v1/search/fuzzy",
        "/v1/jobs/parse",
        "/v1/validate/job",
    ];
    if method == Method::GET || method == Method::HEAD || method == Method::OPTIONS {
        let in_alloc = path.starts_with("/v1/client/allocation/");
        return in_alloc && (path.ends_with("/exec") || path.ends_with("/gc"))
            || path == "/v1/client/gc"
            || path.starts_with("/v1/job/") && path.ends_with("/action");
    }
    let plans = path.starts_with("/v1/job/") && path.ends_with("/plan");
    !plans && !reads.contains(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_are_logged() {
        for (method, path, logged) in [
            (Method::GET, "/v1/jobs", false),
            (Method::PUT, "/v1/jobs", true),
            (Method::POST, "/v1/job/web/plan", false),
            (Method::DELETE, "/v1/job/web", true),
            (Method::POST, "/v1/search", false),
            (Method::GET, "/v1/client/allocation/1/exec", true),
            (Method::GET, "/v1/client/allocation/1/stats", false),
            (Method::GET, "/v1/job/web/action", true),
            (Method::POST, "/ui/sign-in", true),
        ] {
            assert_eq!(changes(&method, path), logged, "{method} {path}");
        }
    }

    #[test]
    fn a_filter_excludes_what_matches_all_its_lists() {
        let list = |items: &[&str]| items.iter().map(|s| (*s).to_owned()).collect();
        let filter = AuditFilter {
            endpoints: list(&["/v1/var/*"]),
            methods: list(&["PUT"]),
            stages: list(&["*"]),
        };
        assert!(filter.excludes(&Method::PUT, "/v1/var/a"));
        assert!(!filter.excludes(&Method::DELETE, "/v1/var/a"));
        assert!(!filter.excludes(&Method::PUT, "/v1/jobs"));
        let received = AuditFilter {
            stages: list(&["OperationReceived"]),
            ..filter
        };
        assert!(!received.excludes(&Method::PUT, "/v1/var/a"));
    }
}
