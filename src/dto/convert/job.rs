//! Converts jobs in lists, summaries, plans and diffs.

use std::collections::BTreeMap;

use crate::diff::{FieldDiff, JobDiff, ObjectDiff, TaskDiff, TaskGroupDiff};
use crate::jobs::*;
use tumen_model::job::JobSubmission as Submission;
use tumen_model::job::diff;
use tumen_model::job::scaling;
use tumen_model::job::value::plain_json;
use tumen_model::{Allocation, ConfigValue, Job, JobKey};
use tumen_rpc::api;

use super::{alloc_stub, eval, metric};

/// A job in a list, with its meta if requested.
pub fn job_stub(job: &Job, summary: &api::JobSummary, meta: bool) -> JobListStub {
    let spec = &job.spec;
    JobListStub {
        create_index: job.create_index,
        datacenters: spec.datacenters.clone(),
        id: spec.id.to_string(),
        job_modify_index: job.job_modify_index,
        job_summary: job_summary(&job.key(), summary),
        meta: (meta && !spec.meta.is_empty()).then(|| spec.meta.clone()),
        modify_index: job.modify_index,
        multiregion: spec.multiregion.as_deref().map(crate::job::multiregion),
        name: spec.name.clone(),
        namespace: spec.namespace.to_string(),
        node_pool: spec.node_pool.clone(),
        parameterized_job: spec.is_parameterized(),
        parent_id: spec
            .parent
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        periodic: spec.periodic.is_some(),
        priority: i64::from(spec.priority),
        status: job.status.as_str().to_string(),
        status_description: job.status_description.clone(),
        stop: job.stop,
        submit_time: job.submit_time.0,
        kind: spec.kind.as_str().to_string(),
    }
}

/// The number of allocations and of children in each state.
pub fn job_summary(key: &JobKey, summary: &api::JobSummary) -> JobSummary {
    let group = |g: &api::GroupSummary| GroupSummary {
        complete: g.complete,
        failed: g.failed,
        lost: g.lost,
        queued: g.queued,
        running: g.running,
        starting: g.starting,
        unknown: g.unknown,
    };
    JobSummary {
        children: Some(JobChildren {
            dead: i64::from(summary.children.dead),
            pending: i64::from(summary.children.pending),
            running: i64::from(summary.children.running),
        }),
        create_index: summary.create_index,
        job_id: key.id.to_string(),
        modify_index: summary.modify_index,
        namespace: key.namespace.to_string(),
        summary: summary
            .groups
            .iter()
            .map(|(name, g)| (name.clone(), group(g)))
            .collect(),
    }
}

/// The job file of one version.
pub fn submission(job: &Job, submission: &Submission) -> JobSubmission {
    JobSubmission {
        format: submission.format.clone(),
        job_id: job.spec.id.to_string(),
        job_modify_index: job.job_modify_index,
        namespace: job.spec.namespace.to_string(),
        source: submission.source.clone(),
        variable_flags: submission.variable_flags.clone(),
        variables: submission.variables.clone(),
        version: job.version,
    }
}

/// The commands that a job's tasks offer.
pub fn actions(job: &Job) -> Vec<JobAction> {
    let tasks = job
        .spec
        .groups
        .iter()
        .flat_map(|g| g.tasks.iter().map(move |t| (g, t)));
    let actions = tasks.flat_map(|(group, task)| {
        task.actions.iter().map(|action| JobAction {
            args: action.args.clone(),
            command: action.command.clone(),
            name: action.name.clone(),
            task_group_name: group.name.clone(),
            task_name: task.name.clone(),
        })
    });
    actions.collect()
}

fn scaling_event(event: &scaling::ScalingEvent) -> ScalingEvent {
    let meta = match &event.note.meta {
        ConfigValue::Map(entries) => entries.as_slice(),
        _ => &[],
    };
    let value = |value: &ConfigValue| plain_json::serialize(value, serde_json::value::Serializer);
    let meta = meta
        .iter()
        .filter_map(|(key, v)| Some((key.clone(), value(v).ok()?)));
    ScalingEvent {
        count: event.count.map(i64::from),
        create_index: event.create_index,
        error: event.note.error,
        eval_id: event.eval.map(|id| id.to_string()),
        message: event.note.message.clone(),
        meta: meta.collect(),
        previous_count: i64::from(event.previous_count),
        time: event.time.0,
    }
}

