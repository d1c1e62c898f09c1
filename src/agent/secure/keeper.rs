//! What the leader does for the trust of a secure cluster: it stores the first authority, carries out the
//! [orders](Order) to replace an authority or a gossip key, and deletes what is no longer needed.
//!
//! Each time it reads the state and does the next step, so that another leader continues after a failure.
//! No step interrupts the cluster: agents trust the new authority and the old one until every agent has a
//! certificate of the new one, and they have a new gossip key before the first one uses it.

use std::time::Duration;

use tokio::sync::watch;

use super::files::{Files, without_key};
use super::issue::Refused;
use super::steps::{Step, Stored, is_forgotten, member, next_step};
use super::store::Store;
use super::{AUTHORITY_DAYS, SecureError, authority_subject, now};
use crate::keys::AgentKeys;
use tumen_consensus::Leadership;
use tumen_env::Env;
use tumen_env::tls::Lifetime;
use tumen_gossip::{Key, PlainGossip};
use tumen_model::Timestamp;
use tumen_model::cluster::member_name::REMOVED;
use tumen_model::cluster::trust::{self, AUTHORITIES, CERTIFICATES, GOSSIP_KEYS, ORDERS, Order};
use tumen_model::error_chain;

/// How often the leader looks for something to do.
const INTERVAL: Duration = Duration::from_secs(1);
/// The longest time between two searches for what is no longer needed.
const CLEANING_MAX: Duration = Duration::from_secs(3600);

pub(super) struct Keeper<'a> {
    pub(super) env: &'a Env,
    pub(super) store: &'a Store,
    pub(super) files: &'a Files,
    pub(super) keys: &'a AgentKeys,
    pub(super) region: &'a str,
    /// How long certificates are valid.
    pub(super) ttl: Duration,
}

