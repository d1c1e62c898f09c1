//! Clusters with TLS: how their agents get certificates, and what operators do with them.
//!
//! Agents whose certificate has expired, or that were removed, are refused by the others. They join
//! again with a new token ([`Cluster::start`]).

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use hyper::Method;
use serde_json::{Value, json};

use tumen_agent::config::settings::{Place, Settings};
use tumen_env::sim::SimEntropy;
use tumen_env::tls::{Certificate, PemFile};
use tumen_env::{Entropy, Env};
use tumen_gossip::Key;
use tumen_model::cluster::member_name::MEMBER_ATTRIBUTE;
use tumen_model::{ClusterView, ConfigValue};

use crate::cluster::{Cluster, starts_old};
use crate::fault::{self, LEADER};
use crate::http::send_request;
use crate::invariants::{Disruption, InvariantChecker};
use crate::machine::{Machine, text};

/// The server that makes the certificates of a secure cluster.
pub(crate) const FIRST: &str = "s1";
/// Timeout of an operator's request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(200);
/// How long a removed agent may take to disappear.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long all agents may take to report that they have a certificate.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Certificates with a long life are not renewed during a run.
const LONG_LIFE: u64 = 900;

/// How the agents of a cluster recognise each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    Open,
    /// By certificates, which are valid for this many seconds.
    Secure {
        ttl: u64,
    },
    /// The cluster begins as an open one, and becomes a secure one while it runs.
    BecomesSecure,
}

impl Security {
    /// That of the cluster of a seed. Old agents have no TLS.
    pub fn of(seed: u64) -> Self {
        let rng = SimEntropy::named(seed, "security");
        match rng.range(0..8) {
            _ if starts_old(seed) => Self::Open,
            0 | 1 => Self::Secure {
                ttl: rng.range(60..120),
            },
            2 => Self::Secure { ttl: LONG_LIFE },
            3 => Self::BecomesSecure,
            _ => Self::Open,
        }
    }

    pub fn is_secure(self) -> bool {
        matches!(self, Self::Secure { .. })
    }

    /// Whether agents still accept each other if a clock is wrong by this much. Certificates are renewed
    /// when a third of their life is left.
    pub fn tolerates(self, seconds: i64) -> bool {
        match self {
            Self::Secure { ttl } => seconds.unsigned_abs() < ttl / 3,
            Self::Open | Self::BecomesSecure => true,
        }
    }

    /// Adds the settings of an agent with this address.
    pub(crate) fn configure(self, mut settings: Settings, ip: IpAddr) -> Settings {
        if let Self::Secure { ttl } = self {
            let ip = ip.to_string();
            let ttl = format!("{ttl}s");
            for (key, value) in [
                ("secure", "true"),
                ("certificate_ttl", &ttl),
                ("addresses.http", &ip),
            ] {
                settings.set(key, text(value), Place::Flag("sim"));
            }
        }
        settings
    }
}

/// When the certificate of a machine's agent expires, in Unix nanoseconds. `None`: it has none.
fn expiry(env: &Env) -> Option<i64> {
    let file = PemFile::read_in(env, Path::new("/data/tls/agent.pem")).ok()?;
    let certificate = Certificate::read(file.certificates().ok()?.first()?);
    let expires = certificate.ok()?.not_after.as_nanosecond();
    i64::try_from(expires).ok()
}

/// Notes when the certificate of a client has expired: others refuse it from then on.
pub(crate) async fn watch_certificate(env: Env, invariants: InvariantChecker, name: String) {
    while let Some(left) = expiry(&env).map(|at| at - env.clock.wall())
        && left > 0
    {
        env.clock
            .sleep(Duration::from_nanos(left.unsigned_abs()))
            .await;
    }
    invariants.disruption_started(Disruption::Machine(name));
}

impl Machine {
    /// When the certificate of its agent expires, in Unix nanoseconds. `None`: it has none.
    pub fn certificate_expiry(&self) -> Option<i64> {
        expiry(&self.env)
    }

    /// Whether its agent has a certificate.
    fn has_certificate(&self) -> bool {
        expiry(&self.env).is_some()
    }

