//! One operator: registers, reads and dispatches jobs, writes and reads variables, and creates, uses
//! and deletes tokens.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use hyper::Method;
use serde_json::{Value, json};

use tumen_env::sim::SimEntropy;
use tumen_env::{Entropy, Env};

use crate::history::{Event, History, Operation};
use crate::http::{Response, send_request, send_request_with};
use crate::jobs::{
    LIMITED, READER, READER_VARIABLE, batch, everywhere, limited, namespace, on_cores, on_port,
    parameterized, periodic, reader, service, version,
};
use crate::launches::{Dispatches, INTERVAL, PARAMETERIZED, PERIODIC};
use crate::load::{JOBS, VARIABLES};
use crate::tokens::{MIN_TTL, Tokens, Use};
use crate::trace::Trace;

/// Jobs that compete for ports or for a quota. They are written at once, so that their plans compete, too.
const RIVALS: [[&str; 2]; 2] = [["port", "rival"], LIMITED];

/// How many idempotency tokens all operators share.
const TOKENS: u64 = 12;

/// An operator on a machine of its own.
pub struct Operator {
    pub name: String,
    pub env: Env,
    pub rng: SimEntropy,
    pub trace: Trace,
    pub agents: Vec<SocketAddr>,
    /// The number of clients.
    pub clients: u32,
    pub history: History,
    pub dispatches: Dispatches,
    /// `None`: access is not controlled.
    pub tokens: Option<Tokens>,
    /// The last value that was written.
    pub values: Arc<AtomicU64>,
}

impl Operator {
    /// Sends requests until it is cancelled.
    pub async fn work(self) {
        loop {
            let pause = self.rng.range(20..1_500);
            self.env.clock.sleep(Duration::from_millis(pause)).await;
            let name = JOBS[self.rng.range(0..JOBS.len() as u64) as usize];
            let agent = self.agents[self.rng.range(0..self.agents.len() as u64) as usize];
            let limit = Duration::from_millis(self.rng.range(500..12_000));
            match self.rng.range(0..6) {
                0 => match RIVALS.iter().find(|pair| pair.contains(&name)) {
                    Some(pair) => {
                        let [first, second] = pair.map(|name| self.write(name, agent, limit));
                        tokio::join!(first, second);
                    }
                    None => self.write(name, agent, limit).await,
                },
                1 => self.use_variable(agent, limit).await,
                2 => self.dispatch(agent, limit).await,
                3 if self.tokens.is_some() => self.use_token(agent, limit).await,
                _ => self.read(name, agent, limit).await,
            }
        }
    }

    /// Reads or writes a variable, or rotates the key that encrypts them while all are written.
    async fn use_variable(&self, agent: SocketAddr, limit: Duration) {
        // Every change of the reader's variable restarts its tasks.
        let path = match self.rng.range(0..2) {
            0 => READER_VARIABLE,
            _ => VARIABLES[self.rng.range(0..VARIABLES.len() as u64) as usize],
        };
        match self.rng.range(0..10) {
            0 => {
                let target = "/v1/operator/keyring/rotate?full";
                let request = (Method::PUT, target, Value::Null);
                let rotated = AtomicBool::new(false);
                let rotate = async {
                    self.send("keyring", agent, request, limit, |_| None).await;
                    rotated.store(true, Ordering::Relaxed);
                };
                let write = async |path| {
                    while !rotated.load(Ordering::Relaxed) {
                        self.write_variable(path, agent, limit).await;
                        // The next write would hide a wrong value.
                        self.read_variable(path, agent, limit).await;
                    }
                };
                tokio::join!(rotate, join_all(VARIABLES.map(write)));
            }
            1..5 => self.write_variable(path, agent, limit).await,
            _ => self.read_variable(path, agent, limit).await,
        }
    }

    async fn read_variable(&self, path: &str, agent: SocketAddr, limit: Duration) {
        let target = format!("/v1/var/{path}");
        let request = (Method::GET, target.as_str(), Value::Null);
        self.send(path, agent, request, limit, read_variable).await;
    }

    pub async fn write_variable(&self, path: &str, agent: SocketAddr, limit: Duration) {
        let value = self.values.fetch_add(1, Ordering::Relaxed) + 1;
        let target = format!("/v1/var/{path}");
        let body = json!({"Items": {"value": value.to_string()}});
        let request = (Method::PUT, target.as_str(), body);
        let written = |response: &Response| match response.status {
            200 => Some(Operation::Wrote {
                value,
                index: number(&response.body["ModifyIndex"]),
            }),
            _ => None,
        };
        self.send(path, agent, request, limit, written).await;
    }

    /// Creates a token, or uses or deletes one.
    async fn use_token(&self, agent: SocketAddr, limit: Duration) {
        let Some(tokens) = &self.tokens else {
            return;
        };
        let now = || self.env.clock.wall();
        match (self.rng.range(0..6), tokens.draw(&self.rng)) {
            (0, _) | (_, None) => {
                let mut new = json!({"Name": "t", "Type": "management"});
                if self.rng.range(0..2) == 0 {
                    new["ExpirationTTL"] = format!("{}s", self.rng.range(MIN_TTL..10)).into();
                }
                let request = (Method::PUT, "/v1/acl/token", new);
                let created = |response: &Response| {
                    let text = |key: &str| response.body[key].as_str();
                    let expires = text("ExpirationTime").map(parse_time);
                    if let (Some(accessor), Some(secret)) = (text("AccessorID"), text("SecretID")) {
                        tokens.add(accessor, secret, expires);
                    }
                    None
                };
                self.send("token", agent, request, limit, created).await;
            }
            (1, Some(token)) => {
                tokens.deleting(&token.secret, now());
                let target = format!("/v1/acl/token/{}", token.accessor);
                let request = (Method::DELETE, target.as_str(), Value::Null);
                let deleted = |response: &Response| {
                    if response.status == 200 {
                        tokens.deleted(&token.secret, now());
                    }
                    None
                };
                self.send("token", agent, request, limit, deleted).await;
            }
            (_, Some(token)) => {
                let began = now();
                let request = (Method::GET, "/v1/acl/tokens", Value::Null);
                let response =
                    send_request_with(&token.secret, &self.env, agent, request, limit).await;
                let permitted = match response.map_or(0, |response| response.status) {
                    200 => true,
                    403 => false,
                    _ => return,
                };
                let ended = now();
                tokens.used(
                    &token.secret,
                    Use {
                        began,
                        ended,
                        permitted,
                    },
                );
            }
        }
    }

