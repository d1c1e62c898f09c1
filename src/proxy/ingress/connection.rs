//! Decides what a new connection is for: HTTP, a TCP route, or a challenge of an authority.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncWriteExt, copy_bidirectional};

use super::{Ingress, challenge};
use crate::http_server::Client;
use crate::routes::tcp::{TcpRoute, TlsMode};
use crate::routes::{Backend, Entry};
use tumen_env::tls::{self, Hello, ServerConfig};
use tumen_env::{Conn, timeout};
use tumen_model::traffic::{self, EntryPoint};

/// How long a client may take for each half of the TLS handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// On a port that has routes with and without TLS, a client that is silent for this long is taken to
/// wait for the server, as with MySQL or SMTP.
const SILENT_MAX: Duration = Duration::from_millis(500);
const TIMED_OUT: &str = "the TLS handshake timed out";

impl Ingress {
    pub(super) async fn serve(self: &Arc<Self>, entry: &Arc<Entry>, conn: Conn, addr: SocketAddr) {
        let is_secure = entry.name != EntryPoint::HTTP;
        let http = if is_secure {
            let dispatch = Box::pin(self.dispatch(entry, conn, addr));
            self.tasks
                .token()
                .child_token()
                .run_until_cancelled(dispatch)
                .await
                .unwrap_or(Ok(None))
        } else {
            Ok(Some(conn))
        };
        match http {
            Ok(Some(conn)) => {
                let client = Client {
                    addr,
                    is_secure,
                    is_trusted: self.limits.trusts(addr.ip()),
                };
                self.serve_http(entry, conn, client).await;
            }
            Ok(None) => {}
            Err(reason) => tracing::debug!(
                target: "ingress", client = %addr, port = entry.port, reason, "connection failed"
            ),
        }
    }

    /// Serves a connection, unless it is for HTTPS: then it is returned, decrypted.
    async fn dispatch(
        &self,
        entry: &Entry,
        conn: Conn,
        from: SocketAddr,
    ) -> Result<Option<Conn>, String> {
        let (hello, conn) = self.peek(entry, conn, from).await?;
        if let Some(hello) = &hello
            && let Some(config) =
                challenge::tls_answer(&*self.api, hello, self.certificates.now()).await?
        {
            let mut answered = self.decrypt(conn, &Arc::new(config)).await?;
            answered
                .shutdown()
                .await
                .map_err(|error| error.to_string())?;
            return Ok(None);
        }
        let host = hello.as_ref().map(|hello| hello.host.as_str());
        let route = self
            .routes
            .borrow()
            .find_tcp(entry, host, from.ip())
            .cloned();
        match route {
            Some(route) => self.forward_tcp(&route, conn, from).await.map(|()| None),
            None if entry.name == EntryPoint::HTTPS => {
                self.decrypt(conn, &self.tls_for_http).await.map(Some)
            }
            None => Err("there is no route for it".to_string()),
        }
    }

    /// Reads the start of TLS, if a route may depend on it.
    async fn peek(
        &self,
        entry: &Entry,
        conn: Conn,
        from: SocketAddr,
    ) -> Result<(Option<Hello>, Conn), String> {
        let routes = self.routes.borrow().clone();
        if !routes.expects_tls(entry) {
            return Ok((None, conn));
        }
        let plain = routes.find_tcp(entry, None, from.ip());
        let patience = plain.map_or(HANDSHAKE_MAX, |_| SILENT_MAX);
        let clock = &*self.env.clock;
        let peeked = timeout(clock, HANDSHAKE_MAX, tls::peek_hello(clock, conn, patience)).await;
        peeked
            .map_err(|_| TIMED_OUT)?
            .map_err(|error| error.to_string())
    }

    async fn decrypt(&self, conn: Conn, config: &Arc<ServerConfig>) -> Result<Conn, String> {
        let clock = &*self.env.clock;
        let accepted = timeout(
            clock,
            HANDSHAKE_MAX,
            tls::accept(clock, conn, config.clone()),
        );
        let accepted = accepted.await.map_err(|_| TIMED_OUT)?;
        Ok(accepted.map_err(|error| tls::explain(&error))?.conn)
    }

    async fn forward_tcp(
        &self,
        route: &TcpRoute,
        mut conn: Conn,
        from: SocketAddr,
    ) -> Result<(), String> {
        let count = |result| {
            let labels = [
                ("service", route.backend.service.as_str()),
                ("namespace", route.backend.namespace.as_str()),
                ("router", route.name.as_str()),
                ("result", result),
            ];
            self.env.metrics.incr(traffic::CONNECTIONS, &labels);
        };
        if !route.admits(from.ip()) {
            count("denied");
            return Err("its address is not allowed".to_string());
        }
        let Some(_slot) = self.steps.open(route, from.ip()) else {
            count("denied");
            return Err("its address has too many connections".to_string());
        };
        if route.tls == TlsMode::Terminate {
            conn = self.decrypt(conn, &self.tls_for_tcp).await?;
        }
        let Some(mut instance) = self.connect_any(&route.backend).await else {
            count(traffic::FAILED);
            return Err("no instance accepts it".to_string());
        };
        count("connected");
        let copied = copy_bidirectional(&mut conn, &mut instance).await;
        copied.map(drop).map_err(|error| error.to_string())
    }

    async fn connect_any(&self, backend: &Backend) -> Option<Conn> {
        for target in self
            .balancer
            .order(&backend.targets, None, self.env.clock.now())
        {
            let error = match self.mesh.connect(target).await {
                Ok(conn) => return Some(conn),
                Err(error) => error,
            };
            if self.balancer.avoid(&target.address, self.env.clock.now()) {
                tracing::warn!(
                    target: "ingress", service = %backend.service, instance = %target.address,
                    %error, "could not connect to an instance"
                );
            }
        }
        None
    }
}