    /// Whether the other agents refuse this one. Servers renew their certificates themselves.
    pub fn is_refused(&self) -> bool {
        let expired = || expiry(&self.env).is_some_and(|at| at <= self.env.clock.wall());
        self.is_secure() && (self.removed || !self.is_server() && expired())
    }
}

impl Cluster {
    /// Starts the first server of a secure cluster, which makes its certificates.
    pub(crate) async fn start_first(&mut self) {
        let seeds = self.context.seeds.iter();
        let seeds = seeds.map(|seed| text(&seed.to_string())).collect();
        let first = self.machine_mut(FIRST);
        first.set("server.retry_join", None);
        first.start().await;
        first.set("server.retry_join", Some(ConfigValue::List(seeds)));
    }

    /// Gives tokens to all machines but the first, so that they can join a secure cluster at once.
    pub(crate) async fn prepare_all(&mut self) {
        for kind in ['s', 'c'] {
            let mut names = self.names(kind);
            names.retain(|name| name != FIRST);
            let mut token = None;
            while token.is_none() {
                // There may be no leader yet.
                self.env.clock.sleep(RETRY).await;
                token = self.join_token(kind == 's', names.len()).await;
            }
            for name in names {
                let token = token.as_deref().map(text);
                self.machine_mut(&name).set("join_token", token);
            }
        }
    }

    /// Gives a machine a token if it needs one to join a secure cluster. Returns whether it can start.
    pub(crate) async fn prepare_join(&mut self, name: &str) -> bool {
        let name = &self.resolve(name);
        let machine = self.machine(name);
        let is_member = machine.has_certificate() && !machine.is_refused();
        let is_other = |m: &Machine| m.name != *name && m.has_certificate();
        // Without others, it makes the certificates.
        if !machine.is_secure() || is_member || !self.machines().any(is_other) {
            return true;
        }
        let Some(token) = self.join_token(machine.is_server(), 1).await else {
            self.trace.add(name, "gets no join token");
            return false;
        };
        let machine = self.machine_mut(name);
        machine.set("join_token", Some(text(&token)));
        machine.removed = false;
        true
    }

    /// Creates a token with which `uses` agents can join. `None`: no member of the cluster does it now.
    pub async fn join_token(&self, server: bool, uses: usize) -> Option<String> {
        let role = if server { "server" } else { "client" };
        let wanted = json!({"Role": role, "Uses": uses, "TTL": "1h"});
        let members = self.machines().filter(|m| m.is_up() && m.has_certificate());
        for member in members {
            let request = (Method::PUT, "/v1/operator/join-token", wanted.clone());
            let response = send_request(&self.env, member.http(), request, REQUEST_TIMEOUT).await;
            let token = response
                .ok()
                .and_then(|r| Some(r.body["Token"].as_str()?.to_owned()));
            if token.is_some() {
                return token;
            }
        }
        None
    }
}

/// Takes a client out of a secure cluster: it must disappear within seconds. Then its agent is stopped.
pub(crate) async fn remove_client(cluster: &mut Cluster, name: &str) {
    let view = cluster.view();
    let nodes = view.nodes();
    let node = nodes.iter().find(|node| node.name == name);
    let Some((id, member)) =
        node.and_then(|node| Some((node.id, node.attributes.get(MEMBER_ATTRIBUTE)?)))
    else {
        return;
    };
    let invariants = cluster.invariants.clone();
    invariants.disruption_started(Disruption::Machine(name.to_owned()));
    // Without a response it is unknown whether the agent was removed.
    cluster.machine_mut(name).removed = true;
    let path = format!("/v1/node/{id}/remove");
    let agent = cluster.machine(LEADER).http();
    let request = (Method::PUT, path.as_str(), Value::Null);
    let response = send_request(&cluster.env, agent, request, REQUEST_TIMEOUT).await;
    let status = response.map_or(0, |response| response.status);
    let what = format!("removes {name}: {status}");
    cluster.trace.add("op", what);
    cluster.env.clock.sleep(REMOVAL_TIMEOUT).await;
    let nodes = cluster.view().nodes();
    let is_left = nodes
        .iter()
        .any(|node| node.attributes.get(MEMBER_ATTRIBUTE) == Some(member));
    if status == 200 && is_left {
        let what = "is still a node although its agent was removed";
        cluster.trace.fail(name, what);
    }
    cluster.kill(name).await;
}