    /// Dispatches a job with a token that has perhaps been used before.
    async fn dispatch(&self, agent: SocketAddr, limit: Duration) {
        let token = format!("token-{}", self.rng.range(0..TOKENS));
        let target = format!("/v1/job/{PARAMETERIZED}/dispatch?idempotency_token={token}");
        let request = (Method::PUT, target.as_str(), json!({}));
        let dispatched = |response: &Response| {
            if let Some(job) = response.body["DispatchedJobID"].as_str() {
                self.dispatches.add(&token, job);
            }
            None
        };
        self.send(PARAMETERIZED, agent, request, limit, dispatched)
            .await;
    }

    async fn write(&self, name: &str, agent: SocketAddr, limit: Duration) {
        let value = self.values.fetch_add(1, Ordering::Relaxed) + 1;
        let job = with_value(self.random_job(name, value), value);
        let request = (Method::PUT, "/v1/jobs", json!({"Job": job}));
        let registered = |response: &Response| match response.status {
            200 => Some(Operation::Wrote {
                value,
                index: number(&response.body["JobModifyIndex"]),
            }),
            _ => None,
        };
        self.send(name, agent, request, limit, registered).await;
    }

    async fn read(&self, name: &str, agent: SocketAddr, limit: Duration) {
        let path = format!("/v1/job/{name}?namespace={}", namespace(name));
        let request = (Method::GET, path.as_str(), Value::Null);
        let read = |response: &Response| match response.status {
            200 => read_result(response),
            404 => Some(Operation::ReadMissing),
            _ => None,
        };
        self.send(name, agent, request, limit, read).await;
    }

    async fn send(
        &self,
        name: &str,
        agent: SocketAddr,
        request: (Method, &str, Value),
        limit: Duration,
        result_of: impl FnOnce(&Response) -> Option<Operation>,
    ) {
        let description = format!("{} {name} of {}", request.0, agent.ip());
        let began = self.env.clock.now();
        let response = send_request(&self.env, agent, request, limit).await;
        let ended = self.env.clock.now();
        let what = response.as_ref().ok().and_then(result_of);
        let result = match (&what, &response) {
            (Some(what), _) => format!("{what:?}"),
            (None, Ok(response)) => format!("{} {}", response.status, response.body),
            (None, Err(error)) => error.clone(),
        };
        self.trace
            .add(&self.name, format!("{description}: {result}"));
        if let Some(what) = what {
            let job = name.to_owned();
            self.history.add(Event {
                job,
                began,
                ended,
                operation: what,
            });
        }
    }

    /// A job with random parameters.
    fn random_job(&self, name: &str, value: u64) -> Value {
        let count = 1 + self.rng.range(0..4) as u32;
        let job = match name {
            // Together, the two jobs have at most one instance per node, so both can be placed.
            "port" => {
                let max = (self.clients - 1).max(1);
                on_port(
                    service(name, count.min(max), json!({"kill_after": "300ms"})),
                    8080,
                )
            }
            "rival" => {
                let port = if self.clients > 1 { 8080 } else { 8081 };
                let job = on_port(service(name, 1, json!({})), port);
                match self.rng.range(0..4) {
                    cores @ 1..=2 => on_cores(job, cores),
                    _ => job,
                }
            }
            "flaky" => {
                let run_for = format!("{}ms", self.rng.range(100..9_000));
                service(name, 1, json!({"run_for": run_for, "exit_code": 1}))
            }
            "work" => batch(name, count, "4s"),
            READER => reader(count),
            "shop" | "stock" => limited(name, count),
            PERIODIC => periodic(name, INTERVAL),
            "agent" | "sweep" => everywhere(name),
            PARAMETERIZED => parameterized(name),
            name => service(name, count, json!({"kill_after": "300ms"})),
        };
        // A new version that only changes the job's meta keeps its tasks, including completed ones.
        if name != "work" && self.rng.range(0..2) == 0 {
            job
        } else {
            version(job, value)
        }
    }
}

/// Adds the value by which the history identifies this write.
pub fn with_value(mut job: Value, value: u64) -> Value {
    job["Meta"] = json!({"value": value.to_string()});
    job
}

/// The result of reading a job.
pub fn read_result(response: &Response) -> Option<Operation> {
    let value = response.body["Meta"]["value"].as_str()?.parse().ok()?;
    let index = number(&response.body["JobModifyIndex"]);
    Some(Operation::Read { value, index })
}

/// The result of reading a variable.
pub fn read_variable(response: &Response) -> Option<Operation> {
    match response.status {
        200 => Some(Operation::Read {
            value: response.body["Items"]["value"].as_str()?.parse().ok()?,
            index: number(&response.body["ModifyIndex"]),
        }),
        404 => Some(Operation::ReadMissing),
        _ => None,
    }
}

/// A time in a response, in Unix nanoseconds.
fn parse_time(text: &str) -> i64 {
    let time: jiff::Timestamp = text.parse().expect("a time");
    time.as_nanosecond() as i64
}

/// An index in a response.
pub fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}
