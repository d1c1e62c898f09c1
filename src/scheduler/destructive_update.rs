//! Decides whether an update is destructive, or can be applied in place to running allocations.

use std::collections::BTreeMap;

use tumen_model::{Job, Task, TaskGroup};

/// Whether the update from `old` to `new` must replace the allocations of `group`.
pub(super) fn is_destructive(old: &Job, new: &Job, group: &str) -> bool {
    let (Some(old_group), Some(new_group)) = (old.group(group), new.group(group)) else {
        return true;
    };
    if old_group.tasks.len() != new_group.tasks.len()
        || old_group.ephemeral_disk_mb != new_group.ephemeral_disk_mb
        || old_group.disk_data != new_group.disk_data
        || old_group.networks != new_group.networks
        || old_group.volumes != new_group.volumes
    {
        return true;
    }
    new_group.tasks.iter().any(|task| {
        old_group
            .task(&task.name)
            .is_none_or(|old_task| needs_restart(old_task, task))
            || meta(old, old_group, &task.name) != meta(new, new_group, &task.name)
    })
}

/// Whether the new version cannot be applied to a running task.
fn needs_restart(old: &Task, new: &Task) -> bool {
    old.driver != new.driver
        || old.user != new.user
        || old.config != new.config
        || old.env != new.env
        || old.resources != new.resources
        || old.logs.disabled != new.logs.disabled
        || old.lifecycle != new.lifecycle
        || old.leader != new.leader
        || old.volume_mounts != new.volume_mounts
        || old.artifacts != new.artifacts
        || old.templates != new.templates
        || old.secrets != new.secrets
        || old.identities != new.identities
        || old.vault != new.vault
        || old.restart.render_templates != new.restart.render_templates
}

/// The metadata that a task sees: its own overrides its group's, which overrides the job's.
fn meta<'a>(job: &'a Job, group: &'a TaskGroup, task: &str) -> BTreeMap<&'a str, &'a str> {
    let own = group.task(task).map(|t| &t.meta);
    [Some(&job.spec.meta), Some(&group.meta), own]
        .into_iter()
        .flatten()
        .flatten()
        .map(|(k, v)| (k.as_str(), v.as_str()))
        .collect()
}
