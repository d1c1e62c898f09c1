//! Further regions beside the simulated cluster, which is the region `global`.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hyper::Method;
use serde_json::Value;
use tokio::sync::watch;

use tumen_env::Env;

use crate::cluster::Cluster;
use crate::http::{Response, send_request};
use crate::invariants::InvariantChecker;
use crate::machine::{ClusterContext, Machine, Role, text};
use crate::secure::Security;
use crate::tokens::MANAGEMENT;

/// How long a region may take to give the response that a scenario waits for.
const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// A region whose servers `<name>1`, `<name>2`, … are also its clients. They copy tokens from `global`.
pub struct Region {
    pub machines: Vec<Machine>,
    /// The operator's machine.
    env: Env,
}

impl Region {
    /// [`boot`](Self::boot), and waits until it is ready.
    pub async fn start(cluster: &Cluster, name: &str, number: u8, servers: u8) -> Self {
        let region = Self::boot(cluster, name, number, servers).await;
        region.wait_until_ready().await;
        region
    }

    /// Starts a region in the network `10.<number>.0.0`. Only its first server is told to join `global`.
    pub async fn boot(cluster: &Cluster, name: &str, number: u8, servers: u8) -> Self {
        let ip = |n: u8| IpAddr::from([10, number, 0, n]);
        let invariants = InvariantChecker::new(cluster.trace.clone());
        let mut machines = Vec::new();
        for n in 1..=servers {
            let mut seeds: Vec<_> = (1..=servers)
                .map(|n| SocketAddr::new(ip(n), 4648))
                .collect();
            seeds.extend(cluster.context.seeds.first().filter(|_| n == 1));
            let context = ClusterContext {
                world: cluster.world().clone(),
                trace: cluster.trace.clone(),
                invariants: invariants.clone(),
                seeds,
                changes: watch::Sender::new(0),
                controls_access: cluster.controls_access(),
                security: Security::Open,
            };
            let role = Role::Server(servers);
            let mut machine = Machine::new(&context, &format!("{name}{n}"), ip(n), role);
            for (key, value) in [
                ("region", name),
                ("client.enabled", "true"),
                ("server.authoritative_region", "global"),
                ("acl.replication_token", MANAGEMENT),
            ] {
                machine.set(key, Some(text(value)));
            }
            machines.push(machine);
        }
        futures_util::future::join_all(machines.iter_mut().map(Machine::start)).await;
        let env = cluster.env.clone();
        Self { machines, env }
    }

    /// Waits until all its nodes are ready, and the management token is accepted.
    pub async fn wait_until_ready(&self) {
        let is_ready = |nodes: &Value| {
            let nodes = nodes.as_array().into_iter().flatten();
            nodes.filter(|node| node["Status"] == "ready").count() == self.machines.len()
        };
        self.wait_for("/v1/nodes", is_ready).await;
    }

    /// The http address of its last agent that runs.
    pub fn http(&self) -> SocketAddr {
        let up = self.machines.iter().rfind(|machine| machine.is_up());
        up.expect("an agent runs").http()
    }

    /// Sends one request to that agent.
    pub async fn call(&self, method: Method, path: &str, body: Value) -> Response {
        let limit = Duration::from_secs(60);
        let response = send_request(&self.env, self.http(), (method, path, body), limit).await;
        response.expect("the agent responds")
    }

    /// Reads a path until its response meets a condition, and returns that.
    pub async fn wait_for(&self, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let deadline = self.env.clock.now() + WAIT_TIMEOUT;
        loop {
            let body = self.call(Method::GET, path, Value::Null).await.body;
            if condition(&body) {
                return body;
            }
            assert!(self.env.clock.now() < deadline, "{path} stays {body}");
            self.env.clock.sleep(Duration::from_millis(250)).await;
        }
    }

    /// Cuts the links to all machines of the cluster; [`Cluster::heal`] restores them.
    pub fn cut_off(&self, cluster: &Cluster) {
        for own in &self.machines {
            for other in cluster.machines() {
                cluster.network().cut(&own.name, &other.name);
            }
        }
    }
}
