//! Connects to the proxies of other services.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use tokio_rustls::rustls::pki_types::ServerName;

use super::settings::{Current, SettingsFile};
use super::traffic::{self, Direction};
use super::{CONNECT_MAX, Proxy, copy, service_of};
use crate::connector::{ConnectError, Connector, Dial, Opened, connect, connect_watched};
use tumen_env::net::watch::Watch;
use tumen_env::{Conn, Env, timeout, tls};
use tumen_model::job::connect::MeshService;

/// Reaches the instances of one service, and no others.
pub(super) struct Upstream {
    env: Env,
    settings: Arc<SettingsFile>,
    service: MeshService,
}

impl Upstream {
    pub(super) fn new(env: &Env, settings: &Arc<SettingsFile>, service: &MeshService) -> Self {
        Self {
            env: env.clone(),
            settings: settings.clone(),
            service: service.clone(),
        }
    }

    /// Secures a connection that is being opened.
    async fn open(&self, conn: impl Future<Output = io::Result<Conn>>) -> Result<Conn, String> {
        let Self {
            env,
            settings,
            service,
        } = self;
        let start = env.clock.now();
        let connecting = async {
            let conn = conn.await.map_err(|error| error.to_string())?;
            handshake(conn, service, settings.current().client.clone()).await
        };
        let secured = timeout(&*env.clock, CONNECT_MAX, connecting).await;
        let secured = secured.map_err(|_| "it took too long")??;
        env.metrics.since(
            traffic::CONNECT_MS,
            &traffic::labels(Direction::Out, service),
            start,
        );
        Ok(traffic::counted(
            &env.metrics,
            Direction::Out,
            service,
            secured,
        ))
    }
}

/// Starts TLS with a proxy, which must be one of `service`.
pub(super) async fn handshake(
    conn: Conn,
    service: &MeshService,
    config: Arc<tls::ClientConfig>,
) -> Result<Conn, String> {
    // No name is sent for an address, and the certificate is checked below.
    let name = ServerName::IpAddress(service.virtual_ip().into());
    let secured = tls::connect(conn, name, config).await;
    let secured = secured.map_err(|error| tls::explain(&error))?;
    let found = service_of(&secured).ok_or("its certificate names no service")?;
    if found != *service {
        return Err(format!("it is an instance of {found}"));
    }
    Ok(secured.conn)
}

impl Connector for Upstream {
    fn connect<'a>(
        &'a self,
        dial: &'a Dial<'a>,
        watch: Watch,
    ) -> BoxFuture<'a, Result<Opened, ConnectError>> {
        let opened = self.open(connect_watched(&self.env, dial, watch));
        opened
            .map_ok(|conn| dial.opened(conn))
            .map_err(ConnectError::Failed)
            .boxed()
    }
}

impl Proxy {
    /// Connects a task to an instance that answers, of the upstream at this position.
    pub(super) async fn connect_task(&self, conn: Conn, current: &Current, at: usize) {
        let service = &current.settings.upstreams[at].service;
        let upstream = Upstream::new(&self.env, &self.settings, service);
        for target in self
            .balancer
            .order(&current.backends[at].targets, None, self.env.clock.now())
        {
            match upstream.open(connect(&self.env, &target.address)).await {
                Ok(instance) => return copy(conn, instance).await,
                Err(reason) => {
                    self.balancer.avoid(&target.address, self.env.clock.now());
                    tracing::warn!(
                        target: "connect_proxy", %service, instance = target.address, reason,
                        "could not connect to an instance"
                    );
                }
            }
        }
        self.env
            .metrics
            .incr(traffic::FAILURES, &traffic::labels(Direction::Out, service));
        tracing::warn!(target: "connect_proxy", %service, "no instance of the service answers");
    }

    /// Connects a task to the service with a virtual address. If two names have the same one, it must
    /// not reach the wrong service.
    pub(super) async fn connect_redirected(&self, conn: Conn, address: IpAddr) {
        let current = self.settings.current();
        match current.virtual_ips.get(&address).map(Vec::as_slice) {
            Some([only]) => self.connect_task(conn, &current, *only).await,
            Some(several) => {
                let services = several
                    .iter()
                    .map(|at| &current.settings.upstreams[*at].service);
                tracing::error!(
                    target: "connect_proxy", %address, services = ?Vec::from_iter(services),
                    "several services have this address: rename one, or use an upstreams block"
                );
            }
            None => {
                tracing::warn!(target: "connect_proxy", %address, "no service has this address")
            }
        }
    }
}
