//! The certificates of the ingress: those in the cluster's variables, and for other hosts some that
//! nobody has signed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::acme::Origin;
use super::variables::Mirror;
use crate::routes::Routes;
use crate::routes::certificate::{HostCertificate, PATH};
use tumen_env::tls::{self, Identity, Lifetime, ServerConfig};
use tumen_env::{Clock, Env};
use tumen_model::{Index, Variable};

/// The host of the certificate for clients that name none, or one without a route.
const DEFAULT: &str = "localhost";
/// How long certificates are valid that nobody has signed. They are made again whenever the agent
/// starts.
const VALID_DAYS: u32 = 3650;

/// Chooses a certificate for each connection.
pub(super) struct Certificates {
    clock: Arc<dyn Clock>,
    routes: watch::Receiver<Arc<Routes>>,
    pub(super) stored: Mirror<Stored>,
    /// The indexes of the variables whose certificates are to be replaced. They serve if no other does.
    pub(super) outdated: Mutex<BTreeSet<Index>>,
    /// By host: those that nobody has signed.
    made: Mutex<BTreeMap<String, Identity>>,
}

pub(super) struct Stored {
    pub(super) hosts: HostCertificate,
    pub(super) origin: Origin,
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
            hosts: HostCertificate::read(identity.certificate())?,
            origin: Origin::of(variable, identity.certificate()),
            identity,
        })
    }

    fn read_or_warn(variable: &Variable) -> Option<Self> {
        let warn = |reason: &String| {
            tracing::warn!(
                target: "ingress", variable = %variable.meta.path, reason,
                "a variable contains no certificate"
            );
        };
        Self::read(variable).inspect_err(warn).ok()
    }
}

impl Certificates {
    pub(super) fn new(env: &Env, routes: watch::Receiver<Arc<Routes>>) -> Self {
        Self {
            clock: env.clock.clone(),
            routes,
            stored: Mirror::new(PATH, Stored::read_or_warn),
            outdated: Mutex::default(),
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

    pub(super) fn now(&self) -> Timestamp {
        Timestamp::from_nanosecond(i128::from(self.clock.wall())).unwrap_or(Timestamp::MAX)
    }

    pub(super) fn find(&self, host: Option<&str>) -> Option<Identity> {
        let host = host.map(str::to_ascii_lowercase);
        if let Some(host) = &host {
            let (now, stored) = (self.now(), self.stored.entries.borrow());
            let all = stored
                .values()
                .filter_map(|one| Some((one.index, one.value.as_ref()?)));
            let fitting = all.filter(|(_, one)| one.hosts.is_for(host));
            // One that has expired is better than one of nobody: it says what is wrong.
            let best = fitting.max_by_key(|(index, one)| {
                let is_current = !self.outdated.lock().contains(index);
                (now < one.hosts.until, is_current, one.hosts.until)
            });
            if let Some((_, best)) = best {
                return Some(best.identity.clone());
            }
        }
        let routes = self.routes.borrow().clone();
        let host = host.filter(|host| routes.is_secure_host(host));
        self.unsigned(host.unwrap_or_else(|| DEFAULT.to_string()))
    }

    /// Whether a variable has a certificate for a host.
    pub(super) fn has_own(&self, host: &str) -> bool {
        let stored = self.stored.entries.borrow();
        let mut all = stored.values().filter_map(|one| one.value.as_ref());
        all.any(|one| one.hosts.is_for(host))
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
