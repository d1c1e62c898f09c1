//! Gets certificates from an authority by ACME, such as Let's Encrypt.
//!
//! The account, the answers to challenges, the certificates and the failures are in the cluster's
//! variables. So any ingress can answer a challenge, all have the certificate, and all make one attempt
//! together. One ingress at a time orders.

mod account;
mod client;
mod config;
mod failures;
mod order;
mod origin;
mod renewal;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;

use super::certificates::Certificates;
use super::variables::{self, Mirror, VariableError};
use crate::routes::Routes;
use crate::routes::certificate::{FAILURES, Failure};
use tumen_env::Env;
use tumen_model::Index;
use tumen_model::operation::VariableWrite;
use tumen_model::variable::Items;
use tumen_rpc::api::{Api, CallResponse};

pub(super) use client::AcmeError;
use client::Client;
pub use config::{AcmeConfig, ExternalAccount, is_public_directory};
use failures::ALL;
pub(super) use origin::Origin;
use renewal::Renewals;

/// The longest time between two looks at what is due. The clock may jump.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// How long to wait while another ingress orders, or the servers do not respond.
const BUSY: Duration = Duration::from_secs(10);
/// How long an ingress leaves the next attempt to others after it could not place an order. It may be
/// the only one that does not reach the authority.
const STEP_BACK: Duration = Duration::from_secs(5);

/// Asks for certificates.
pub(super) struct Acme {
    pub(super) env: Env,
    api: Arc<dyn Api>,
    config: Arc<AcmeConfig>,
    /// The digest of `config`.
    settings: String,
    client: Client,
    certificates: Arc<Certificates>,
    failures: Mirror<Failure>,
}

/// What one round leaves to the next.
#[derive(Default)]
struct Memory {
    /// Whether the variables have been read.
    is_loaded: bool,
    renewals: Renewals,
    /// The names for which nothing is ordered. The log has said why.
    unfit: BTreeSet<String>,
    /// Whether this ingress has made the last failure that concerns all hosts.
    steps_back: bool,
}

impl Acme {
    pub(super) fn new(
        env: &Env,
        api: &Arc<dyn Api>,
        config: AcmeConfig,
        certificates: &Arc<Certificates>,
    ) -> Self {
        let config = Arc::new(config);
        Self {
            env: env.clone(),
            api: api.clone(),
            settings: config.digest(),
            client: Client::new(env, &config),
            config,
            certificates: certificates.clone(),
            failures: Mirror::new(FAILURES, |variable| Failure::read(&variable.items)),
        }
    }

    /// Keeps a certificate for each host that needs one.
    pub(super) async fn run(self, routes: watch::Receiver<Arc<Routes>>) {
        tokio::select! {
            biased;
            () = self.failures.follow(&self.env, &self.api) => {}
            () = self.provide(routes) => {}
        }
    }

    async fn provide(&self, mut routes: watch::Receiver<Arc<Routes>>) {
        let mut memory = Memory::default();
        let mut failures = self.failures.entries.subscribe();
        let mut certificates = self.certificates.stored.entries.subscribe();
        let mut hosts = Vec::new();
        routes.mark_changed();
        loop {
            if routes.has_changed().unwrap_or(false) {
                hosts = self.hosts(&mut routes, &mut memory.unfit);
            }
            failures.mark_unchanged();
            certificates.mark_unchanged();
            let next = match self.round(&hosts, &mut memory).await {
                Ok(next) => next,
                Err(error) => {
                    tracing::debug!(target: "ingress", %error, "cannot order certificates now");
                    self.env.clock.sleep(BUSY).await;
                    continue;
                }
            };
            let pause = Duration::try_from(next.duration_since(self.now())).unwrap_or_default();
            // Routes change far more often than their hosts.
            let other_hosts = async {
                while routes.changed().await.is_ok() {
                    let new = self.hosts(&mut routes, &mut memory.unfit);
                    if new != hosts {
                        return Some(new);
                    }
                }
                None
            };
            tokio::select! {
                biased;
                Some(new) = other_hosts => hosts = new,
                _ = failures.changed() => {}
                _ = certificates.changed() => {}
                () = self.env.clock.sleep(pause) => {}
            }
        }
    }

