//! One attempt to get a certificate.

use std::time::Duration;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, Identifier, NewOrder, Order, OrderStatus,
    RetryPolicy,
};

use super::account::Locked;
use super::client::describe;
use super::failures::ALL;
use super::renewal::Renewals;
use super::{Acme, AcmeError, later, origin};
use crate::ingress::challenge::Answer;
use crate::ingress::variables::{VariableError, to_items};
use crate::routes::certificate::PATH;
use tumen_env::timeout;
use tumen_env::tls::{self, Certificate, Identity};
use tumen_model::Index;

/// How long it may take until there is an order, and then until there is a certificate.
const START_MAX: Duration = Duration::from_secs(30);
const ORDER_MAX: Duration = Duration::from_secs(110);
/// A certificate that replaces one which is younger than twice this is kept for so long, whatever the
/// authority advises.
const YOUNG: Duration = Duration::from_secs(86400);

/// An error, and the host that it concerns, or [`ALL`].
type Failed<'a> = (&'a str, AcmeError);

/// The variable for a new certificate, and what is known about the one that it replaces.
struct Place {
    path: String,
    index: Index,
    replaces: Option<String>,
    is_young: bool,
}

impl Acme {
    /// Orders a certificate, and records the outcome for all ingresses. Returns whether it has failed for
    /// a reason that all hosts would have.
    pub(super) async fn attempt(
        &self,
        host: &str,
        locked: &mut Locked,
        renewals: &Renewals,
    ) -> Result<bool, VariableError> {
        let (for_host, for_all) = (self.next_attempt(host), self.next_attempt(ALL));
        let Err((of, error)) = self.obtain(host, for_host, locked, renewals).await else {
            tracing::info!(target: "ingress", host, "got a certificate");
            return self.forget(host).await.map(|()| false);
        };
        let attempts = if of == ALL { for_all } else { for_host };
        let recorded = self.record(of, attempts, Some(&error)).await;
        let retry_at = recorded.as_ref().ok().map(|at| format!("{at:.0}"));
        tracing::warn!(
            target: "ingress", host, authority = %self.config.directory, reason = %error, retry_at,
            "could not get a certificate"
        );
        recorded.map(|_| of == ALL)
    }

