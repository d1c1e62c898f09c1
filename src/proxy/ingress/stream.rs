//! Forwards the connections of TCP routes.

use tokio::io::{AsyncWriteExt, copy_bidirectional};

use super::Ingress;
use super::connection::ConnError;
use super::handshake::Inside;
use crate::balance::Attempts;
use crate::connector::ConnectError;
use crate::proxy_protocol;
use crate::routes::Backend;
use crate::routes::tcp::{TcpRoute, TlsMode};
use tumen_env::{Conn, Ends};
use tumen_model::traffic;

impl Ingress {
    /// `host`: the one that the client has named with TLS.
    pub(super) async fn forward_tcp(
        &self,
        route: &TcpRoute,
        mut conn: Conn,
        host: &str,
        ends: Ends,
    ) -> Result<(), ConnError> {
        let count = |result| self.count_connection(&route.backend, &route.name, result);
        if !route.admits(ends.peer.ip()) {
            count("denied");
            return Err(ConnError::Denied);
        }
        let Some(_slot) = self.steps.open(route, ends.peer.ip()) else {
            count("denied");
            return Err(ConnError::TooMany);
        };
        if route.tls == TlsMode::Terminate {
            (conn, _) = self
                .decrypt(conn, host, route.tls_options.as_ref(), Inside::Tcp)
                .await?;
        }
        let Some(mut instance) = self.connect_any(&route.backend).await else {
            count(traffic::FAILED);
            return Err(ConnError::NoInstance);
        };
        count("connected");
        if let Some(version) = route.backend.proxy_protocol {
            instance
                .write_all(&proxy_protocol::header(version, ends))
                .await?;
            instance.flush().await?;
        }
        copy_bidirectional(&mut conn, &mut instance).await?;
        Ok(())
    }

    pub(super) fn count_connection(&self, backend: &Backend, router: &str, result: &str) {
        let labels = [
            ("service", backend.service.as_str()),
            ("namespace", backend.namespace.as_str()),
            ("router", router),
            ("result", result),
        ];
        self.env.metrics.incr(traffic::CONNECTIONS, &labels);
    }

    async fn connect_any(&self, backend: &Backend) -> Option<Conn> {
        let now = self.env.clock.now();
        let order = self.balancer.order(&backend.targets, None, now);
        let mut attempts = Attempts::new(order, now, backend.transport.dial_timeout);
        while let Some(target) = attempts.next() {
            let error = match self.mesh.connect(target).await {
                Ok(conn) => return Some(conn),
                Err(error) => error,
            };
            if matches!(error, ConnectError::TimedOut) {
                attempts.again(target, self.env.clock.now());
            }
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
