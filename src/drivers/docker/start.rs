//! Starts a task: gets its image, creates its container and starts it, with retries.

use std::sync::Arc;
use std::time::Duration;

use bollard::query_parameters::{CreateContainerOptions, StartContainerOptions};

use super::auth::Reference;
use super::create::{self, CreateRequest};
use super::engine::EngineError;
use super::inspect::Inspect;
use super::node_bridge::NodeBridge;
use super::{EngineKind, Inner, labels, sources};
use crate::{DriverState, EventSink, StartError, TaskHandle, TaskSpec};
use tumen_env::real::host_files;
use tumen_model::error_chain;
use tumen_model::job::driver_config::{DockerConfig, DriverConfig};

/// How many times a request that fails for a temporary reason is sent.
const ATTEMPTS_MAX: u32 = 5;
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(50);
/// How many times a container with the same name is removed, unless the job sets another limit.
const NAME_ATTEMPTS: u32 = 5;

/// A container that was created or taken over.
struct Created {
    container: String,
    running: bool,
}

/// Removes a name from [`Inner::creating`] when dropped.
struct CreatingName<'a>(&'a Inner, String);

impl Drop for CreatingName<'_> {
    fn drop(&mut self) {
        self.0.creating.lock().remove(&self.1);
    }
}

impl Inner {
    pub(super) async fn start(
        self: &Arc<Self>,
        spec: TaskSpec,
        events: EventSink,
    ) -> Result<TaskHandle, StartError> {
        let DriverConfig::Docker(config) = &spec.config else {
            return Err(StartError::fatal(format!(
                "the task's config is not for the driver {}",
                self.options.kind.name()
            )));
        };
        let mut create = CreateRequest {
            bridge: None,
            spec: &spec,
            config,
            options: &self.options,
            node: &self.node,
            cgroup_v1: !host_files::exists("/sys/fs/cgroup/cgroup.controllers"),
        };
        // Refuse what this node does not allow before pulling an image.
        create.body().map_err(StartError::fatal)?;
        let is_rootless = self
            .abilities
            .lock()
            .as_ref()
            .is_some_and(|found| found.is_rootless);
        if is_rootless
            && self.options.kind == EngineKind::Podman
            && create.shared_network().is_some()
        {
            return Err(StartError::fatal(
                "rootless podman cannot join the network of a group: use the task's ports, or \
                 network_mode = \"task:NAME\"",
            ));
        }
        if create.needs_cluster_names() {
            create.bridge = self.bridge_for_task().await.map_err(|error| {
                StartError::recoverable(format!(
                    "Failed to create the network of the node: {error}"
                ))
            })?;
        }
        if (create.needs_cluster_names() || create.bridge.is_some() || create.looks_up_in_group())
            && let Some(why) = self.lack_of_names().await
        {
            events.send(format!("Names of the cluster cannot be looked up: {why}"));
        }
        let name = create::name(&spec);
        self.creating.lock().insert(name.clone());
        let _creating = CreatingName(self, name.clone());

        self.images.acquire(&config.image);
        let created = self.create_with_image(&create, &name, &events).await;
        // From `watch` on, the container itself counts as a user of the image.
        let handle = match created {
            Ok(created) => self.start_container(&spec, config, created).await,
            Err(error) => Err(error),
        };
        let result = handle.and_then(|handle| {
            let watched = self.watch(&handle);
            watched.map_err(|e| StartError::recoverable(e.to_string()))?;
            Ok(handle)
        });
        self.images.release(&config.image);
        if result.is_err() {
            sources::release(spec.dirs.dir(), &spec.task);
            if create.bridge.is_some() {
                self.check_bridge_again().await;
            }
            self.remove_image_later(&config.image);
        }
        result
    }

