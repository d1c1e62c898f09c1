//! The proxy beside a service of the mesh: `tumen __connect-proxy USER GROUP`.
//!
//! It runs in the network of an allocation. For each upstream it listens on a loopback address, and
//! connects tasks to the proxy of one of its instances. Other proxies reach the service through a port
//! of its own. Both ends of such a connection prove with certificates for which service they are. A
//! gateway has upstreams that others can reach, and no service of its own. A transparent proxy also
//! takes the connections to the virtual addresses of all services.
//!
//! The agent keeps the [settings] up to date. Without an agent, the last ones stay in effect.

mod http;
pub(crate) mod ingress;
mod settings;
#[cfg(test)]
mod tests;
mod traffic;
mod upstream;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::copy_bidirectional_with_sizes;
use tokio_util::sync::CancellationToken;

use self::settings::{Current, SettingsFile};
use self::traffic::Direction;
use self::upstream::Upstream;
use super::balance::Balancer;
use super::connector::Direct;
use super::forward::Forwarder;
use super::gate::{ConnLimits, Gate};
use tumen_env::telemetry::log::{Format, Level};
use tumen_env::tls::{self, Certificate, Secured};
use tumen_env::{Conn, Env, Listener, TaskSet, real, timeout};
use tumen_model::job::connect::{MeshService, PROXY_READY_FILE};

/// How long one attempt to connect may take, and the start of TLS.
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// How many connections a port has at once.
const CONNS_MAX: u32 = 32_768;
/// Where the servers of the group listen for their proxy.
const LOOPBACK: &str = "127.0.0.1";
/// The size of the buffer for each direction of a connection: a record of TLS.
const BUFFER_BYTES: usize = 16 << 10;

/// Runs the proxy. Its settings are in the working directory, and `args` are the numbers of the user
/// and the group that it is to run as.
pub fn connect_proxy_main(args: &[OsString]) -> ExitCode {
    let env = Env::real();
    let out = Box::new(io::stderr());
    if env.logs.install(Level::Info, Format::Text, out).is_err() {
        return ExitCode::FAILURE;
    }
    match run(&env, args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            tracing::error!(target: "connect_proxy", reason, "the proxy cannot run");
            ExitCode::FAILURE
        }
    }
}

