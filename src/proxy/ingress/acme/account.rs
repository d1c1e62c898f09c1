//! The cluster's account at the authority, whose variable is also the lock for all orders.

use std::time::Duration;

use instant_acme::{Account, AccountCredentials, ExternalAccountKey, Key, NewAccount};
use uuid::Uuid;

use super::{Acme, AcmeError};
use crate::ingress::variables::{self, VariableError};
use tumen_model::operation::VariableWrite;
use tumen_model::variable::Items;
use tumen_rpc::api::CallResponse;

const PATH: &str = "ingress/acme/account";
/// Longer than an attempt takes, with the removal of its answers.
const LOCK_TTL: Duration = Duration::from_secs(180);
/// The items with the current account, and with that at the authority before it. So nodes with
/// different directories do not create one account after the other.
const CURRENT: [&str; 2] = ["directory", "credentials"];
const PREVIOUS: [&str; 2] = ["previous_directory", "previous_credentials"];
/// The item with the directory of the certificates whose variables name none.
const UNMARKED: &str = "unmarked_directory";

/// The content of the variable.
pub(super) struct Accounts(Items);

impl Accounts {
    /// Where the certificates are from that were ordered before their variables said so.
    pub(super) fn unmarked_directory(&self) -> &str {
        let item = self.0.get(UNMARKED).or(self.0.get(CURRENT[0]));
        item.map_or("", String::as_str)
    }

    fn credentials(&self, directory: &str) -> Option<AccountCredentials> {
        let is_there = |[at, _]: &[&str; 2]| self.0.get(*at).is_some_and(|at| at == directory);
        let [_, item] = [CURRENT, PREVIOUS].into_iter().find(is_there)?;
        serde_json::from_str(self.0.get(item)?).ok()
    }

    fn set(&mut self, directory: &str, credentials: String) {
        let unmarked = self.unmarked_directory().to_string();
        let items = &mut self.0.0;
        items.insert(UNMARKED.to_string(), unmarked);
        let is_other = items.get(CURRENT[0]).is_some_and(|at| at != directory);
        let new = [directory.to_string(), credentials];
        for ((current, previous), value) in CURRENT.into_iter().zip(PREVIOUS).zip(new) {
            let replaced = items.insert(current.to_string(), value);
            if let Some(replaced) = replaced.filter(|_| is_other) {
                items.insert(previous.to_string(), replaced);
            }
        }
    }
}

/// The right to order, and to change the accounts.
pub(super) struct Locked {
    id: Uuid,
    pub(super) accounts: Accounts,
}

impl Acme {
    pub(super) async fn accounts(&self) -> Result<Accounts, VariableError> {
        Ok(Accounts(variables::items(&*self.api, PATH).await?))
    }

    pub(super) async fn lock(&self) -> Result<Locked, VariableError> {
        let change = VariableWrite::Lock {
            id: None,
            ttl: LOCK_TTL + self.config.challenge.delay(),
            delay: Duration::ZERO,
            items: None,
        };
        let id = match self.write(PATH, None, change).await? {
            CallResponse::Variable { variable, .. } => variable.meta.lock.map(|lock| lock.id),
            _ => None,
        };
        let id = id.ok_or_else(|| VariableError::Conflict(PATH.to_string()))?;
        match self.accounts().await {
            Ok(accounts) => Ok(Locked { id, accounts }),
            Err(error) => {
                self.release(id).await;
                Err(error)
            }
        }
    }

    pub(super) async fn unlock(&self, locked: Locked) {
        self.release(locked.id).await;
    }

    async fn release(&self, id: Uuid) {
        if let Err(error) = self.write(PATH, None, VariableWrite::ReleaseLock(id)).await {
            tracing::debug!(target: "ingress", %error, "the lock of the account will expire");
        }
    }

    /// The stored account at this authority, or a new one.
    pub(super) async fn account(&self, locked: &mut Locked) -> Result<Account, AcmeError> {
        let Some(credentials) = locked.accounts.credentials(&self.config.directory) else {
            return self.create_account(locked).await;
        };
        let account = self.client.builder().from_credentials(credentials).await;
        account.map_err(|error| self.client.explain(&error))
    }

    /// Another account, if the authority has lost or closed the one whose request it has refused.
    /// Authorities differ in how they say so, so it is asked for the account of the key.
    pub(super) async fn recover_account(
        &self,
        locked: &mut Locked,
        account: &Account,
        refusal: &AcmeError,
    ) -> Result<Option<Account>, AcmeError> {
        let directory = &self.config.directory;
        let can_bind = self.config.external_account.is_some();
        let is_lost = refusal.is(&["accountDoesNotExist"])
            || (can_bind && refusal.is(&["externalAccountRequired"]));
        if !is_lost {
            let stored = locked.accounts.credentials(directory);
            let Some(stored) = stored.filter(|_| refusal.is(&["unauthorized", "malformed"])) else {
                return Ok(None);
            };
            let der = || stored.private_key().clone_key();
            let key = Key::from_pkcs8_der(der()).map_err(|e| AcmeError::Protocol(e.to_string()))?;
            let found = self
                .client
                .builder()
                .from_key((key, der().into()), directory.clone());
            match found.await.map_err(|error| self.client.explain(&error)) {
                Ok((found, _)) if found.id() == account.id() => return Ok(None),
                Ok((found, credentials)) => {
                    self.store_account(locked, &credentials).await?;
                    return Ok(Some(found));
                }
                Err(error) if error.is(&["accountDoesNotExist", "unauthorized"]) => {}
                Err(error) if error.asks_to_wait() => return Err(error),
                Err(_) => return Ok(None),
            }
        }
        tracing::warn!(
            target: "ingress", account = account.id(), reason = %refusal,
            "the CA no longer has the account: creating another one"
        );
        self.create_account(locked).await.map(Some)
    }

    async fn create_account(&self, locked: &mut Locked) -> Result<Account, AcmeError> {
        let config = &self.config;
        let contact = format!("mailto:{}", config.email);
        let contact = [contact.as_str()];
        let account = NewAccount {
            contact: if config.email.is_empty() {
                &[]
            } else {
                &contact
            },
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let external = config.external_account.as_ref();
        let external = external.map(|one| ExternalAccountKey::new(one.id.clone(), &one.key));
        let builder = self.client.builder();
        let created = builder.create(&account, config.directory.clone(), external.as_ref());
        let (account, credentials) = created.await.map_err(|e| self.client.explain(&e))?;
        self.store_account(locked, &credentials).await?;
        Ok(account)
    }

    async fn store_account(
        &self,
        locked: &mut Locked,
        credentials: &AccountCredentials,
    ) -> Result<(), AcmeError> {
        let text = serde_json::to_string(credentials);
        let text = text.map_err(|error| AcmeError::Protocol(error.to_string()))?;
        locked.accounts.set(&self.config.directory, text);
        let change = VariableWrite::Put {
            items: locked.accounts.0.clone(),
            lock: Some(locked.id),
        };
        self.write(PATH, None, change).await?;
        Ok(())
    }
}
