//! The certificates of the ingress: those in the cluster's variables, and for other hosts some that
//! nobody has signed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::changes::Changes;
use crate::routes::Routes;
use crate::routes::certificate::{HostCertificate, PATH};
use tumen_env::tls::{self, Identity, Lifetime, ServerConfig};
use tumen_env::{Clock, Env};
use tumen_model::{Index, Namespace, Variable, VariableMeta};
use tumen_rpc::api::{Api, ApiError, Query, TypedRead, read};

/// The host of the certificate for clients that name none, or one without a route.
const DEFAULT: &str = "localhost";
/// How long certificates are valid that nobody has signed. They are made again whenever the agent
/// starts.
const VALID_DAYS: u32 = 3650;
/// How long to wait after a certificate could not be read.
const READ_RETRY: Duration = Duration::from_secs(2);

/// Chooses a certificate for each connection.
pub(super) struct Certificates {
    clock: Arc<dyn Clock>,
    routes: watch::Receiver<Arc<Routes>>,
    /// By the path of the variable.
    stored: Mutex<BTreeMap<String, Stored>>,
    /// By host: those that nobody has signed.
    made: Mutex<BTreeMap<String, Identity>>,
}

struct Stored {
    modify_index: Index,
    hosts: HostCertificate,
    identity: Identity,
}

impl Stored {
    fn read(variable: &Variable) -> Result<Self, String> {
        let item = |name: &str| {
            let item = variable.items.get(name);
            item.ok_or_else(|| format!("it has no item `{name}`"))
        };
        let identity = Identity::from_pem(item("certificate")?, item("key")?)?;
        Ok(Self {
            modify_index: variable.meta.modify_index,
            hosts: HostCertificate::read(identity.certificate())?,
            identity,
        })
    }
}

fn list() -> TypedRead<Vec<VariableMeta>> {
    read::variables(Some(Namespace::default()), PATH.to_string())
}

impl Certificates {
    pub(super) fn new(env: &Env, routes: watch::Receiver<Arc<Routes>>) -> Self {
        Self {
            clock: env.clock.clone(),
            routes,
            stored: Mutex::default(),
            made: Mutex::default(),
        }
    }

    /// The configuration of a listener that offers these protocols (ALPN).
    pub(super) fn config(self: &Arc<Self>, protocols: &[&[u8]]) -> Arc<ServerConfig> {
        let certificates = self.clone();
        let mut config = tls::server_for_hosts(move |host| certificates.find(host));
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        Arc::new(config)
    }

    /// Reads the certificates in the cluster's variables whenever they have changed.
    pub(super) async fn follow(&self, env: &Env, api: &Arc<dyn Api>) {
        let mut changes = Changes::new(env, api.clone(), list());
        loop {
            let listed = changes.next().await;
            let mut loaded = self.load(&**api, listed).await;
            while let Err(error) = loaded {
                tracing::debug!(target: "ingress", %error, "could not read a certificate");
                self.clock.sleep(READ_RETRY).await;
                loaded = self.refresh(&**api).await;
            }
        }
    }

    /// Reads the certificates that the leader has now.
    pub(super) async fn refresh(&self, api: &dyn Api) -> Result<(), ApiError> {
        let listed = list().send(api, Query::now).await?;
        self.load(api, listed.value).await
    }

    async fn load(&self, api: &dyn Api, listed: Vec<VariableMeta>) -> Result<(), ApiError> {
        let is_listed = |path: &String| listed.iter().any(|meta| meta.path == *path);
        self.stored.lock().retain(|path, _| is_listed(path));
        let mut result = Ok(());
        for meta in listed {
            let known = self.stored.lock().get(&meta.path).map(|s| s.modify_index);
            if known == Some(meta.modify_index) {
                continue;
            }
            let read = read::variable(meta.namespace, meta.path.clone());
            let variable = match read.send(api, Query::now).await.map(|r| r.value) {
                Ok(Some(variable)) => variable,
                Ok(None) => continue, // it is gone again
                Err(error) => {
                    result = Err(error);
                    continue;
                }
            };
            match Stored::read(&variable) {
                Ok(stored) => {
                    self.stored.lock().insert(meta.path, stored);
                }
                Err(reason) => tracing::warn!(
                    target: "ingress", variable = %meta.path, reason,
                    "a variable contains no certificate"
                ),
            }
        }
        result
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp::from_nanosecond(i128::from(self.clock.wall())).unwrap_or(Timestamp::MAX)
    }

    /// Whether a host has a certificate that need not be renewed yet: that is due when a third of its
    /// time is left.
    pub(super) fn is_provided(&self, host: &str) -> bool {
        let now = self.now();
        let stored = self.stored.lock();
        let hosts = stored.values().map(|one| &one.hosts);
        hosts.filter(|one| one.is_for(host)).any(|one| {
            let length: SignedDuration = one.until.duration_since(one.from);
            now < one.until - length / 3
        })
    }

    fn find(&self, host: Option<&str>) -> Option<Identity> {
        let host = host.map(str::to_ascii_lowercase);
        if let Some(host) = &host {
            let (now, stored) = (self.now(), self.stored.lock());
            let fitting = stored.values().filter(|one| one.hosts.is_for(host));
            // One that has expired is better than one of nobody: it says what is wrong.
            let best = fitting.max_by_key(|one| (now < one.hosts.until, one.hosts.until));
            if let Some(best) = best {
                return Some(best.identity.clone());
            }
        }
        let routes = self.routes.borrow().clone();
        let host = host.filter(|host| routes.secure_hosts().contains(host.as_str()));
        self.unsigned(host.unwrap_or_else(|| DEFAULT.to_string()))
    }

    fn unsigned(&self, host: String) -> Option<Identity> {
        let mut made = self.made.lock();
        if let Some(known) = made.get(&host) {
            return Some(known.clone());
        }
        match Identity::self_signed(&host, Lifetime::days(self.now(), VALID_DAYS)) {
            Ok(identity) => {
                made.insert(host, identity.clone());
                Some(identity)
            }
            Err(error) => {
                tracing::warn!(target: "ingress", host, %error, "could not make a certificate");
                None
            }
        }
    }
}
