//! Attributes of the node that describe Vault, so that jobs that need it are placed where it is.
//!
//! They stay when Vault no longer responds: its tasks go on, and would otherwise be replaced. They
//! are also saved, for the next run of the agent.

use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use serde_json::Value;
use tokio::sync::watch;

use super::Vault;
use super::api::{VaultError, VaultRequest};
use crate::state_db::{StateDb, VaultAttributes};
use tumen_env::files::store::StoreError;
use tumen_env::net::fetch::Limits;
use tumen_model::job::vault::DEFAULT_CLUSTER;
use tumen_model::text::secrets::without_url_passwords;

/// How often Vault is asked until it has responded, and then.
const RETRY: Duration = Duration::from_secs(15);
const REFRESH: Duration = Duration::from_secs(600);
const LIMITS: Limits = Limits {
    time: Duration::from_secs(5),
    body: 1 << 16,
};

impl Vault {
    /// The attributes of the node, which change when Vault has responded.
    pub(crate) async fn attributes(
        self: &Arc<Self>,
        state_db: &StateDb,
    ) -> Result<watch::Receiver<VaultAttributes>, StoreError> {
        let saved = state_db.vault(&self.config.address).await?;
        let (attributes, seen) = watch::channel(saved.unwrap_or_default());
        let (vault, state_db) = (self.clone(), state_db.clone());
        self.tasks.spawn("Vault attributes", async move {
            let token = vault.tasks.token().clone();
            let run = vault.watch_health(&state_db, &attributes);
            token.run_until_cancelled(run).await;
        });
        Ok(seen)
    }

    async fn watch_health(&self, state_db: &StateDb, attributes: &watch::Sender<VaultAttributes>) {
        let mut reported = false;
        loop {
            match self.health().await {
                Ok(found) => {
                    reported = false;
                    if attributes.send_if_modified(|known| replace(known, &found)) {
                        self.save_attributes(state_db, &found).await;
                    }
                }
                Err(error) if !reported => {
                    reported = true;
                    tracing::warn!(
                        target: "client.vault", %error,
                        "Vault does not respond: tasks that use it have to wait"
                    );
                }
                Err(_) => {}
            }
            let is_known = !attributes.borrow().is_empty();
            let pause = if is_known { REFRESH } else { RETRY };
            self.clock().sleep(pause).await;
        }
    }

    async fn save_attributes(&self, state_db: &StateDb, found: &VaultAttributes) {
        if let Err(error) = state_db.set_vault(&self.config.address, found).await {
            tracing::warn!(
                target: "client.vault", error = &error as &dyn std::error::Error,
                "could not save what is known about Vault"
            );
        }
    }

    /// The attributes of a Vault that can be used.
    async fn health(&self) -> Result<VaultAttributes, VaultError> {
        let request = VaultRequest {
            method: Method::GET,
            path: "sys/health",
            namespace: "", // it has no other
            token: "",
            body: None,
        };
        // The status depends on the role of the server in its cluster, which does not matter.
        let (status, body) = self.fetch(&request, LIMITS).await?;
        let health: Value = serde_json::from_slice(&body).unwrap_or_default();
        let problem = match (&health["initialized"], &health["sealed"]) {
            (Value::Bool(true), Value::Bool(false)) => {
                return Ok(attributes(&self.config.name, &health));
            }
            (Value::Bool(false), _) => "it is not initialized".to_string(),
            (_, Value::Bool(true)) => "it is sealed".to_string(),
            _ => {
                without_url_passwords(&format!("{} is not a Vault: {status}", self.config.address))
            }
        };
        Err(VaultError::Unreachable(problem))
    }
}

/// Whether `known` was another value.
fn replace(known: &mut VaultAttributes, found: &VaultAttributes) -> bool {
    let changed = known != found;
    known.clone_from(found);
    changed
}

fn attributes(cluster: &str, health: &Value) -> VaultAttributes {
    let prefix = match cluster {
        DEFAULT_CLUSTER => "vault".to_string(),
        name => format!("vault.{name}"),
    };
    let text = |key: &str| health[key].as_str().unwrap_or("").to_string();
    let all = [
        ("accessible", "true".to_string()),
        ("version", text("version")),
        ("cluster_id", text("cluster_id")),
        ("cluster_name", text("cluster_name")),
    ];
    let known = all.into_iter().filter(|(_, value)| !value.is_empty());
    known
        .map(|(name, value)| (format!("{prefix}.{name}"), value))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vault_with_a_name_has_attributes_of_its_own() {
        let health = serde_json::json!({"version": "2.0.1", "cluster_name": "main"});
        let names = |cluster: &str| -> Vec<String> {
            let found = attributes(cluster, &health).into_iter();
            found
                .map(|(name, value)| format!("{name}={value}"))
                .collect()
        };
        let default = [
            "vault.accessible=true",
            "vault.cluster_name=main",
            "vault.version=2.0.1",
        ];
        assert_eq!(names("default"), default);
        assert_eq!(names("eu")[2], "vault.eu.version=2.0.1");
    }
}
