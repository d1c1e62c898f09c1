//! When certificates are renewed: as the authority advises (RFC 9773), or else when a third of their
//! time is left.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use sha2::{Digest, Sha256};

use super::client::retry_after;
use super::{Acme, AcmeError, later};
use crate::ingress::certificates::Stored;
use crate::ingress::variables::Entry;

/// How long advice counts unless the authority says so, and the least and the most that it can say.
const ADVICE_FOR: Duration = Duration::from_secs(6 * 3600);
const ADVICE_RANGE: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(86400));
/// How long to wait if the authority does not work.
const OUTAGE_PAUSE: Duration = Duration::from_secs(900);

/// What an ingress knows about the stored certificates, beyond their content.
#[derive(Default)]
pub(super) struct Renewals {
    /// See [`super::account::Accounts::unmarked_directory`].
    pub(super) unmarked: String,
    /// By the id of the certificate.
    advice: BTreeMap<String, Advice>,
}

struct Advice {
    renew_at: Option<Timestamp>,
    ask_at: Timestamp,
}

impl Renewals {
    /// When a certificate is to be replaced by one from `directory`.
    pub(super) fn due_at(&self, entry: &Entry<Stored>, directory: &str) -> Timestamp {
        let Some(Stored { hosts, origin, .. }) = &entry.value else {
            return Timestamp::MIN;
        };
        // One that was stored since this agent's start is from a node with another configuration. If each
        // replaced those of the other, it would never end.
        let from = origin.directory(&self.unmarked);
        if entry.is_from_before && from.is_some_and(|from| from != directory) {
            return Timestamp::MIN;
        }
        let length = hosts.until.duration_since(hosts.from);
        let by_date = hosts.until - length / 3;
        let advised = origin
            .id
            .as_ref()
            .and_then(|id| self.advice.get(id)?.renew_at);
        let Some(advised) = advised else {
            return by_date;
        };
        let earliest = origin
            .keep_until
            .map_or(Timestamp::MIN, |at| at.min(by_date));
        advised.max(earliest).min(hosts.until - length / 10)
    }

    /// The id of a certificate, if it is from `directory`.
    pub(super) fn id_at<'a>(&self, stored: &'a Stored, directory: &str) -> Option<&'a String> {
        let is_from_there = stored.origin.directory(&self.unmarked) == Some(directory);
        stored.origin.id.as_ref().filter(|_| is_from_there)
    }

    pub(super) fn next_question(&self) -> Option<Timestamp> {
        self.advice.values().map(|advice| advice.ask_at).min()
    }
}

impl Acme {
    /// Asks the authority about its certificates for which that is due.
    pub(super) async fn ask_for_advice(&self, renewals: &mut Renewals, may_ask_at: Timestamp) {
        let now = self.now();
        let mut current = BTreeMap::new();
        for entry in self.certificates.stored.entries.borrow().values() {
            let valid = entry.value.as_ref().filter(|one| now < one.hosts.until);
            if let Some(id) = valid.and_then(|one| renewals.id_at(one, &self.config.directory)) {
                let mut advice = renewals.advice.remove(id).unwrap_or(Advice {
                    renew_at: None,
                    ask_at: now,
                });
                advice.ask_at = advice.ask_at.max(may_ask_at);
                current.entry(id.clone()).or_insert(advice);
            }
        }
        renewals.advice = current;
        let all = renewals.advice.iter_mut();
        let due: Vec<_> = all.filter(|(_, one)| one.ask_at <= now).collect();
        if due.is_empty() {
            return;
        }
        let mut url = self.advice_url().await;
        for (id, advice) in due {
            let (renew_at, pause) = match &url {
                Ok(Some(base)) => match self.advice(base, id).await {
                    Ok(found) => found,
                    Err(error) => {
                        url = Err(error); // the others would fail as slowly
                        (None, OUTAGE_PAUSE)
                    }
                },
                Ok(None) => (None, ADVICE_FOR),
                Err(_) => (None, OUTAGE_PAUSE),
            };
            advice.renew_at = renew_at.or(advice.renew_at);
            advice.ask_at = later(self.now(), pause.clamp(ADVICE_RANGE.0, ADVICE_RANGE.1));
        }
        if let Err(error) = url {
            tracing::debug!(target: "ingress", %error, "could not ask when to renew certificates");
        }
    }

    /// `None`: the authority gives no advice.
    async fn advice_url(&self) -> Result<Option<String>, AcmeError> {
        let response = self.client.get(&self.config.directory).await?;
        if !response.status().is_success() {
            return Err(AcmeError::Unreachable(response.status().to_string()));
        }
        let directory = json(response.body());
        Ok(directory["renewalInfo"].as_str().map(str::to_string))
    }

    /// When to renew a certificate, and how long to wait before asking again.
    async fn advice(
        &self,
        base: &str,
        id: &str,
    ) -> Result<(Option<Timestamp>, Duration), AcmeError> {
        let url = format!("{}/{id}", base.trim_end_matches('/'));
        let response = self.client.get(&url).await?;
        let (status, info) = (response.status(), json(response.body()));
        let time = |name: &str| info["suggestedWindow"][name].as_str()?.parse().ok();
        let window = time("start")
            .zip(time("end"))
            .filter(|_| status.is_success());
        let usual = if status.is_server_error() {
            OUTAGE_PAUSE
        } else {
            ADVICE_FOR
        };
        Ok((
            window.and_then(|(start, end)| within(start, end, id)),
            retry_after(response.headers(), self.now()).unwrap_or(usual),
        ))
    }
}

fn json(body: &[u8]) -> serde_json::Value {
    serde_json::from_slice(body).unwrap_or_default()
}

/// A time in a window, unless that is empty. It is as good as random, but the same for all ingresses.
fn within(start: Timestamp, end: Timestamp, id: &str) -> Option<Timestamp> {
    let hash = Sha256::digest(id);
    let share = i32::from(u16::from_be_bytes([hash[0], hash[1]]));
    (start < end).then(|| start + end.duration_since(start) / 0x1_0000 * share)
}
