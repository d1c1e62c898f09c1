//! The part of Consul's HTTP API with which programs find services: catalog and health, read-only.
//!
//! **Owns** its paths, parameters, JSON and blocking queries. **Does not** own a port: the HTTP server
//! of the agent accepts the requests, with all guards of its own API, and names their callers.
//!
//! All requests share one [`copy`] of the catalog, which the agent reads with its own rights. What a
//! caller sees of it is decided by the servers ([`rights`]).

mod answer;
mod copy;
mod error;
mod json;
mod request;
mod rights;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderValue, Request, Response, StatusCode, header};
use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::answer::{Answer, View};
use self::copy::{CatalogCopy, Snapshot};
use self::error::ConsulError;
use self::request::{Endpoint, Question};
use self::rights::Rights;
use tumen_env::{Env, timeout_at};
use tumen_model::catalog::CatalogNode;
use tumen_model::{Access, Caller, Index};
use tumen_rpc::{AclStatus, Api, Query, read};

/// The version of Consul that is reported: the oldest that jobs of Nomad ask for.
pub const COMPATIBLE_VERSION: &str = "1.8.0";

/// Names the parameters that had no effect, as on the agent's own API.
const WARNING_HEADER: &str = "x-tumen-warning";

/// The agent that serves the API.
pub struct LocalAgent {
    pub node: CatalogNode,
    pub is_server: bool,
    /// Only while it says `Disabled` are the servers not asked for the rights of callers.
    pub acl_status: watch::Receiver<AclStatus>,
}

/// Builds a response. The server calls it when there is memory for one.
pub type Respond = Box<dyn FnOnce() -> Response<Bytes> + Send>;

/// Answers requests.
pub struct ConsulApi {
    env: Env,
    /// The cluster, without any rights.
    api: Arc<dyn Api>,
    /// The cluster, with the rights of the agent.
    own_api: Arc<dyn Api>,
    agent: LocalAgent,
    copy: CatalogCopy,
}

impl ConsulApi {
    /// `api` has no rights of its own; `own_api` has those of the agent.
    pub fn new(env: &Env, api: Arc<dyn Api>, own_api: Arc<dyn Api>, agent: LocalAgent) -> Self {
        Self {
            copy: CatalogCopy::new(env, own_api.clone()),
            env: env.clone(),
            api,
            own_api,
            agent,
        }
    }

    /// Follows the catalog while somebody asks for it, until `token` is cancelled.
    pub async fn run(&self, token: CancellationToken) {
        token.run_until_cancelled(self.copy.follow(&token)).await;
    }

    /// Waits until a request can be answered.
    pub async fn answer(self: Arc<Self>, request: Request<()>, caller: Caller) -> Respond {
        let prepared = match Question::parse(&request) {
            Ok(question) => self.prepare(question, caller).await,
            Err(error) => Err(error),
        };
        prepared.unwrap_or_else(|error| Box::new(move || error.into_response()))
    }

