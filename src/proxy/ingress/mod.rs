//! The ingress for requests from outside of the cluster: HTTP, HTTPS and TCP, to the services that ask
//! for [`routes`](super::routes).
//!
//! **Owns** the listeners, their certificates, and the current routes.

mod access_log;
mod acme;
mod certificates;
mod challenge;
mod changes;
mod connection;
mod entrance;
mod follow;
mod handshake;
mod owners;
mod request;
mod steps;
mod stream;
#[cfg(test)]
mod tests;
mod udp;
mod variables;

use std::path::Path;
use std::sync::Arc;

use hyper::header::HeaderValue;
use tokio::sync::watch;

use super::balance::Balancer;
use super::connector::Direct;
use super::forward::Forwarder;
pub use super::gate::ConnLimits;
use super::routes::{Definitions, Routes};
use super::sidecar::ingress::{Mesh, MeshOrDirect};
use tumen_env::tls::ClientConfig;
use tumen_env::{Datagram, Env, Listener, TaskSet};
use tumen_model::traffic::EntryPoint;
use tumen_rpc::api::Api;

use access_log::AccessLog;
pub use access_log::{LogFormat, LogOutput};
use acme::Acme;
pub use acme::{AcmeConfig, ExternalAccount, is_public_directory};
use certificates::Certificates;
pub use challenge::{Challenge, DnsWebhook};
pub use entrance::Entrance;
use follow::Sources;
use handshake::Handshakes;
use steps::Steps;

/// What all connections share.
struct Ingress {
    env: Env,
    api: Arc<dyn Api>,
    tasks: TaskSet,
    routes: watch::Sender<Arc<Routes>>,
    /// That of the machine.
    name: HeaderValue,
    forwarder: Forwarder,
    /// For TCP routes.
    balancer: Balancer,
    mesh: Arc<Mesh>,
    steps: Steps,
    certificates: Arc<Certificates>,
    handshakes: Handshakes,
    access_log: Option<Arc<AccessLog>>,
    /// The port to which requests without TLS are redirected.
    https_port: Option<u16>,
    limits: ConnLimits,
}

/// The listeners of an ingress, and where it gets certificates.
#[derive(Default)]
pub struct Settings {
    pub listeners: Vec<(Entrance, Box<dyn Listener>)>,
    pub sockets: Vec<(Entrance, Box<dyn Datagram>)>,
    pub access_log: Option<(LogOutput, LogFormat)>,
    pub acme: Option<AcmeConfig>,
    /// Verifies instances that speak HTTPS; `None`: with the authorities that the machine trusts.
    pub backend_tls: Option<ClientConfig>,
    /// What tags call `NAME@file`.
    pub file: watch::Sender<Definitions>,
    /// Those of each entry point, which has its own trusted proxies.
    pub limits: ConnLimits,
}

/// Serves requests until `tasks` is shut down, with the services of the cluster behind `api`.
pub async fn run(env: Env, api: Arc<dyn Api>, settings: Settings, tasks: TaskSet) {
    let entries = || settings.listeners.iter().map(|(entry, _)| entry);
    let https = entries().find(|entry| entry.name == EntryPoint::HTTPS);
    let routes = watch::Sender::default();
    let certificates = Arc::new(Certificates::new(&env, routes.subscribe()));
    let mesh = Mesh::start(&env, &api, routes.subscribe(), &tasks);
    let direct = Direct {
        env: env.clone(),
        tls: settings.backend_tls.map(Arc::new),
    };
    let name = env.host.facts(Path::new("/")).await.hostname;
    let ingress = Arc::new(Ingress {
        name: name.try_into().unwrap_or(HeaderValue::from_static("")),
        forwarder: Forwarder::new(&env, MeshOrDirect(mesh.clone(), direct), &tasks),
        mesh,
        balancer: Balancer::default(),
        steps: Steps::new(&env),
        handshakes: Handshakes::new(&certificates),
        access_log: settings.access_log.map(|log| AccessLog::new(&env, log)),
        https_port: https.map(|entry| entry.addr.port()),
        limits: settings.limits,
        tasks: tasks.clone(),
        certificates,
        routes,
        api,
        env,
    });
    let sources = Sources {
        env: ingress.env.clone(),
        api: ingress.api.clone(),
        file: settings.file.subscribe(),
        tcp: entries().map(Entrance::entry).collect(),
        udp: settings
            .sockets
            .iter()
            .map(|(one, _)| one.entry())
            .collect(),
    };
    tasks.spawn_cancellable("ingress routes", sources.follow(ingress.routes.clone()));
    // An ingress with only port 80 orders no certificates.
    let has_tls = entries().any(|entry| entry.name != EntryPoint::HTTP || entry.has_tls);
    ingress.provide_certificates(settings.acme.filter(|_| has_tls));
    for (entrance, listener) in settings.listeners {
        let name = format!("ingress port {}", entrance.addr.port());
        tasks.spawn_cancellable(name, ingress.clone().accept(entrance, listener));
    }
    for (entrance, socket) in settings.sockets {
        let name = format!("ingress port {}/udp", entrance.addr.port());
        tasks.spawn_cancellable(name, ingress.clone().receive(entrance, socket));
    }
    let serving = async {
        tasks.token().cancelled().await;
        tasks.wait_all().await;
    };
    match &ingress.access_log {
        Some(log) => log.write_during(serving).await,
        None => serving.await,
    }
}

impl Ingress {
    /// Follows the certificates in the cluster, and orders those that are missing.
    fn provide_certificates(self: &Arc<Self>, acme: Option<AcmeConfig>) {
        let own = self.clone();
        let follow = async move { own.certificates.stored.follow(&own.env, &own.api).await };
        self.tasks.spawn_cancellable("ingress certificates", follow);
        if let Some(config) = acme {
            let acme = Acme::new(&self.env, &self.api, config, &self.certificates);
            self.tasks
                .spawn_cancellable("ingress acme", acme.run(self.routes.subscribe()));
        }
    }
}
