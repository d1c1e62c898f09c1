//! The HTTP servers of a proxy: paths of a service that everybody can reach, the hosts of a gateway,
//! and metrics.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::response::IntoResponse;
use hyper::StatusCode;
use hyper::header::CONTENT_TYPE;

use super::{LOOPBACK, Proxy};
use crate::forward::Inbound;
use crate::http_server::{self, Client, text, without_port};
use crate::routes::path::NormalPath;
use crate::routes::{Backend, Protocol, Target};
use tumen_env::telemetry::prometheus;
use tumen_env::{Conn, TaskSet};
use tumen_model::glob;
use tumen_model::job::connect::{MeshService, UpstreamSettings};

impl Proxy {
    /// Passes requests for the exposed paths of a port on to their servers.
    pub(super) async fn serve_exposed(
        self: &Arc<Self>,
        conn: Conn,
        from: SocketAddr,
        port: u16,
        tasks: &TaskSet,
    ) {
        let respond = |request: hyper::Request<_>| {
            let proxy = self.clone();
            async move {
                let settings = &proxy.settings.current().settings;
                let request = match Inbound::new(request, Client::plain(from), &proxy.env.clock) {
                    Ok(request) => request,
                    Err(error) => return error.into_response(),
                };
                let is_asked_for = |path| NormalPath::parse(path).as_ref() == Ok(request.path());
                let mut exposed = settings.exposed.iter();
                let exposed = exposed.find(|one| one.port == port && is_asked_for(&one.path));
                let Some(exposed) = exposed else {
                    return text(StatusCode::NOT_FOUND, "this path is not exposed\n");
                };
                let local = format!("{LOOPBACK}:{}", exposed.local_port);
                let backend = backend(&settings.service, vec![local], exposed.http2);
                proxy.forwarder.forward(&backend, request).await
            }
        };
        if let Err(error) = http_server::serve(&self.env, conn, tasks, respond).await {
            tracing::debug!(target: "connect_proxy", %from, %error, "a request failed");
        }
    }

    /// Passes each request on to the upstream with the most specific pattern for its host. `first`: the
    /// position of an upstream of the port.
    pub(super) async fn serve_hosts(
        self: &Arc<Self>,
        conn: Conn,
        from: SocketAddr,
        first: usize,
        tasks: &TaskSet,
    ) {
        let respond = |request| {
            let proxy = self.clone();
            async move {
                let request = match Inbound::new(request, Client::plain(from), &proxy.env.clock) {
                    Ok(request) => request,
                    Err(error) => return error.into_response(),
                };
                let (current, host) = (
                    proxy.settings.current(),
                    request.host().to_ascii_lowercase(),
                );
                let Some(at) = upstream_for(&current.settings.upstreams, first, &host) else {
                    return text(StatusCode::NOT_FOUND, "no service has this host\n");
                };
                proxy.gateways[&at]
                    .forward(&current.backends[at], request)
                    .await
            }
        };
        if let Err(error) = http_server::serve(&self.env, conn, tasks, respond).await {
            tracing::debug!(target: "connect_proxy", %from, %error, "a request failed");
        }
    }

    /// Responds with the metrics, whatever is asked for.
    pub(super) async fn serve_metrics(&self, conn: Conn, tasks: &TaskSet) {
        let respond = |_| {
            let text = prometheus::text(&self.env.metrics.snapshot());
            let headers = [(CONTENT_TYPE, prometheus::CONTENT_TYPE)];
            async move { (headers, text).into_response() }
        };
        if let Err(error) = http_server::serve(&self.env, conn, tasks, respond).await {
            tracing::debug!(target: "connect_proxy", %error, "a request for metrics failed");
        }
    }
}

fn upstream_for(upstreams: &[UpstreamSettings], first: usize, host: &str) -> Option<usize> {
    let here = upstreams
        .iter()
        .enumerate()
        .filter(|(_, one)| one.bind == upstreams[first].bind);
    let patterns = here.flat_map(|(at, one)| one.hosts.iter().map(move |pattern| (at, pattern)));
    let matching = patterns.filter(|(_, pattern)| {
        glob(pattern, host) || glob(pattern, without_port(host).trim_end_matches('.'))
    });
    Some(
        matching
            .max_by_key(|(_, pattern)| (!pattern.contains('*'), pattern.len()))?
            .0,
    )
}

pub(super) fn backend(service: &MeshService, addresses: Vec<String>, http2: bool) -> Backend {
    let target = |address| Target::new(address, String::new());
    let targets = addresses.into_iter().map(target).collect();
    Backend {
        protocol: if http2 {
            Protocol::H2c
        } else {
            Protocol::Http1
        },
        ..Backend::plain(
            service.namespace.as_str().into(),
            service.name.clone(),
            targets,
        )
    }
}