    /// The network for a task that looks up names of the cluster; `None`: the agent serves none there.
    async fn bridge_for_task(&self) -> Result<Option<NodeBridge>, EngineError> {
        self.node_bridge().await?;
        if let Err(error) = self.probe_for_task().await {
            tracing::warn!(target: "docker", %error, "could not probe the firewall");
            self.check_bridge_again().await;
        }
        let bridge = self.node_bridge().await?;
        let gateway = self.gateway.lock().clone();
        let is_served = gateway.is_some_and(|gateway| gateway.is_served() != Some(false));
        Ok(is_served.then_some(bridge))
    }

    /// Creates the container, after getting its image if necessary.
    async fn create_with_image(
        &self,
        create: &CreateRequest<'_>,
        name: &str,
        events: &EventSink,
    ) -> Result<Created, StartError> {
        let config = create.config;
        if !config.load.is_empty() {
            let archive = create.image_archive().map_err(StartError::recoverable)?;
            self.puller.load(&config.load, archive).await?;
        } else if config.force_pull || Reference::parse(&config.image).is_latest() {
            self.puller.pull(config, &self.options, events).await?;
        }
        match self.create(create, name).await {
            // Checking for the image first would cost every start a request.
            Err(CreateError::NoImage) if config.load.is_empty() => {
                self.puller.pull(config, &self.options, events).await?;
                let again = self.create(create, name).await;
                again.map_err(|e| e.into_start(config))
            }
            other => other.map_err(|e| e.into_start(config)),
        }
    }

    async fn create(&self, create: &CreateRequest<'_>, name: &str) -> Result<Created, CreateError> {
        let docker = self.engine.api().map_err(CreateError::Engine)?;
        let name_attempts_max = match create.config.container_exists_attempts {
            0 => NAME_ATTEMPTS,
            configured => configured,
        };
        let (mut attempts, mut name_attempts, mut retry_delay) = (0, 0, FIRST_RETRY_DELAY);
        loop {
            let options = CreateContainerOptions {
                name: Some(name.to_string()),
                ..CreateContainerOptions::default()
            };
            // Again for each attempt: other tasks may have changed links in its paths.
            let mut body = create.body().map_err(CreateError::NotAllowed)?;
            if let Some((abilities, host)) = self
                .abilities
                .lock()
                .as_ref()
                .zip(body.host_config.as_mut())
            {
                abilities.restrict(host);
            }
            let engine = self.engine.process().await.map_err(CreateError::Engine)?;
            let opened = sources::prepare(&mut body, create.spec, &self.options, engine);
            opened.map_err(|error| CreateError::NotAllowed(error_chain(&error)))?;
            let created = docker.create_container(Some(options), body).await;
            let error = match created {
                Ok(created) => {
                    return Ok(Created {
                        container: created.id,
                        running: false,
                    });
                }
                Err(error) => self.engine.error(error),
            };
            if is_no_image(&error) {
                return Err(CreateError::NoImage);
            }
            if is_name_taken(&error) && name_attempts < name_attempts_max {
                name_attempts += 1;
                if let Some(created) = self.free_name(create.spec, name).await? {
                    return Ok(created);
                }
                continue;
            }
            attempts += 1;
            if !error.is_temporary() || attempts >= ATTEMPTS_MAX {
                return Err(CreateError::Engine(error));
            }
            self.clock.sleep(retry_delay).await;
            retry_delay *= 2;
        }
    }

    /// Handles another container with the same name. One of this task may be left from an agent
    /// that died before it saved the handle: if it runs it is taken over, else it is removed.
    /// Containers of others are an error.
    async fn free_name(&self, spec: &TaskSpec, name: &str) -> Result<Option<Created>, CreateError> {
        let found = match Inspect::of(&self.engine, name).await {
            Ok(found) => found,
            Err(error) if error.is_status(404) => return Ok(None),
            Err(error) => return Err(CreateError::Engine(error)),
        };
        let node = found.label(labels::NODE);
        let ours = node == self.node.id.to_string()
            && found.label(labels::ALLOC) == spec.alloc.to_string()
            && found.label(labels::TASK) == spec.task;
        if !ours {
            return Err(CreateError::NameTaken(name.to_string()));
        }
        if found.state.running {
            tracing::info!(target: "docker", name, "taking over the running container of the task");
            return Ok(Some(Created {
                container: found.id,
                running: true,
            }));
        }
        let removed = self.remove_container(&found.id).await;
        removed.map_err(|e| CreateError::Engine(EngineError::NoResponse(e.to_string())))?;
        Ok(None)
    }