impl Keeper<'_> {
    /// Never ends.
    pub(super) async fn run(&self, leadership: &watch::Receiver<Leadership>) {
        let cleaning = (self.ttl / 6).min(CLEANING_MAX);
        let mut clean_at = self.env.clock.now() + cleaning;
        loop {
            self.env.clock.sleep(INTERVAL).await;
            if !leadership.borrow().is_leader {
                continue;
            }
            let mut done = self.next().await;
            if done.is_ok() && self.env.clock.now() >= clean_at {
                clean_at = self.env.clock.now() + cleaning;
                done = self.clean().await;
            }
            if let Err(error) = done {
                let error = error_chain(&error);
                tracing::debug!(target: "agent", error, "the trust of the cluster was not maintained");
            }
        }
    }

    async fn next(&self) -> Result<(), Refused> {
        let stored = self.stored().await?;
        let now = Timestamp(self.env.clock.wall());
        let is_encrypted = self.keys.ring().plain() == PlainGossip::Refused;
        match next_step(&stored, now, is_encrypted) {
            Step::StoreAuthority => self.store_authority().await,
            Step::ReplaceAuthority => self.replace_authority(&stored).await,
            Step::StoreGossipKey => {
                if let Some(key) = self.keys.ring().keys().first() {
                    self.put_gossip_key(key).await?;
                }
                // The order is for a key that is newer than this one.
                self.store
                    .put(Order::GossipKey.path(), [("again", String::new())])
                    .await?;
                Ok(())
            }
            Step::AddGossipKey => {
                let mut bytes = vec![0; 32];
                self.env.entropy.fill(&mut bytes);
                let key = Key::new(bytes).expect("keys may have 32 bytes");
                tracing::info!(target: "agent", "replacing the key of the gossip");
                self.put_gossip_key(&key).await
            }
            Step::RetireGossipKey(path) => {
                let found = self.store.get(path.clone()).await?;
                let key = found.and_then(|found| found.items.get("key").cloned());
                Ok(self
                    .store
                    .put(path, [("key", key.unwrap_or_default())])
                    .await?)
            }
            Step::Delete(paths) => {
                for path in paths {
                    tracing::info!(target: "agent", path, "no agent needs this any more");
                    self.store.delete(path).await?;
                }
                Ok(())
            }
            Step::Nothing => Ok(()),
        }
    }

    async fn stored(&self) -> Result<Stored, Refused> {
        let sorted = async |dir: &str| {
            let mut found = self.store.list(dir).await?;
            found.sort_by_key(|meta| meta.create_index);
            Ok::<_, Refused>(found)
        };
        let authorities = sorted(AUTHORITIES).await?;
        let is_changing = authorities.len() > 1;
        Ok(Stored {
            authorities,
            gossip_keys: sorted(GOSSIP_KEYS).await?,
            orders: sorted(ORDERS).await?,
            // There may be thousands.
            certificates: if is_changing {
                sorted(CERTIFICATES).await?
            } else {
                Vec::new()
            },
            removed: sorted(REMOVED).await?,
        })
    }

    /// Stores the authority that this server has.
    async fn store_authority(&self) -> Result<(), Refused> {
        let file = self.files.read(&self.files.authority());
        let text = file.map_err(SecureError::from)?.text();
        let certificate = without_key(&text);
        let known = self.files.authorities().map_err(SecureError::from)?;
        let newest = known.first().ok_or(Refused::NoAuthority)?;
        let items = [
            ("certificate", certificate.to_owned()),
            ("key", text[certificate.len()..].to_owned()),
        ];
        let path = format!("{AUTHORITIES}{}", newest.id);
        Ok(self.store.put(path, items).await?)
    }

    async fn replace_authority(&self, stored: &Stored) -> Result<(), Refused> {
        let local = self.files.authorities().map_err(SecureError::from)?;
        let newest = stored.authorities.last().map(|meta| meta.path.as_str());
        let same = local
            .first()
            .map(|known| format!("{AUTHORITIES}{}", known.id));
        if newest != same.as_deref() {
            return Ok(()); // this server has not taken over the newest one yet
        }
        let old = self.files.signer().map_err(SecureError::from)?;
        let subject = authority_subject(self.env, self.region);
        let lifetime = Lifetime::days(now(self.env), AUTHORITY_DAYS);
        let made = old
            .successor(&subject, lifetime)
            .map_err(SecureError::from)?;
        let id = certificate_id(&made.authority.certificate)?;
        let items = [
            ("certificate", made.authority.certificate),
            ("cross", made.cross),
            ("key", made.authority.key),
        ];
        tracing::info!(target: "agent", authority = id, "replacing the certificate authority");
        Ok(self.store.put(format!("{AUTHORITIES}{id}"), items).await?)
    }

    async fn put_gossip_key(&self, key: &Key) -> Result<(), Refused> {
        let path = format!("{GOSSIP_KEYS}{}", trust::id(key.bytes()));
        Ok(self.store.put(path, [("key", key.text())]).await?)
    }

    /// Forgets certificates that have expired, and removed agents without a valid one.
    async fn clean(&self) -> Result<(), Refused> {
        let now = Timestamp(self.env.clock.wall());
        let mut valid = Vec::new();
        for meta in self.store.list(CERTIFICATES).await? {
            let found = self.store.get(meta.path.clone()).await?;
            let expires = found.and_then(|found| found.items.get("expires")?.parse().ok());
            if Timestamp(expires.unwrap_or(0)) < now {
                self.store.delete(meta.path).await?;
            } else {
                valid.extend(member(&meta));
            }
        }
        for meta in self.store.list(REMOVED).await? {
            if is_forgotten(&meta, &valid, now, self.ttl) {
                self.store.delete(meta.path).await?;
            }
        }
        Ok(())
    }
}

/// The id of a certificate in PEM format.
fn certificate_id(text: &str) -> Result<String, Refused> {
    let der = tumen_env::tls::certificate_of(text).ok_or(Refused::NoAuthority)?;
    Ok(trust::id(&der))
}
