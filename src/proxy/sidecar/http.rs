//! The HTTP servers of a proxy: paths of a service that everybody can reach, and metrics.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::response::IntoResponse;
use hyper::StatusCode;
use hyper::header::CONTENT_TYPE;

use super::{LOOPBACK, Proxy};
use crate::env::{Conn, TaskSet, prometheus};
use crate::model::connect::{ExposedPath, MeshService};
use crate::proxy::balance::Targets;
use crate::proxy::http_server::{self, Client, host_of, text};
use crate::proxy::routes::{Backend, Protocol, Target};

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
                let path = request.uri().path();
                let mut exposed = settings.exposed.iter();
                let exposed = exposed.find(|one| one.port == port && one.path == path);
                let Some(exposed) = exposed else {
                    return text(StatusCode::NOT_FOUND, "this path is not exposed\n");
                };
                let backend = backend(&settings.service, exposed);
                let host = host_of(&request).unwrap_or_else(|| LOOPBACK.to_string());
                let client = Client {
                    addr: from,
                    is_secure: false,
                };
                let response = proxy.forwarder.forward(&backend, request, &host, client);
                response.await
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

fn backend(service: &MeshService, exposed: &ExposedPath) -> Backend {
    Backend {
        namespace: service.namespace.as_str().into(),
        service: service.name.clone(),
        targets: Targets::from_iter([Target {
            address: format!("{LOOPBACK}:{}", exposed.local_port),
            id: String::new(),
        }]),
        protocol: if exposed.http2 {
            Protocol::H2c
        } else {
            Protocol::Http1
        },
        passes_host: true,
        cookie: None,
    }
}
