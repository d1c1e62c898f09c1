//! The ingress as a caller in the mesh. It connects to the proxies of services as they do to each other,
//! with the certificate of [`MeshService::ingress`].

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::CONNECT_MAX;
use super::upstream::handshake;
use crate::connector::{self, ConnectError, Connector, Dial, Direct, Opened};
use crate::routes::{Routes, Target};
use tumen_env::net::watch::Watch;
use tumen_env::task::backoff::Backoff;
use tumen_env::tls::{self, ClientConfig, Identity};
use tumen_env::{Conn, Env, TaskSet, timeout};
use tumen_model::job::connect::MeshService;
use tumen_model::{Index, error_chain};
use tumen_rpc::api::{Api, ApiError, Query, read};
use tumen_rpc::watch_cache::{Source, WatchCache, Watched};

/// How long a connection waits for the first certificate, and for the intentions of its service.
const FIRST_READ_MAX: Duration = Duration::from_secs(2);
/// How long one read waits for a change of intentions.
const READ_WAIT: Duration = Duration::from_secs(300);
/// The intentions of a service are watched for at least this long after the last request for it.
const KEPT_FOR: Duration = Duration::from_secs(600);
/// The shortest and the longest time until the next certificate, whatever the clocks say.
const RENEWAL: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(20 * 60));

#[derive(Debug, thiserror::Error)]
enum CertificateError {
    #[error("no server has responded yet")]
    Pending,
    #[error("{}", error_chain(.0))]
    Servers(#[from] ApiError),
    #[error("the servers do not know yet that this node has an ingress")]
    NoIngress,
    #[error("{0}")]
    Unusable(String),
}

type Admission = Watched<MeshService, bool>;

/// What an ingress needs to reach services of the mesh.
pub(crate) struct Mesh {
    env: Env,
    api: Arc<dyn Api>,
    client: watch::Sender<Result<Arc<ClientConfig>, CertificateError>>,
    /// Whether the intentions of a service admit the ingress. Its proxies enforce that, but they only
    /// close a new connection, without a reason.
    admissions: WatchCache<MeshService, bool>,
    /// With the time of their last use.
    watched: Mutex<BTreeMap<MeshService, (Admission, Instant)>>,
}

impl Mesh {
    /// Asks for a certificate as soon as one of `routes` needs it, and renews it, in `tasks`.
    pub(crate) fn start(
        env: &Env,
        api: &Arc<dyn Api>,
        mut routes: watch::Receiver<Arc<Routes>>,
        tasks: &TaskSet,
    ) -> Arc<Self> {
        let source = Arc::new(Intentions(api.clone()));
        let mesh = Arc::new(Self {
            env: env.clone(),
            api: api.clone(),
            client: watch::Sender::new(Err(CertificateError::Pending)),
            admissions: WatchCache::new("intentions", env.clone(), source, tasks.clone()),
            watched: Mutex::default(),
        });
        let (own, token) = (mesh.clone(), tasks.token().clone());
        tasks.spawn_cancellable("ingress mesh certificate", async move {
            if routes.wait_for(|all| all.lead_into_mesh()).await.is_err() {
                return;
            }
            let mut backoff = Backoff::for_reads(own.env.clone());
            loop {
                match own.renew().await {
                    Ok(pause) => {
                        backoff.reset();
                        own.env.clock.sleep(pause).await;
                    }
                    Err(error) => {
                        own.note(error);
                        backoff.wait(&token).await;
                    }
                }
            }
        });
        mesh
    }

    /// Gets a new key and certificate. Returns the time until the next one.
    async fn renew(&self) -> Result<Duration, CertificateError> {
        use CertificateError::{NoIngress, Unusable};
        let (request, key) = tls::signing_request().map_err(|e| Unusable(e.to_string()))?;
        let reply = read::ingress_certificate(request).send(&*self.api, Query::now);
        let signed = reply.await?.value.ok_or(NoIngress)?;
        let identity = Identity::from_pem(&signed.certificate, &key).map_err(Unusable)?;
        let authorities = tls::authorities_of(&[signed.authorities]).map_err(Unusable)?;
        let client = tls::agent_client(&identity, authorities);
        let client = client.map_err(|error| Unusable(error.to_string()))?;
        self.client
            .send_modify(|known| *known = Ok(Arc::new(client)));
        let left = signed.renew_at.0.saturating_sub(self.env.clock.wall());
        let left = Duration::from_nanos(left.try_into().unwrap_or(0));
        Ok(left.clamp(RENEWAL.0, RENEWAL.1))
    }

