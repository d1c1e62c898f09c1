//! The ingress for requests from outside of the cluster: HTTP, HTTPS and TCP, to the services that ask
//! for [`routes`](super::routes).
//!
//! **Owns** the listeners, their certificates, and the current routes.

mod acme;
mod certificates;
mod challenge;
mod changes;
mod connection;
mod request;
mod steps;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};

use super::balance::Balancer;
use super::connector::Direct;
use super::forward::Forwarder;
use super::routes::{Problem, Routes};
use tumen_env::tls::{ClientConfig, ServerConfig};
use tumen_env::{Env, Listener, TaskSet};
use tumen_model::traffic::EntryPoint;
use tumen_rpc::api::{Api, read};

use acme::Acme;
pub use acme::AcmeConfig;
use certificates::Certificates;
pub use challenge::{Challenge, DnsWebhook};
use changes::Changes;
use steps::Steps;

/// How many connections a listener has at once. Others wait.
const CONNS_MAX: usize = 10_000;
/// How long to wait after a connection could not be accepted: there are too many open files.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// What all connections share.
struct Ingress {
    env: Env,
    api: Arc<dyn Api>,
    tasks: TaskSet,
    routes: watch::Sender<Arc<Routes>>,
    forwarder: Forwarder,
    /// For TCP routes.
    balancer: Balancer,
    steps: Steps,
    certificates: Arc<Certificates>,
    tls_for_http: Arc<ServerConfig>,
    tls_for_tcp: Arc<ServerConfig>,
    /// The port to which requests without TLS are redirected.
    https_port: Option<u16>,
}

/// The listeners of an ingress, and where it gets certificates.
#[derive(Default)]
pub struct Settings {
    pub listeners: Vec<(EntryPoint, Box<dyn Listener>)>,
    pub acme: Option<AcmeConfig>,
    /// Verifies instances that speak HTTPS; `None`: with the authorities that the machine trusts.
    pub backend_tls: Option<ClientConfig>,
}

/// Serves requests until `tasks` is shut down, with the services of the cluster behind `api`.
pub async fn run(env: Env, api: Arc<dyn Api>, settings: Settings, tasks: TaskSet) {
    let entries = || settings.listeners.iter().map(|(entry, _)| entry);
    let https = entries().find(|entry| entry.name == EntryPoint::HTTPS);
    let routes = watch::Sender::default();
    let certificates = Arc::new(Certificates::new(&env, routes.subscribe()));
    let connector = Direct {
        env: env.clone(),
        tls: settings.backend_tls.map(Arc::new),
    };
    let ingress = Arc::new(Ingress {
        forwarder: Forwarder::new(&env, connector, &tasks),
        balancer: Balancer::default(),
        steps: Steps::new(&env),
        tls_for_http: certificates.config(&[b"h2", b"http/1.1"]),
        tls_for_tcp: certificates.config(&[]),
        https_port: https.map(|entry| entry.port),
        tasks: tasks.clone(),
        certificates,
        routes,
        api,
        env,
    });
    tasks.spawn_cancellable("ingress routes", ingress.clone().follow_services());
    if entries().any(|entry| entry.name != EntryPoint::HTTP) {
        ingress.provide_certificates(settings.acme);
    }
    for (entry, listener) in settings.listeners {
        let name = format!("ingress port {}", entry.port);
        tasks.spawn_cancellable(name, ingress.clone().accept(Arc::new(entry), listener));
    }
    tasks.token().cancelled().await;
    tasks.wait_all().await;
}

impl Ingress {
    /// Updates the routes whenever a service has changed.
    async fn follow_services(self: Arc<Self>) {
        let read = read::services(None);
        let mut changes = Changes::new(&self.env, self.api.clone(), read);
        loop {
            let routes = Arc::new(Routes::new(&changes.next().await));
            let before = self.routes.send_replace(routes.clone());
            report(&before, &routes);
        }
    }

    /// Follows the certificates in the cluster, and orders those that are missing.
    fn provide_certificates(self: &Arc<Self>, acme: Option<AcmeConfig>) {
        let own = self.clone();
        let follow = async move { own.certificates.follow(&own.env, &own.api).await };
        self.tasks.spawn_cancellable("ingress certificates", follow);
        if let Some(config) = acme {
            let acme = Acme {
                env: self.env.clone(),
                api: self.api.clone(),
                config: Arc::new(config),
                certificates: self.certificates.clone(),
                routes: self.routes.subscribe(),
            };
            self.tasks.spawn_cancellable("ingress acme", acme.run());
        }
    }

    async fn accept(self: Arc<Self>, entry: Arc<EntryPoint>, listener: Box<dyn Listener>) {
        let room = Arc::new(Semaphore::new(CONNS_MAX));
        loop {
            let permit = room.clone().acquire_owned().await;
            match listener.accept().await {
                Ok((conn, from)) => {
                    let (ingress, entry) = (self.clone(), entry.clone());
                    self.tasks.spawn("ingress connection", async move {
                        let _permit = permit;
                        ingress.serve(&entry, conn, from).await;
                    });
                }
                Err(error) => {
                    tracing::warn!(target: "ingress", %error, "could not accept a connection");
                    self.env.clock.sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }
}

/// Logs which tags have no effect, once for each.
fn report(before: &Routes, now: &Routes) {
    let is_new = |problem: &&Problem| !before.problems.contains(problem);
    for problem in now.problems.iter().filter(is_new) {
        tracing::warn!(
            target: "ingress", service = %problem.service, namespace = %problem.namespace,
            reason = %problem.reason, "a service has no route for its tags"
        );
    }
}
