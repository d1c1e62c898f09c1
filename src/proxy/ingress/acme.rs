//! Gets certificates from an authority by ACME, such as Let's Encrypt.
//!
//! The account, the answers to challenges and the certificates are in the cluster's variables, so any
//! ingress can answer a challenge and all have the certificate. One ingress at a time asks for them.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::{BodyExt, Full};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, Error, HttpClient, Identifier,
    NewAccount, NewOrder, RetryPolicy,
};
use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

use super::certificates::Certificates;
use super::challenge::{Answer, Challenge};
use crate::routes::Routes;
use crate::routes::certificate;
use tumen_env::net::fetch::{Fetch, Trust};
use tumen_env::{Env, timeout, tls};
use tumen_model::error_chain;
use tumen_model::operation::{VariableWrite, WriteVariable};
use tumen_model::variable::Items;
use tumen_model::{Caller, Namespace, RequestId};
use tumen_rpc::api::{Api, Call, CallResponse, Op, Query, read};

/// The variable with the account, which is locked by the ingress that asks for certificates.
const ACCOUNT: &str = "ingress/acme/account";
/// How long a certificate may take. The lock of the account lasts longer.
const ORDER_MAX: Duration = Duration::from_secs(120);
const LOCK_TTL: Duration = Duration::from_secs(180);
/// The time between two looks at what is missing, unless the routes change.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// How long to wait while another ingress asks for certificates.
const BUSY: Duration = Duration::from_secs(10);
/// How long to wait if the authority cannot be reached.
const UNREACHABLE: Duration = Duration::from_secs(60);
const TOO_LONG: &str = "it took too long";
/// The shortest and the longest time after a failure for a host. Authorities count failures.
const RETRY: (Duration, Duration) = (Duration::from_secs(900), Duration::from_secs(86400));
/// How long a write to the servers may take.
const WRITE_MAX: Duration = Duration::from_secs(10);

/// The authority and the account there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcmeConfig {
    /// The URL of the authority's directory.
    pub directory: String,
    /// Where the authority sends warnings; empty: nowhere.
    pub email: String,
    /// The certificates that the authority's own server has, in PEM format. Empty: one that the machine
    /// trusts.
    pub trusted: Vec<String>,
    pub challenge: Challenge,
}

/// When the next attempt for a host may begin, and how long the pause before it is.
type Failures = BTreeMap<String, (Instant, Duration)>;

/// Asks for certificates.
pub(super) struct Acme {
    pub(super) env: Env,
    pub(super) api: Arc<dyn Api>,
    pub(super) config: Arc<AcmeConfig>,
    pub(super) certificates: Arc<Certificates>,
    pub(super) routes: watch::Receiver<Arc<Routes>>,
}

impl Acme {
    /// Keeps a certificate for each host that has a route only with TLS.
    pub(super) async fn run(mut self) {
        let mut failed = Failures::new();
        loop {
            let pause = self.order_missing(&mut failed).await;
            let sleep = self.env.clock.sleep(pause);
            tokio::select! {
                biased;
                changed = self.routes.changed() => if changed.is_err() { return },
                () = sleep => {}
            }
        }
    }

    /// Orders the certificates that are due. Returns when to look again.
    async fn order_missing(&self, failed: &mut Failures) -> Duration {
        for host in self.missing() {
            if failed
                .get(&host)
                .is_some_and(|(at, _)| self.env.clock.now() < *at)
            {
                continue;
            }
            // Taken for each host, since it would expire during many orders.
            let lock = match self.lock().await {
                Ok(Some(lock)) => lock,
                Ok(None) => return BUSY,
                Err(reason) => {
                    tracing::debug!(target: "ingress", reason, "cannot ask for certificates");
                    return BUSY;
                }
            };
            let attempted = self.attempt(host, lock, failed).await;
            self.unlock(lock).await;
            if let Err(reason) = attempted {
                tracing::warn!(
                    target: "ingress", authority = %self.config.directory, reason,
                    "cannot ask for certificates"
                );
                return UNREACHABLE;
            }
        }
        CHECK_INTERVAL
    }