/// Replaces the key that encrypts the gossip. An agent that misses it could not return, so all have to
/// answer at each step.
pub(crate) async fn replace_gossip_key(cluster: &Cluster) {
    let agent = cluster.machine(LEADER).http();
    let everybody = cluster.machines().count() as u64;
    let send = async |action: &str, key: &str| {
        let (method, body) = match action {
            "list" => (Method::GET, Value::Null),
            _ => (Method::PUT, json!({"Key": key})),
        };
        let path = format!("/v1/agent/keyring/{action}");
        let request = (method, path.as_str(), body);
        let response = send_request(&cluster.env, agent, request, REQUEST_TIMEOUT).await;
        let answer = response.ok().filter(|response| response.status == 200);
        let answer = answer.filter(|answer| answer.body["NumNodes"] == everybody);
        let what = match &answer {
            Some(_) => format!("{action} gossip key"),
            None => format!("{action} gossip key: not all agents answer"),
        };
        cluster.trace.add("op", what);
        answer.map(|answer| answer.body)
    };
    let mut new = vec![0; 32];
    cluster.env.entropy.fill(&mut new);
    let new = Key::new(new).expect("keys may have 32 bytes").text();
    let Some(known) = send("list", "").await else {
        return;
    };
    let old = known["Keys"]
        .as_object()
        .into_iter()
        .flat_map(|keys| keys.keys());
    let removals = old.map(|old| ("remove", old.as_str()));
    let steps = [("install", new.as_str()), ("use", new.as_str())];
    for (action, key) in steps.into_iter().chain(removals) {
        if send(action, key).await.is_none() {
            return;
        }
    }
}

/// Changes the configuration of an agent of an open cluster: it becomes a member of the secure one.
pub(crate) fn make_member(machine: &mut Machine) {
    machine.set("tls.rpc_upgrade_mode", Some(text("true")));
    machine.set("secure", Some(text("true")));
}

/// Restarts an agent of an open cluster with a certificate. The first one makes that of all.
pub(crate) async fn secure(cluster: &mut Cluster, name: &str) {
    let name = &cluster.resolve(name);
    if cluster.context.security != Security::BecomesSecure || cluster.machine(name).is_secure() {
        return;
    }
    let is_first = !cluster.machines().any(Machine::has_certificate);
    let machine = cluster.machine(name);
    let server = machine.is_server();
    let token = match is_first {
        true if !server => return,
        true => None,
        false => match cluster.join_token(server, 1).await {
            None => return,
            token => token,
        },
    };
    let machine = cluster.machine_mut(name);
    make_member(machine);
    machine.set("join_token", token.as_deref().map(text));
    machine.resume();
    machine.stop().await;
    machine.start().await;
}

/// Gives certificates to the agents that have none yet, and requires TLS.
pub async fn secure_all(cluster: &mut Cluster) {
    if cluster.context.security != Security::BecomesSecure {
        return;
    }
    let until = cluster.env.clock.now() + CHANGE_TIMEOUT;
    let mut last = String::new();
    while cluster.env.clock.now() < until {
        fault::start_all(cluster).await;
        let servers = cluster.names('s').into_iter();
        for name in servers.chain(cluster.names('c')).collect::<Vec<_>>() {
            secure(cluster, &name).await;
        }
        let request = (Method::PUT, "/v1/operator/tls/require", Value::Null);
        let agent = cluster.machine(FIRST).http();
        match send_request(&cluster.env, agent, request, REQUEST_TIMEOUT).await {
            Ok(response) if response.status == 200 => {
                cluster.trace.add("op", "requires TLS");
                return;
            }
            Ok(response) => last = response.body.to_string(),
            Err(error) => last = error,
        }
        cluster.env.clock.sleep(Duration::from_secs(1)).await;
    }
    let what = format!("TLS cannot be required: {last}");
    cluster.trace.fail("scenario", what);
}
