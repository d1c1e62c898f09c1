//! Containers of the driver's own, whose program does nothing: see [`pause`].

use std::collections::HashMap;

use bollard::models::{ContainerCreateBody, HostConfig};
use bollard::query_parameters::CreateContainerOptions;

use super::engine::EngineError;
use super::inspect::Inspect;
use super::start::is_no_image;
use super::{Inner, commands, labels, pause};

/// Their image. The driver makes it, so no registry is needed.
const IMAGE: (&str, &str) = ("tumen/pause", "1");

impl Inner {
    /// What all of them have in common. One that is left over is removed as an orphan.
    pub(super) fn idle_container(&self, host: HostConfig) -> ContainerCreateBody {
        let label = (labels::NODE.to_string(), self.node.id.to_string());
        ContainerCreateBody {
            image: Some(format!("{}:{}", IMAGE.0, IMAGE.1)),
            cmd: Some(vec![format!("/{}", pause::PATH)]),
            labels: Some(HashMap::from([label])),
            // It ignores others, and an engine that stops would wait for it.
            stop_signal: Some("SIGKILL".to_string()),
            host_config: Some(HostConfig {
                cap_drop: Some(vec!["ALL".to_string()]),
                readonly_rootfs: Some(true),
                ..host
            }),
            ..ContainerCreateBody::default()
        }
    }

    /// Creates one, and the image if the engine lacks it.
    pub(super) async fn create_idle(
        &self,
        name: &str,
        body: ContainerCreateBody,
    ) -> Result<(), EngineError> {
        let create = async || {
            let options = CreateContainerOptions {
                name: Some(name.to_string()),
                ..CreateContainerOptions::default()
            };
            let api = self.engine.api()?;
            let created = api.create_container(Some(options), body.clone()).await;
            created.map(drop).map_err(|e| self.engine.error(e))
        };
        match create().await {
            Err(error) if is_no_image(&error) => {
                let image = pause::image().map_err(|e| EngineError::NoResponse(e.to_string()))?;
                commands::import(&self.engine, IMAGE.0, IMAGE.1, image.into()).await?;
                create().await
            }
            created => created,
        }
    }

    /// Runs one in a network, in the place of any that has its name.
    pub(super) async fn start_idle(
        &self,
        name: &str,
        network: String,
    ) -> Result<Inspect, EngineError> {
        self.remove_idle(name).await;
        let body = self.idle_container(HostConfig {
            network_mode: Some(network),
            ..HostConfig::default()
        });
        self.create_idle(name, body).await?;
        self.request_start(name).await?;
        Inspect::of(&self.engine, name).await
    }

    pub(super) async fn remove_idle(&self, container: &str) {
        if let Err(error) = self.remove_container(container).await {
            tracing::warn!(target: "docker", container, %error, "could not remove container");
        }
    }
}