    /// Orders a certificate if it is still missing, and records a failure of the order. An error is one
    /// that all hosts would have.
    async fn attempt(&self, host: String, lock: Uuid, failed: &mut Failures) -> Result<(), String> {
        // Another ingress may just have stored one, or the last order one for a wildcard.
        self.certificates
            .refresh(&*self.api)
            .await
            .map_err(|e| error_chain(&e))?;
        if self.certificates.is_provided(&host) {
            return Ok(());
        }
        let clock = &*self.env.clock;
        let account = timeout(clock, ORDER_MAX, self.account(lock)).await;
        let account = account.map_err(|_| TOO_LONG)??;
        let mut answers = Vec::new();
        let limit = ORDER_MAX + self.config.challenge.delay();
        let ordered = timeout(clock, limit, self.order(&account, &host, &mut answers)).await;
        for answer in answers {
            if let Err(reason) = answer.remove(self).await {
                tracing::warn!(
                    target: "ingress", host, reason, "could not remove the answer to a challenge"
                );
            }
        }
        let Err(reason) = ordered.unwrap_or_else(|_| Err(TOO_LONG.to_string())) else {
            tracing::info!(target: "ingress", host, "got a certificate");
            failed.remove(&host);
            return Ok(());
        };
        let last = failed.get(&host).map_or(RETRY.0 / 2, |(_, last)| *last);
        let next = (last * 2).min(RETRY.1);
        tracing::warn!(
            target: "ingress", host, reason, retry_in = ?next, "could not get a certificate"
        );
        failed.insert(host, (clock.now() + next, next));
        Ok(())
    }

    fn missing(&self) -> Vec<String> {
        let routes = self.routes.borrow();
        let hosts = routes.certified_hosts();
        let missing = hosts
            .iter()
            .filter(|host| self.config.challenge.can_prove(host))
            .filter(|host| !self.certificates.is_provided(host));
        missing.map(|host| (*host).to_string()).collect()
    }

    /// Returns the lock of the account; `None`: another ingress has it.
    async fn lock(&self) -> Result<Option<Uuid>, String> {
        let change = VariableWrite::Lock {
            id: None,
            ttl: LOCK_TTL + self.config.challenge.delay(),
            delay: Duration::ZERO,
            items: None,
        };
        match self.write(ACCOUNT, change).await? {
            CallResponse::Variable { variable, .. } => Ok(variable.meta.lock.map(|lock| lock.id)),
            _ => Ok(None),
        }
    }

    async fn unlock(&self, lock: Uuid) {
        let released = self.write(ACCOUNT, VariableWrite::ReleaseLock(lock)).await;
        if let Err(reason) = released {
            tracing::debug!(target: "ingress", reason, "the lock of the account will expire");
        }
    }

    pub(super) async fn write(
        &self,
        path: &str,
        change: VariableWrite,
    ) -> Result<CallResponse, String> {
        let call = Call {
            request: RequestId(self.env.entropy.uuid()),
            timeout: WRITE_MAX,
            op: Op::WriteVariable(Box::new(WriteVariable {
                namespace: Namespace::default(),
                path: path.to_string(),
                cas: None,
                change,
            })),
            caller: Caller::Anonymous,
        };
        let written = self.api.call(call).await;
        written.map_err(|error| error_chain(&error))
    }

    pub(super) async fn put(
        &self,
        path: &str,
        items: &[(&str, String)],
        lock: Option<Uuid>,
    ) -> Result<(), String> {
        let items = items
            .iter()
            .map(|(name, value)| ((*name).to_string(), value.clone()));
        let items = Items(items.collect());
        match self.write(path, VariableWrite::Put { items, lock }).await? {
            CallResponse::VariableConflict { .. } => Err(format!("{path} is locked")),
            _ => Ok(()),
        }
    }

