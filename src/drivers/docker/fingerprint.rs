//! The fingerprint of the Docker engine.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use serde::Deserialize;

use super::abilities::{Abilities, Reported};
use super::engine::EngineError;
use super::{Inner, STARTUP_MAX};
use crate::DriverFingerprint;
use tumen_env::timeout;

impl Inner {
    pub(super) async fn fingerprint(&self) -> DriverFingerprint {
        let attributes = timeout(&*self.clock, STARTUP_MAX, self.attributes()).await;
        match attributes.unwrap_or_else(|_| Err(EngineError::timeout(STARTUP_MAX))) {
            Ok((mut attributes, abilities)) => {
                self.detected.store(true, Ordering::Relaxed);
                attributes.extend(self.probe_from_members().await);
                DriverFingerprint {
                    description: abilities.description(),
                    ..DriverFingerprint::healthy(attributes)
                }
            }
            Err(error) => DriverFingerprint {
                detected: self.detected.load(Ordering::Relaxed),
                healthy: false,
                description: error.to_string(),
                attributes: BTreeMap::new(),
            },
        }
    }

    async fn attributes(&self) -> Result<(BTreeMap<String, String>, Abilities), EngineError> {
        let version: Version = self.engine.get("/version").await?;
        let info: Info = self.engine.get("/info").await?;
        let abilities = self.learn_abilities(&info.abilities).await?;
        let mut attributes = BTreeMap::new();
        let driver = self.options.kind.name();
        let mut set = |key: &str, value: String| {
            attributes.insert(format!("driver.{driver}{key}"), value);
        };
        set("", "1".to_string());
        set(".version", version.version);
        set(".os_type", info.os_type);
        let runtimes: Vec<&str> = info.runtimes.keys().map(String::as_str).collect();
        set(".runtimes", runtimes.join(","));
        // An engine can be configured without this network.
        if let Ok(bridge) = self.network_info("bridge").await
            && let Some(gateway) = bridge.gateway()
        {
            set(".bridge_ip", gateway);
        }
        if self.options.volumes_enabled {
            set(".volumes.enabled", "true".to_string());
        }
        if self.options.allow_privileged {
            set(".privileged.enabled", "true".to_string());
        }
        if abilities.is_rootless {
            set(".rootless", "true".to_string());
        }
        Ok((attributes, abilities))
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Version {
    version: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Info {
    #[serde(rename = "OSType")]
    os_type: String,
    runtimes: BTreeMap<String, serde::de::IgnoredAny>,
    #[serde(flatten)]
    abilities: Reported,
}
