//! Finds the route of an HTTP request, and responds to it.

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Redirect};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::steps::Next;
use super::{Ingress, challenge};
use crate::forward::Inbound;
use crate::http_server::{self, Client, text};
use crate::routes::Found;
use tumen_env::Conn;
use tumen_model::traffic;

impl Ingress {
    pub(super) async fn serve_http(self: &Arc<Self>, conn: Conn, client: Client) {
        let respond = |request| self.clone().handle(request, client);
        if let Err(error) = http_server::serve(&self.env, conn, &self.tasks, respond).await {
            tracing::debug!(target: "ingress", client = %client.addr, %error, "connection failed");
        }
    }

    async fn handle(self: Arc<Self>, request: Request<Incoming>, client: Client) -> Response<Body> {
        let mut request = match Inbound::new(request, client, &self.env.clock) {
            Ok(request) => request,
            Err(error) => return error.into_response(),
        };
        request.name_server(&self.name);
        if !client.is_secure
            && let Some(token) = request.path().as_str().strip_prefix(challenge::HTTP_PATH)
            && let Some(answer) = Box::pin(challenge::http_answer(&*self.api, token)).await
        {
            return answer.into_response();
        }
        let routes = self.routes.borrow().clone();
        let route = match routes.find(&request.for_rules(), client.is_secure) {
            Found::Route(route) => route,
            Found::OnlySecure => return self.redirect(&request),
            Found::Refused => {
                let reason = "a tag for this request is not supported: see the page of services\n";
                return text(StatusCode::SERVICE_UNAVAILABLE, reason);
            }
            Found::Ambiguous => {
                let reason = "a service may read this path as one that is protected\n";
                return text(StatusCode::BAD_REQUEST, reason);
            }
            Found::Nothing => return text(StatusCode::NOT_FOUND, "404 page not found\n"),
        };
        let backend = &route.backend;
        let response = match self.steps.before(route, &mut request).await {
            Next::Respond(response) => *response,
            Next::Forward(after) => {
                let response = self.forwarder.forward(backend, request).await;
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
    fn redirect(&self, request: &Inbound) -> Response<Body> {
        let Some(port) = self.https_port else {
            return text(StatusCode::NOT_FOUND, "404 page not found\n");
        };
        let port = match port {
            443 => String::new(),
            port => format!(":{port}"),
        };
        let (host, target) = (request.host_name(), request.target());
        Redirect::permanent(&format!("https://{host}{port}{target}")).into_response()
    }
}