    async fn obtain<'a>(
        &self,
        host: &'a str,
        attempt: u32,
        locked: &mut Locked,
        renewals: &Renewals,
    ) -> Result<(), Failed<'a>> {
        let clock = &*self.env.clock;
        let replaces = self.place(host, renewals).replaces;
        let started = timeout(clock, START_MAX, self.start(host, replaces, locked)).await;
        let mut order = started.unwrap_or(Err((ALL, AcmeError::TimedOut)))?;
        let mut answers = Vec::new();
        let finish = async {
            self.record(host, attempt, None).await?;
            if self.has_failed(ALL) {
                self.forget(ALL).await?;
            }
            self.prove(&mut order, host, &mut answers).await?;
            self.fetch(&mut order, host, renewals).await
        };
        let finished = timeout(clock, ORDER_MAX + self.config.challenge.delay(), finish).await;
        for answer in answers {
            if let Err(reason) = answer.remove(self).await {
                tracing::warn!(
                    target: "ingress", host, %reason, "could not remove the answer to a challenge"
                );
            }
        }
        let finished = finished.unwrap_or(Err(AcmeError::TimedOut));
        finished.map_err(|error| (host, error))
    }

    /// Places the order, with a new account if the old one is gone.
    async fn start<'a>(
        &self,
        host: &'a str,
        replaces: Option<String>,
        locked: &mut Locked,
    ) -> Result<Order, Failed<'a>> {
        let of_all = |error| (ALL, error);
        let of_order = |error: AcmeError| (if error.is_outage() { ALL } else { host }, error);
        let account = self.account(locked).await.map_err(of_all)?;
        if let Some(id) = &replaces {
            // Refused, for example, if another account has ordered that one.
            match self.new_order(&account, host, Some(id)).await {
                Err(error) if !error.asks_to_wait() => {
                    tracing::debug!(target: "ingress", host, %error, "ordering without `replaces`");
                }
                placed => return placed.map_err(of_order),
            }
        }
        let refusal = match self.new_order(&account, host, None).await {
            Ok(order) => return Ok(order),
            Err(refusal) => refusal,
        };
        let recovered = self.recover_account(locked, &account, &refusal).await;
        match recovered.map_err(of_all)? {
            Some(account) => self.new_order(&account, host, None).await.map_err(|error| {
                // Otherwise each host would create an account.
                let is_lost_again = error.is(&["accountDoesNotExist", "externalAccountRequired"]);
                if is_lost_again {
                    of_all(error)
                } else {
                    of_order(error)
                }
            }),
            None => Err(of_order(refusal)),
        }
    }

    async fn new_order(
        &self,
        account: &Account,
        host: &str,
        replaces: Option<&str>,
    ) -> Result<Order, AcmeError> {
        let identifiers = [Identifier::Dns(host.to_string())];
        let mut order = NewOrder::new(&identifiers);
        if let Some((key, serial)) = replaces.and_then(|id| id.split_once('.')) {
            order = order.replaces(CertificateIdentifier {
                authority_key_identifier: key.into(),
                serial: serial.into(),
            });
        }
        let placed = account.new_order(&order).await;
        placed.map_err(|error| self.client.explain(&error))
    }

    /// Passes the challenges. The `answers` that it adds are to be removed afterwards.
    async fn prove<'a>(
        &'a self,
        order: &mut Order,
        host: &str,
        answers: &mut Vec<Answer<'a>>,
    ) -> Result<(), AcmeError> {
        let explain = |error| self.client.explain(&error);
        let method = &self.config.challenge;
        let mut authorizations = order.authorizations();
        while let Some(next) = authorizations.next().await {
            let mut authorization = next.map_err(explain)?;
            match authorization.status {
                AuthorizationStatus::Valid => continue,
                AuthorizationStatus::Pending => {}
                status => {
                    return Err(AcmeError::Invalid(format!(
                        "its authorization is {status:?}"
                    )));
                }
            }
            let challenge = authorization.challenge(method.kind());
            let mut challenge = challenge.ok_or(AcmeError::NoChallenge)?;
            let answer = method.answer(host, &challenge.token, &challenge.key_authorization());
            answer.publish(self).await?;
            answers.push(answer);
            self.env.clock.sleep(method.delay()).await;
            challenge.set_ready().await.map_err(explain)?;
        }
        if order.poll_ready(&polling()).await.map_err(explain)? == OrderStatus::Ready {
            return Ok(());
        }
        // The reason is with the challenge.
        let mut authorizations = order.authorizations();
        while let Some(next) = authorizations.next().await {
            let mut authorization = next.map_err(explain)?;
            let state = authorization.refresh().await.map_err(explain)?;
            if let Some(problem) = state.challenges.iter().find_map(|one| one.error.as_ref()) {
                return Err(AcmeError::Invalid(describe(problem)));
            }
        }
        Err(AcmeError::Invalid("it gives no reason".to_string()))
    }

    /// Has the certificate issued, and stores it.
    async fn fetch(
        &self,
        order: &mut Order,
        host: &str,
        renewals: &Renewals,
    ) -> Result<(), AcmeError> {
        let explain = |error| self.client.explain(&error);
        let made = tls::host_request(host);
        let (key, request) = made.map_err(|error| AcmeError::Protocol(error.to_string()))?;
        order.finalize_csr(&request).await.map_err(explain)?;
        let chain = order.poll_certificate(&polling()).await.map_err(explain)?;
        let identity = Identity::from_pem(&chain, &key).map_err(AcmeError::Protocol)?;
        let issued = Certificate::read(identity.certificate()).map_err(AcmeError::Protocol)?;

        let place = self.place(host, renewals);
        let keep_until = place.is_young.then(|| later(self.now(), YOUNG));
        let mut items = origin::marks(&issued, &self.config.directory, keep_until);
        items
            .0
            .extend(to_items([("certificate", chain), ("key", key)]).0);
        self.put(&place.path, Some(place.index), items).await?;
        let refreshed = self.certificates.stored.refresh(&*self.api).await;
        refreshed.map_err(VariableError::from)?;
        if self.due_at(host, renewals) <= self.now() {
            return Err(AcmeError::Useless);
        }
        Ok(())
    }

    /// Never a variable of the operator.
    fn place(&self, host: &str, renewals: &Renewals) -> Place {
        let entries = self.certificates.stored.entries.borrow();
        let is_operators = |path: &String| {
            entries.get(path).is_some_and(|entry| {
                let stored = entry.value.as_ref();
                stored.is_none_or(|one| one.origin.directory(&renewals.unmarked).is_none())
            })
        };
        let (named, hashed) = (origin::path(PATH, host), origin::hashed_path(PATH, host));
        let path = if is_operators(&named) || entries.contains_key(&hashed) {
            hashed
        } else {
            named
        };
        let entry = entries.get(&path);
        let old = entry.and_then(|entry| entry.value.as_ref());
        let replaces = old.and_then(|old| renewals.id_at(old, &self.config.directory));
        let is_young = old.is_some_and(|old| self.now() < later(old.hosts.from, YOUNG * 2));
        Place {
            index: entry.map_or(0, |entry| entry.index),
            is_young: is_young && replaces.is_some(),
            replaces: replaces.cloned(),
            path,
        }
    }
}

fn polling() -> RetryPolicy {
    RetryPolicy::new().timeout(ORDER_MAX)
}