    async fn prepare(
        self: Arc<Self>,
        question: Question,
        caller: Caller,
    ) -> Result<Respond, ConsulError> {
        let mut rights = Rights::new(self.api.clone(), caller, self.agent.acl_status.clone());
        let subject = match &question.endpoint {
            Endpoint::Catalog(subject) => subject.clone(),
            Endpoint::Leader => {
                let leader = self.servers(true).await?.pop().unwrap_or_default();
                return Ok(plain(&question, leader.into()));
            }
            Endpoint::Peers => return Ok(plain(&question, self.servers(false).await?.into())),
            Endpoint::Agent => {
                rights.learn([Access::ReadNodes]).await?;
                let agent = json::agent(&self.agent, rights.reads_nodes());
                return Ok(plain(&question, agent));
            }
        };
        // Somebody without a valid token does not make the agent follow the catalog.
        rights.learn([Access::SignedIn]).await?;
        let mut copy = self.copy.subscribe();
        let mut snapshot = copy.current().await?;
        let is_too_old = |max| snapshot.age(self.env.clock.now()) > max;
        let is_consistent = question.consistent || question.max_stale.is_some_and(is_too_old);
        if is_consistent {
            snapshot = copy.consistent(subject.service()).await?;
        }
        let agent = &self.agent.node;
        let digest = |snapshot: &Snapshot, rights: &Rights| {
            let view = View::new(snapshot, rights, &question, agent);
            let body = view.answer(&subject)?.body;
            Ok::<_, ConsulError>(body.map(Sha256::digest))
        };
        rights.learn(subject.needs(&snapshot)).await?;
        // An index above that of the catalog is from another agent, or from before a restart.
        if (subject.changed_at(&snapshot)..=snapshot.index).contains(&question.index) {
            let known = digest(&snapshot, &rights)?;
            let deadline = self.env.clock.now() + self.with_jitter(question.wait);
            while let Ok(next) = timeout_at(&*self.env.clock, deadline, copy.next()).await {
                let before = subject.changed_at(&snapshot);
                snapshot = next;
                if subject.changed_at(&snapshot) != before {
                    rights.learn(subject.needs(&snapshot)).await?;
                    if digest(&snapshot, &rights)? != known {
                        break;
                    }
                }
            }
            // The token may have been revoked meanwhile.
            rights.forget();
            rights.learn(subject.needs(&snapshot)).await?;
        }
        Ok(Box::new(move || {
            let view = View::new(&snapshot, &rights, &question, &self.agent.node);
            let Answer { body, is_empty } = match view.answer(&subject) {
                Ok(answer) => answer,
                Err(error) => return error.into_response(),
            };
            // The index of a service that the caller does not see would tell that it exists.
            let index = if is_empty {
                snapshot.index
            } else {
                subject.changed_at(&snapshot)
            };
            let mut response = response(&question, body);
            self.describe(&mut response, &snapshot, index, is_consistent);
            response
        }))
    }

    /// Adds up to a sixteenth, so that many clients do not return at once.
    fn with_jitter(&self, wait: Duration) -> Duration {
        wait + self.env.entropy.jitter(wait / 16)
    }

    /// The addresses of the servers. Everybody may know them, as on the agent's own API.
    async fn servers(&self, only_leader: bool) -> Result<Vec<String>, ConsulError> {
        let raft = read::raft().send(&*self.own_api, Query::stale).await?.value;
        let servers = raft.servers.iter().filter(|s| s.leader || !only_leader);
        Ok(servers.map(|server| server.addr.to_string()).collect())
    }

    /// Adds the headers of a read. Consul's Go client fails without the first three.
    fn describe(&self, to: &mut Response<Bytes>, of: &Snapshot, index: Index, is_consistent: bool) {
        let age = of.age(self.env.clock.now()).as_millis();
        let known_leader = if of.knows_leader() { "true" } else { "false" };
        let consistency = if is_consistent { "consistent" } else { "stale" };
        for (name, value) in [
            ("x-consul-index", HeaderValue::from(index)),
            (
                "x-consul-knownleader",
                HeaderValue::from_static(known_leader),
            ),
            (
                "x-consul-lastcontact",
                u64::try_from(age).unwrap_or(u64::MAX).into(),
            ),
            (
                "x-consul-effective-consistency",
                HeaderValue::from_static(consistency),
            ),
        ] {
            to.headers_mut().insert(name, value);
        }
    }
}

/// A response that does not come from the catalog.
fn plain(question: &Question, value: serde_json::Value) -> Respond {
    let response = response(question, Some(value.to_string().into_bytes()));
    Box::new(move || response)
}

/// A response with this JSON; without any, its status is 404.
fn response(question: &Question, json: Option<Vec<u8>>) -> Response<Bytes> {
    let is_found = json.is_some();
    let mut response = Response::new(Bytes::from(json.unwrap_or_default()));
    if is_found {
        let kind = HeaderValue::from_static("application/json");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
    } else {
        *response.status_mut() = StatusCode::NOT_FOUND;
    }
    let headers = response.headers_mut();
    if question.cached {
        headers.insert("x-cache", HeaderValue::from_static("HIT"));
        headers.insert(header::AGE, HeaderValue::from(0));
    }
    for name in &question.unknown {
        let text = format!("the parameter \"{}\" has no effect", name.escape_default());
        headers.extend(
            HeaderValue::from_str(&text)
                .map(|text| (header::HeaderName::from_static(WARNING_HEADER), text)),
        );
    }
    response
}