/// The desired and the actual number of allocations of each group.
pub fn scale_status(
    job: &Job,
    allocs: &[std::sync::Arc<Allocation>],
    events: &BTreeMap<String, Vec<scaling::ScalingEvent>>,
) -> JobScaleStatus {
    let group = |group: &tumen_model::TaskGroup| {
        let placed: Vec<_> = allocs
            .iter()
            .filter(|a| a.group == group.name && !a.is_terminal())
            .collect();
        let with_health = |health: bool| {
            let is = |a: &&&std::sync::Arc<Allocation>| {
                a.deployment_health
                    .is_some_and(|h| h.healthy == Some(health))
            };
            u32::try_from(placed.iter().filter(is).count()).unwrap_or(u32::MAX)
        };
        let running = placed
            .iter()
            .filter(|a| a.client_status == tumen_model::AllocClientStatus::Running)
            .count();
        GroupScaleStatus {
            desired: group.count,
            events: events
                .get(&group.name)
                .into_iter()
                .flatten()
                .map(scaling_event)
                .collect(),
            healthy: with_health(true),
            placed: u32::try_from(placed.len()).unwrap_or(u32::MAX),
            running: u32::try_from(running).unwrap_or(u32::MAX),
            unhealthy: with_health(false),
        }
    };
    JobScaleStatus {
        job_create_index: job.create_index,
        job_id: job.spec.id.to_string(),
        job_modify_index: job.job_modify_index,
        job_stopped: job.stop,
        namespace: job.spec.namespace.to_string(),
        task_groups: job
            .spec
            .groups
            .iter()
            .map(|g| (g.name.clone(), group(g)))
            .collect(),
    }
}

/// The result of `job plan`.
pub fn planned(plan: &api::PlannedJob) -> JobPlanResponse {
    JobPlanResponse {
        annotations: Some(PlanAnnotations {
            desired_tg_updates: plan
                .updates
                .iter()
                .map(|(group, updates)| (group.clone(), desired(updates)))
                .collect(),
            preempted_allocs: plan
                .evicted
                .iter()
                .map(|a| alloc_stub(a, false, false))
                .collect(),
        }),
        created_evals: plan.created_evals.iter().map(eval).collect(),
        diff: plan.diff.as_ref().map(job_diff),
        failed_tg_allocs: plan
            .failed_groups
            .iter()
            .map(|(group, m)| (group.clone(), metric(m)))
            .collect(),
        index: plan.index,
        job_modify_index: plan.job_modify_index,
        next_periodic_launch: plan.next_launch.map(Into::into),
        placements: plan
            .placements
            .iter()
            .map(|(group, p)| (group.clone(), p.clone()))
            .collect(),
        warnings: warnings(&plan.warnings),
    }
}

fn desired(updates: &diff::DesiredUpdates) -> DesiredUpdates {
    DesiredUpdates {
        canary: updates.canary,
        destructive_update: updates.destructive_update,
        disconnect: updates.disconnect,
        ignore: updates.ignore,
        in_place_update: updates.in_place_update,
        migrate: updates.migrate,
        place: updates.place,
        preemptions: updates.preemptions,
        reconnect: updates.reconnect,
        reschedule_later: updates.reschedule_later,
        reschedule_now: updates.reschedule_now,
        stop: updates.stop,
    }
}

/// Formats warnings as a list with their number.
pub fn warnings(warnings: &[String]) -> String {
    if warnings.is_empty() {
        return String::new();
    }
    let lines: Vec<String> = warnings.iter().map(|w| format!("* {w}")).collect();
    let plural = if warnings.len() == 1 { "" } else { "s" };
    format!(
        "{} warning{plural}:\n\n{}",
        warnings.len(),
        lines.join("\n")
    )
}

/// The differences between two versions of a job.
pub fn job_diff(job: &diff::JobDiff) -> JobDiff {
    JobDiff {
        fields: fields(&job.fields),
        id: job.id.clone(),
        objects: objects(&job.objects),
        task_groups: job.groups.iter().map(group_diff).collect(),
        kind: job.kind.as_str().to_string(),
    }
}

fn group_diff(group: &diff::GroupDiff) -> TaskGroupDiff {
    TaskGroupDiff {
        fields: fields(&group.fields),
        name: group.name.clone(),
        objects: objects(&group.objects),
        tasks: group.tasks.iter().map(task_diff).collect(),
        kind: group.kind.as_str().to_string(),
        updates: group.updates.clone(),
    }
}

fn task_diff(task: &diff::TaskDiff) -> TaskDiff {
    TaskDiff {
        annotations: task.annotations.clone(),
        fields: fields(&task.fields),
        name: task.name.clone(),
        objects: objects(&task.objects),
        kind: task.kind.as_str().to_string(),
    }
}

fn objects(all: &[diff::ObjectDiff]) -> Vec<ObjectDiff> {
    all.iter()
        .map(|object| ObjectDiff {
            fields: fields(&object.fields),
            name: object.name.clone(),
            objects: objects(&object.objects),
            kind: object.kind.as_str().to_string(),
        })
        .collect()
}

fn fields(all: &[diff::FieldDiff]) -> Vec<FieldDiff> {
    all.iter()
        .map(|field| FieldDiff {
            annotations: field.annotations.clone(),
            name: field.name.clone(),
            new: field.new.clone(),
            old: field.old.clone(),
            kind: field.kind.as_str().to_string(),
        })
        .collect()
}
