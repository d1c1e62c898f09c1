//! Finds the route of an HTTP request, and responds to it.

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Redirect};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::steps::Next;
use super::{Ingress, challenge};
use crate::http_server::{self, Client, host_of, text, without_port};
use crate::routes::{Found, rule};
use tumen_env::Conn;
use tumen_model::traffic;

impl Ingress {
    pub(super) async fn serve_http(self: &Arc<Self>, conn: Conn, client: Client) {
        let respond = |request| self.clone().handle(request, client);
        if let Err(error) = http_server::serve(&self.env, conn, &self.tasks, respond).await {
            tracing::debug!(target: "ingress", client = %client.addr, %error, "connection failed");
        }
    }

    async fn handle(
        self: Arc<Self>,
        mut request: Request<Incoming>,
        client: Client,
    ) -> Response<Body> {
        let Some(host) = host_of(&request) else {
            return text(StatusCode::BAD_REQUEST, "the request names no host\n");
        };
        if !client.is_secure
            && let Some(token) = request.uri().path().strip_prefix(challenge::HTTP_PATH)
            && let Some(answer) = Box::pin(challenge::http_answer(&*self.api, token)).await
        {
            return answer.into_response();
        }
        let routes = self.routes.borrow().clone();
        let wanted = rule::Request {
            host: without_port(&host),
            method: request.method().as_str(),
            path: request.uri().path(),
            query: request.uri().query().unwrap_or_default(),
            headers: request.headers(),
            client: client.addr.ip().to_canonical(),
        };
        let route = match routes.find(&wanted, client.is_secure) {
            Found::Route(route) => route,
            Found::OnlySecure => return self.redirect(without_port(&host), &request),
            Found::Refused => {
                let reason = "a tag for this request is not supported: see the page of services\n";
                return text(StatusCode::SERVICE_UNAVAILABLE, reason);
            }
            Found::Nothing => return text(StatusCode::NOT_FOUND, "404 page not found\n"),
        };
        let backend = &route.backend;
        let response = match self.steps.before(route, &mut request, &host, client).await {
            Next::Respond(response) => *response,
            Next::Forward(after) => {
                let response = self
                    .forwarder
                    .forward(backend, request, &host, client)
                    .await;
                after.apply(response).await
            }
        };
        let status = response.status();
        let labels = [
            ("service", backend.service.as_str()),
            ("namespace", backend.namespace.as_str()),
            ("router", route.name.as_str()),
            ("code", status.as_str()),
        ];
        self.env.metrics.incr(traffic::REQUESTS, &labels);
        response
    }

    /// Sends a client to the same URL with TLS.
    fn redirect(&self, host: &str, request: &Request<Incoming>) -> Response<Body> {
        let Some(port) = self.https_port else {
            return text(StatusCode::NOT_FOUND, "404 page not found\n");
        };
        let port = match port {
            443 => String::new(),
            port => format!(":{port}"),
        };
        let target = request.uri().path_and_query().map_or("/", |p| p.as_str());
        Redirect::permanent(&format!("https://{host}{port}{target}")).into_response()
    }
}