    /// The account in the cluster's variables, or a new one.
    async fn account(&self, lock: Uuid) -> Result<Account, String> {
        let http = Box::new(Http {
            env: self.env.clone(),
            config: self.config.clone(),
        });
        let builder = Account::builder_with_http(http);
        // One authority's account means nothing to another one.
        let directory = &self.config.directory;
        let stored = read_item(&*self.api, ACCOUNT, "credentials").await?;
        let known = read_item(&*self.api, ACCOUNT, "directory").await?;
        if let Some(stored) = stored.filter(|_| known.as_ref() == Some(directory)) {
            let credentials = serde_json::from_str(&stored).map_err(|error| error.to_string())?;
            return builder
                .from_credentials(credentials)
                .await
                .map_err(|e| error_chain(&e));
        }
        let contact = format!("mailto:{}", self.config.email);
        let contact = [contact.as_str()];
        let account = NewAccount {
            contact: if self.config.email.is_empty() {
                &[]
            } else {
                &contact
            },
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let created = builder.create(&account, directory.clone(), None).await;
        let (account, credentials) = created.map_err(|e| error_chain(&e))?;
        let credentials = serde_json::to_string(&credentials).map_err(|error| error.to_string())?;
        let items = [
            ("credentials", credentials),
            ("directory", directory.clone()),
        ];
        self.put(ACCOUNT, &items, Some(lock)).await?;
        Ok(account)
    }

    /// Gets a certificate and stores it. The `answers` that it adds are to be removed afterwards.
    async fn order<'a>(
        &'a self,
        account: &Account,
        host: &str,
        answers: &mut Vec<Answer<'a>>,
    ) -> Result<(), String> {
        let identifiers = [Identifier::Dns(host.to_string())];
        let order = account.new_order(&NewOrder::new(&identifiers)).await;
        let mut order = order.map_err(|e| error_chain(&e))?;
        let method = &self.config.challenge;
        let mut authorizations = order.authorizations();
        while let Some(next) = authorizations.next().await {
            let mut authorization = next.map_err(|e| error_chain(&e))?;
            match authorization.status {
                AuthorizationStatus::Valid => continue,
                AuthorizationStatus::Pending => {}
                status => return Err(format!("the authorization is {status:?}")),
            }
            let challenge = authorization.challenge(method.kind());
            let mut challenge = challenge.ok_or("the authority checks hosts in other ways only")?;
            let answer = method.answer(host, &challenge.token, &challenge.key_authorization());
            answer.publish(self).await?;
            answers.push(answer);
            self.env.clock.sleep(method.delay()).await;
            challenge.set_ready().await.map_err(|e| error_chain(&e))?;
        }
        let finished = async {
            let retries = RetryPolicy::new().timeout(ORDER_MAX);
            order.poll_ready(&retries).await?;
            let (key, request) = tls::host_request(host).map_err(|e| Error::Other(Box::new(e)))?;
            order.finalize_csr(&request).await?;
            Ok::<_, Error>((order.poll_certificate(&retries).await?, key))
        };
        let (certificate, key) = finished.await.map_err(|e| error_chain(&e))?;
        let name = host.replace('.', "~").replace('*', "_");
        let path = format!("{}{name}", certificate::PATH);
        let items = [("certificate", certificate), ("key", key)];
        self.put(&path, &items, None).await
    }
}

pub(super) async fn read_item(
    api: &dyn Api,
    path: &str,
    item: &str,
) -> Result<Option<String>, String> {
    let read = read::variable(Namespace::default(), path.to_string());
    let response = read.send(api, Query::now).await;
    let variable = response.map_err(|error| error_chain(&error))?.value;
    Ok(variable.and_then(|variable| variable.items.get(item).cloned()))
}

/// Sends the requests of the protocol.
struct Http {
    env: Env,
    config: Arc<AcmeConfig>,
}

impl HttpClient for Http {
    fn request(
        &self,
        request: hyper::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let (env, config) = (self.env.clone(), self.config.clone());
        async move {
            let (parts, body) = request.into_parts();
            let body = body.collect().await.map(|body| body.to_bytes());
            let headers = parts
                .headers
                .iter()
                .filter_map(|(name, value)| Some((name.clone(), value.to_str().ok()?.to_string())));
            let fetch = Fetch {
                url: &parts.uri.to_string(),
                method: parts.method,
                headers: headers.collect(),
                body: body.unwrap_or_default(),
                trust: Trust::Authorities(&config.trusted),
                ..Fetch::default()
            };
            let response = fetch.response(&env).await;
            let response = response.map_err(|reason| Error::Other(reason.into()))?;
            Ok(response.map(Full::new).into())
        }
        .boxed()
    }
}