    /// Starts the container, and removes it if that fails.
    async fn start_container(
        &self,
        spec: &TaskSpec,
        config: &DockerConfig,
        created: Created,
    ) -> Result<TaskHandle, StartError> {
        let container = created.container;
        if !created.running
            && let Err(error) = self.request_start(&container).await
        {
            if let Err(left) = self.remove_container(&container).await {
                tracing::warn!(
                    target: "docker", container, error = %left,
                    "could not remove container"
                );
            }
            let short = container.get(..12).unwrap_or(&container);
            return Err(StartError {
                recoverable: error.is_temporary(),
                message: format!("Failed to start container {short}: {error}"),
            });
        }
        let mut started_at = self.clock.wall();
        if created.running
            && let Ok(found) = Inspect::of(&self.engine, &container).await
            && let Ok(since) = found.state.started_at.parse::<jiff::Timestamp>()
        {
            started_at = i64::try_from(since.as_nanosecond()).unwrap_or(started_at);
        }
        Ok(TaskHandle {
            alloc: spec.alloc,
            task: spec.task.clone(),
            started_at,
            logs: spec.log_target(),
            state: DriverState::Docker {
                container,
                image: config.image.clone(),
                tty: config.tty,
            },
        })
    }

    pub(super) async fn request_start(&self, container: &str) -> Result<(), EngineError> {
        let docker = self.engine.api()?;
        let mut retry_delay = FIRST_RETRY_DELAY;
        let mut attempts = 0;
        loop {
            let started = docker
                .start_container(container, None::<StartContainerOptions>)
                .await;
            let error = match started {
                Ok(()) => return Ok(()),
                Err(error) => self.engine.error(error),
            };
            attempts += 1;
            if !error.is_temporary() || is_port_taken(&error) || attempts >= ATTEMPTS_MAX {
                return Err(error);
            }
            self.clock.sleep(retry_delay).await;
            retry_delay *= 2;
        }
    }
}

/// Why no container was created.
enum CreateError {
    NoImage,
    NotAllowed(String),
    NameTaken(String),
    Engine(EngineError),
}

impl CreateError {
    fn into_start(self, config: &DockerConfig) -> StartError {
        let failed = |why: &dyn std::fmt::Display| format!("Failed to create container: {why}");
        match self {
            Self::NoImage if !config.load.is_empty() => StartError::fatal(failed(&format!(
                "the archive {:?} does not contain the image {:?}",
                config.load, config.image
            ))),
            Self::NoImage => StartError::recoverable(failed(&format!(
                "image {:?} is missing after its pull",
                config.image
            ))),
            Self::NotAllowed(why) => StartError::fatal(why),
            Self::NameTaken(name) => StartError::fatal(failed(&format!(
                "its name {name:?} is taken by a container that this node did not start"
            ))),
            Self::Engine(error) => StartError {
                recoverable: error.is_temporary(),
                message: failed(&format!("{error} (image {:?})", config.image)),
            },
        }
    }
}

pub(super) fn is_no_image(error: &EngineError) -> bool {
    matches!(error, EngineError::Refused { status: 404, message }
        if message.to_lowercase().contains("no such image"))
}

/// Docker responds with 409, podman with 500.
fn is_name_taken(error: &EngineError) -> bool {
    matches!(error, EngineError::Refused { status: 409 | 500, message }
        if message.contains("already in use"))
}

/// Not worth a retry: that would not free the port.
fn is_port_taken(error: &EngineError) -> bool {
    matches!(error, EngineError::Refused { message, .. }
        if message.contains("port is already allocated")
            || message.contains("address already in use"))
}