fn run(env: &Env, args: &[OsString]) -> Result<(), String> {
    let ids = args.iter().map(|arg| arg.to_str()?.parse::<u32>().ok());
    let ids: Option<Vec<u32>> = ids.collect();
    let Some([user, group]) = ids.as_deref() else {
        return Err("it needs a user and a group".to_string());
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    runtime.block_on(async {
        let tasks = TaskSet::new(CancellationToken::new());
        let settings = SettingsFile::open(Path::new("."))?;
        let listeners =
            Listeners::open(env, Ipv4Addr::UNSPECIFIED.into(), &settings.current()).await?;
        let ready = std::fs::write(PROXY_READY_FILE, "");
        ready.map_err(|error| format!("could not create {PROXY_READY_FILE:?}: {error}"))?;
        // Ports below 1024 need the rights of the agent.
        real::become_user(*user, *group).map_err(|error| error.to_string())?;
        start(env, settings, listeners, &tasks);
        tasks.spawn_cancellable("traffic", traffic::report(env.clone()));
        tasks.wait_all().await;
        Ok(())
    })
}

/// What connections to a port are for.
#[derive(Clone, Copy)]
enum Purpose {
    /// To reach the service, from other proxies.
    Service,
    /// To reach an instance of the upstream at this position.
    Upstream(usize),
    /// To reach, by the host in each request, one of the upstreams that share a port with this one.
    Hosts(usize),
    /// To reach the service that has a virtual address.
    Redirected,
    /// To reach the exposed paths of this port.
    Exposed(u16),
    Metrics,
}

/// The open ports of a proxy.
struct Listeners(Vec<(Purpose, Box<dyn Listener>)>);

impl Listeners {
    /// `own`: the address for connections from outside of the group.
    async fn open(env: &Env, own: IpAddr, current: &Current) -> Result<Self, String> {
        let settings = &current.settings;
        let parse = |text: &str| {
            let addr = text.parse::<SocketAddr>();
            addr.map_err(|_| format!("{text:?} is no address"))
        };
        let mut wanted = Vec::new();
        for (at, upstream) in settings.upstreams.iter().enumerate() {
            if upstream.bind.is_empty() {
                continue;
            }
            let addr = parse(&upstream.bind)?;
            if upstream.hosts.is_empty() {
                wanted.push((Purpose::Upstream(at), addr));
            } else if !wanted.iter().any(|(_, taken)| *taken == addr) {
                wanted.push((Purpose::Hosts(at), addr));
            }
            tracing::info!(
                target: "connect_proxy", service = %upstream.service, %addr, "forwarding connections"
            );
        }
        if settings.port != 0 {
            wanted.push((Purpose::Service, (own, settings.port).into()));
            tracing::info!(
                target: "connect_proxy", service = %settings.service, port = settings.port,
                "accepting connections for the service"
            );
        }
        let exposed: BTreeSet<u16> = settings.exposed.iter().map(|one| one.port).collect();
        let exposed = exposed.into_iter();
        wanted.extend(exposed.map(|port| (Purpose::Exposed(port), (own, port).into())));
        if !settings.metrics.is_empty() {
            wanted.push((Purpose::Metrics, parse(&settings.metrics)?));
        }
        if settings.outbound_port != 0 {
            wanted.push((
                Purpose::Redirected,
                (Ipv4Addr::LOCALHOST, settings.outbound_port).into(),
            ));
        }
        let mut listeners = Vec::new();
        for (purpose, addr) in wanted {
            let opened = match purpose {
                Purpose::Redirected => real::listen_redirected(addr).await,
                _ => env.net.listen(addr).await,
            };
            let opened = opened.map_err(|error| format!("could not listen on {addr}: {error}"))?;
            listeners.push((purpose, opened));
        }
        Ok(Self(listeners))
    }
}

/// Serves all connections, in `tasks`.
fn start(env: &Env, settings: SettingsFile, listeners: Listeners, tasks: &TaskSet) {
    let settings = Arc::new(settings);
    let current = settings.current();
    let by_host = current
        .settings
        .upstreams
        .iter()
        .enumerate()
        .filter(|(_, one)| !one.hosts.is_empty());
    let gateways = by_host
        .map(|(at, one)| {
            (
                at,
                Forwarder::new(env, Upstream::new(env, &settings, &one.service), tasks),
            )
        })
        .collect();
    let proxy = Arc::new(Proxy {
        env: env.clone(),
        settings,
        balancer: Balancer::default(),
        gateways,
        forwarder: Forwarder::new(
            env,
            Direct {
                env: env.clone(),
                tls: None,
            },
            tasks,
        ),
    });
    for (purpose, listener) in listeners.0 {
        let (proxy, set) = (proxy.clone(), tasks.clone());
        let gate = Gate::new(env, listener, ConnLimits::of(CONNS_MAX));
        tasks.spawn("listener", async move {
            proxy.accept(&gate, purpose, &set).await;
        });
    }
}

/// What all connections share.
struct Proxy {
    env: Env,
    settings: Arc<SettingsFile>,
    balancer: Balancer,
    /// For the upstreams that get HTTP requests, by position.
    gateways: BTreeMap<usize, Forwarder>,
    /// For requests for exposed paths.
    forwarder: Forwarder,
}

impl Proxy {
    async fn accept(self: &Arc<Self>, gate: &Gate, purpose: Purpose, tasks: &TaskSet) {
        let token = tasks.token();
        while let Some((conn, from)) = token.run_until_cancelled(gate.accept()).await {
            let (proxy, set) = (self.clone(), tasks.clone());
            tasks.spawn("connection", async move {
                let serve = async {
                    match purpose {
                        Purpose::Upstream(at) => {
                            proxy
                                .connect_task(conn, &proxy.settings.current(), at)
                                .await
                        }
                        Purpose::Hosts(at) => proxy.serve_hosts(conn, from, at, &set).await,
                        Purpose::Redirected => proxy.connect_redirected(conn, from.ip()).await,
                        Purpose::Service => proxy.connect_service(conn, from).await,
                        Purpose::Exposed(port) => {
                            proxy.serve_exposed(conn, from, port, &set).await;
                        }
                        Purpose::Metrics => proxy.serve_metrics(conn, &set).await,
                    }
                };
                set.token().run_until_cancelled(serve).await;
            });
        }
    }

    /// Connects another proxy to the service.
    async fn connect_service(&self, conn: Conn, from: SocketAddr) {
        let current = self.settings.current();
        let connected = timeout(
            &*self.env.clock,
            CONNECT_MAX,
            self.secure_service(&current, conn),
        );
        match connected.await {
            Ok(Ok(Some((conn, source, service)))) => {
                copy(
                    conn,
                    traffic::counted(&self.env.metrics, Direction::In, &source, service),
                )
                .await;
            }
            // A health check, which sends nothing.
            Ok(Ok(None)) => {}
            Ok(Err(reason)) => {
                self.env.metrics.incr("tumen.connect.refused", &[]);
                tracing::warn!(target: "connect_proxy", %from, reason, "refused a connection");
            }
            Err(_) => tracing::debug!(target: "connect_proxy", %from, "a connection sent nothing"),
        }
    }

    /// Connects to the service first: if it does not answer, the other proxy sees a failed handshake,
    /// and tries another instance.
    async fn secure_service(
        &self,
        current: &Current,
        conn: Conn,
    ) -> Result<Option<(Conn, MeshService, Conn)>, String> {
        let Ok((Some(_), conn)) = tls::first_byte(conn).await else {
            return Ok(None);
        };
        let address = &current.settings.local_service;
        let local = async {
            let addr = address.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
            self.env.net.connect(addr, CONNECT_MAX).await
        };
        let local: io::Result<Conn> = local.await;
        let local = local.map_err(|error| format!("the service at {address:?}: {error}"))?;
        let secured = tls::accept(&*self.env.clock, conn, current.server.clone()).await;
        let secured = secured.map_err(|error| tls::explain(&error))?;
        match service_of(&secured) {
            Some(source) if current.settings.admits(&source) => {
                Ok(Some((secured.conn, source, local)))
            }
            Some(source) => {
                self.env
                    .metrics
                    .incr(traffic::FAILURES, &traffic::labels(Direction::In, &source));
                Err(format!("no intention lets {source} connect"))
            }
            None => Err("its certificate names no service".to_string()),
        }
    }
}

/// Copies in both directions until both have ended, or one end has failed.
async fn copy(mut one: Conn, mut other: Conn) {
    let copying = copy_bidirectional_with_sizes(&mut one, &mut other, BUFFER_BYTES, BUFFER_BYTES);
    if let Err(error) = copying.await {
        tracing::debug!(target: "connect_proxy", %error, "a connection was broken");
    }
}

/// The service that the other end's certificate is for.
fn service_of(secured: &Secured) -> Option<MeshService> {
    let certificate = Certificate::read(secured.certificate.as_ref()?).ok()?;
    let mut names = certificate.names.iter();
    names.find_map(|name| MeshService::from_spiffe_id(name))
}