    /// Keeps the last certificate, which lasts for days, or else the reason why there is none.
    fn note(&self, error: CertificateError) {
        tracing::debug!(target: "ingress", %error, "got no certificate of the mesh");
        self.client.send_modify(|known| {
            if known.is_err() {
                *known = Err(error);
            }
        });
    }

    fn with_admission<T>(
        &self,
        service: &MeshService,
        look: impl FnOnce(&watch::Receiver<Option<bool>>) -> T,
    ) -> T {
        let (now, mut watched) = (self.env.clock.now(), self.watched.lock());
        if let Some((known, used)) = watched.get_mut(service) {
            *used = now;
            return look(&known.value);
        }
        watched.retain(|_, (_, used)| now.duration_since(*used) < KEPT_FOR);
        let new = (self.admissions.watch(service.clone()), now);
        look(&watched.entry(service.clone()).or_insert(new).0.value)
    }

    /// An error if the intentions of a service are known to keep the ingress out.
    fn check(&self, service: &MeshService) -> Result<(), ConnectError> {
        if self.with_admission(service, |known| *known.borrow()) != Some(false) {
            return Ok(());
        }
        let MeshService { namespace, name } = MeshService::ingress();
        Err(ConnectError::Failed(format!(
            "no intention lets the ingress connect to {service}: its sources need \"{namespace}/{name}\""
        )))
    }

    /// A connection to `service`, through the proxy that `conn` is opened to.
    async fn enter(
        &self,
        service: &MeshService,
        conn: impl Future<Output = io::Result<Conn>>,
    ) -> Result<Conn, ConnectError> {
        let clock = &*self.env.clock;
        let mut admission = self.with_admission(service, watch::Receiver::clone);
        let mut client = self.client.subscribe();
        let first_reads = async {
            drop(client.wait_for(Result::is_ok).await);
            drop(admission.wait_for(Option::is_some).await);
        };
        timeout(clock, FIRST_READ_MAX, first_reads).await.ok();
        self.check(service)?;
        let config = match &*client.borrow() {
            Ok(config) => config.clone(),
            Err(error) => {
                let reason = format!("the ingress has no certificate of the mesh: {error}");
                return Err(ConnectError::Failed(reason));
            }
        };
        let conn = conn.await?;
        let secured = timeout(clock, CONNECT_MAX, handshake(conn, service, config)).await;
        let secured = secured.map_err(|_| ConnectError::TimedOut)?;
        // A proxy gives up the handshake if its service does not accept a connection.
        secured.map_err(|reason| {
            ConnectError::Failed(format!(
                "its sidecar proxy does not lead to the service: {reason}"
            ))
        })
    }

    /// A connection to an instance, in the mesh or not, for a TCP route.
    pub(crate) async fn connect(&self, target: &Target) -> Result<Conn, ConnectError> {
        let conn = connector::connect(&self.env, &target.address);
        match &target.mesh {
            Some(service) => self.enter(service, conn).await,
            None => Ok(conn.await?),
        }
    }
}

/// Reaches instances in the mesh through their proxies, and others directly.
pub(crate) struct MeshOrDirect(pub(crate) Arc<Mesh>, pub(crate) Direct);

impl Connector for MeshOrDirect {
    fn check(&self, target: &Target) -> Result<(), ConnectError> {
        let service = target.mesh.as_ref();
        service.map_or(Ok(()), |service| self.0.check(service))
    }

    fn connect<'a>(
        &'a self,
        dial: &'a Dial<'a>,
        watch: Watch,
    ) -> BoxFuture<'a, Result<Opened, ConnectError>> {
        let Self(mesh, direct) = self;
        let Some(service) = &dial.target.mesh else {
            return direct.connect(dial, watch);
        };
        async move {
            let conn = connector::connect_watched(&mesh.env, dial, watch);
            direct.start(dial, mesh.enter(service, conn).await?).await
        }
        .boxed()
    }
}

struct Intentions(Arc<dyn Api>);

impl Source<MeshService, bool> for Intentions {
    fn read<'a>(
        &'a self,
        service: &'a MeshService,
        min_index: Index,
    ) -> BoxFuture<'a, Option<(Index, bool)>> {
        let query = move |read| Query {
            min_index,
            wait: READ_WAIT,
            ..Query::stale(read)
        };
        async move {
            let reply = read::sources(service.clone()).send(&*self.0, query);
            let reply = reply.await.ok()?;
            let admits = service.admits(&MeshService::ingress(), reply.value.as_deref());
            Some((reply.index, admits))
        }
        .boxed()
    }
}
