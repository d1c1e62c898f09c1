//! Removes unused images and orphaned containers.

use std::collections::BTreeSet;
use std::sync::Arc;

use hyper::Method;

use super::engine::escaped;
use super::inspect::Listed;
use super::{Inner, container_of, inspect, labels};
use crate::{DriverError, TaskHandle};

/// How many times the removal of an image is tried.
const IMAGE_ATTEMPTS: u32 = 3;

impl Inner {
    /// Removes an image after `gc_image_delay`, if this node pulled it and no task uses it.
    pub(super) fn remove_image_later(self: &Arc<Self>, image: &str) {
        if !self.options.gc_image || !self.images.is_unused(image) {
            return;
        }
        let (inner, image) = (self.clone(), image.to_string());
        let token = self.tasks.token().clone();
        let remove = async move {
            for _ in 0..IMAGE_ATTEMPTS {
                let delay = inner.clock.sleep(inner.options.gc_image_delay);
                if token.run_until_cancelled(delay).await.is_none()
                    || !inner.images.is_unused(&image)
                    || inner.remove_image(&image).await
                {
                    return;
                }
            }
        };
        if !self.tasks.spawn("docker image clean-up", remove) {
            tracing::debug!(target: "docker", "agent is stopping: unused image kept");
        }
    }

    /// Returns whether the image is gone.
    async fn remove_image(&self, image: &str) -> bool {
        let path = format!("/images/{}", escaped(image));
        match self.engine.send(Method::DELETE, &path).await {
            Ok(_) => tracing::info!(target: "docker", image, "removed unused image"),
            Err(error) if error.is_status(404) => {}
            Err(error) => {
                tracing::debug!(target: "docker", image, %error, "could not remove unused image");
                return false;
            }
        }
        if let Err(error) = self.images.forget(image) {
            tracing::warn!(
                target: "docker", image, %error,
                "could not update the list of pulled images"
            );
        }
        true
    }

    /// Removes this node's containers except those of the tasks in `known`, and its unused images.
    pub(super) async fn remove_orphans(
        self: &Arc<Self>,
        known: &[TaskHandle],
    ) -> Result<usize, DriverError> {
        let node = self.node.id.to_string();
        let listed = inspect::labelled(&self.engine, labels::NODE, &node).await;
        let listed = listed.map_err(|e| DriverError::Failed(e.to_string()))?;
        let mut allocs: BTreeSet<String> = known.iter().map(|h| h.alloc.to_string()).collect();
        allocs.extend(self.networks.lock().keys().map(ToString::to_string));
        // Only those that keep a network belong to no task.
        let keeps_network = |container: &Listed| {
            let label = |key| container.labels.as_ref().and_then(|labels| labels.get(key));
            label(labels::TASK).is_none()
                && label(labels::ALLOC).is_some_and(|alloc| allocs.contains(alloc))
        };
        let known: BTreeSet<&str> = known
            .iter()
            .filter_map(|handle| container_of(handle).ok())
            .map(|(id, ..)| id)
            .collect();
        let mut removed = 0;
        for container in listed {
            let is_creating = {
                let creating = self.creating.lock();
                let mut names = container.names.iter();
                names.any(|name| creating.contains(name.trim_start_matches('/')))
            };
            let is_running = self.containers.lock().contains_key(&container.id);
            let is_known = known.contains(container.id.as_str()) || keeps_network(&container);
            if is_creating || is_running || is_known {
                continue;
            }
            tracing::info!(
                target: "docker", container = container.id, "removing orphaned container"
            );
            self.remove_container(&container.id).await?;
            removed += 1;
        }
        for image in self.images.unused() {
            self.remove_image_later(&image);
        }
        Ok(removed)
    }
}