    /// The hosts for which the authority is asked, wildcards first.
    fn hosts(
        &self,
        routes: &mut watch::Receiver<Arc<Routes>>,
        unfit: &mut BTreeSet<String>,
    ) -> Vec<String> {
        let routes = routes.borrow_and_update().clone();
        let reported = std::mem::take(unfit);
        let mut hosts = Vec::new();
        for host in routes.hosts_to_certify(self.config.needs_resolver) {
            let Err(reason) = self.config.check(host) else {
                hosts.push(host.to_string());
                continue;
            };
            if !reported.contains(host) {
                tracing::info!(target: "ingress", host, %reason, "no certificate is ordered");
            }
            unfit.insert(host.to_string());
        }
        hosts
    }

    /// Orders what is due. Returns when to look again.
    async fn round(
        &self,
        hosts: &[String],
        memory: &mut Memory,
    ) -> Result<Timestamp, VariableError> {
        if !memory.is_loaded {
            self.refresh().await?;
            memory.renewals.unmarked = self.accounts().await?.unmarked_directory().to_string();
            memory.is_loaded = true;
        }
        self.ask_for_advice(&mut memory.renewals, self.retry_at(ALL))
            .await;
        self.mark_outdated(&memory.renewals);
        for host in hosts {
            if self.now() < self.start_at(host, memory) {
                continue;
            }
            // Taken for each host, since it would expire during many orders.
            let mut locked = self.lock().await?;
            memory.renewals.unmarked = locked.accounts.unmarked_directory().to_string();
            let attempted = async {
                // Another ingress may just have stored a certificate or a failure.
                self.refresh().await?;
                if self.start_at(host, memory) <= self.now() {
                    memory.steps_back = self.attempt(host, &mut locked, &memory.renewals).await?;
                    self.refresh().await?;
                }
                Ok::<_, VariableError>(())
            };
            let attempted = attempted.await;
            self.unlock(locked).await;
            attempted?;
        }
        let now = self.now();
        let due = hosts
            .iter()
            .filter(|host| self.due_at(host, &memory.renewals) <= now);
        let due = due.map(String::as_str).collect();
        self.forget_old(&due).await?;
        let starts = hosts.iter().map(|host| self.start_at(host, memory));
        let times = starts.chain(memory.renewals.next_question());
        Ok(times.fold(later(now, CHECK_INTERVAL), Ord::min))
    }

    async fn refresh(&self) -> Result<(), VariableError> {
        self.certificates.stored.refresh(&*self.api).await?;
        Ok(self.failures.refresh(&*self.api).await?)
    }

    /// When this ingress is to order for a host.
    fn start_at(&self, host: &str, memory: &Memory) -> Timestamp {
        let waiting = if memory.steps_back {
            STEP_BACK
        } else {
            Duration::ZERO
        };
        later(self.retry_at(host), waiting).max(self.due_at(host, &memory.renewals))
    }

    /// When the last certificate for a host is to be replaced.
    fn due_at(&self, host: &str, renewals: &Renewals) -> Timestamp {
        let entries = self.certificates.stored.entries.borrow();
        let fitting = entries.values().filter(|entry| {
            let stored = entry.value.as_ref();
            stored.is_some_and(|one| one.hosts.is_for(host))
        });
        let times = fitting.map(|entry| renewals.due_at(entry, &self.config.directory));
        times.max().unwrap_or(Timestamp::MIN)
    }

    fn mark_outdated(&self, renewals: &Renewals) {
        let (now, entries) = (self.now(), self.certificates.stored.entries.borrow());
        let due = entries.values();
        let due = due.filter(|entry| renewals.due_at(entry, &self.config.directory) <= now);
        *self.certificates.outdated.lock() = due.map(|entry| entry.index).collect();
    }

    fn now(&self) -> Timestamp {
        now(&self.env)
    }

    async fn write(
        &self,
        path: &str,
        cas: Option<Index>,
        change: VariableWrite,
    ) -> Result<CallResponse, VariableError> {
        variables::write(&self.env, &*self.api, path, cas, change).await
    }

    pub(super) async fn put(
        &self,
        path: &str,
        cas: Option<Index>,
        items: Items,
    ) -> Result<(), VariableError> {
        let change = VariableWrite::Put { items, lock: None };
        self.write(path, cas, change).await.map(drop)
    }

    pub(super) async fn delete(&self, path: &str) -> Result<(), VariableError> {
        self.write(path, None, VariableWrite::Delete)
            .await
            .map(drop)
    }
}

fn now(env: &Env) -> Timestamp {
    Timestamp::from_nanosecond(env.clock.wall().into()).unwrap_or(Timestamp::MAX)
}

fn later(time: Timestamp, by: Duration) -> Timestamp {
    time.checked_add(by).unwrap_or(Timestamp::MAX)
}
