//! Converts a draft with all defaults into the spec that is stored.

use std::time::Duration;

use super::{CanonicalDefaults, Diagnostics, ScopeRef};
use crate::draft::{
    AffinityDraft, ConstraintDraft, DisconnectDraft, GroupDraft, JobDraft, LogsDraft, MigrateDraft,
    Nanos, RescheduleDraft, RestartDraft, SpreadDraft, TaskDraft, UiDraft, UpdateDraft,
};
use tumen_model::job::action::Action;
use tumen_model::job::constraint::{Affinity, Constraint, Operand, Spread, SpreadTarget};
use tumen_model::job::value::ConfigValue;
use tumen_model::job::{
    DelayFunction, Disconnect, DiskData, HealthCheck, JobSpec, JobType, JobUi, Lifecycle,
    LifecycleHook, LogConfig, MigrateStrategy, ReconcileChoice, ReschedulePolicy, RestartMode,
    RestartPolicy, Task, TaskGroup, UpdateStrategy,
};

mod artifact;
mod identity;
mod launches;
mod multiregion;
pub(super) mod network;
mod scaling;
mod secret;
pub(super) mod service;
mod template;
mod vault;
mod volume;

/// Converts a whole number; 0 and an error if it is out of range.
pub(super) fn whole<T: TryFrom<i64> + Default>(
    value: Option<i64>,
    what: &str,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> T {
    let value = value.unwrap_or(0);
    T::try_from(value).unwrap_or_else(|_| {
        let why = if value < 0 {
            "can't be negative"
        } else {
            "is too large"
        };
        diag.error(at, format!("{what} {why}: {value}"));
        T::default()
    })
}

/// Converts a duration; 0 and an error if it is negative.
pub(super) fn duration(
    value: Option<Nanos>,
    what: &str,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Duration {
    let Nanos(nanos) = value.unwrap_or_default();
    u64::try_from(nanos).map_or_else(
        |_| {
            diag.error(at, format!("{what} must be a positive value"));
            Duration::ZERO
        },
        Duration::from_nanos,
    )
}

pub(super) fn text(value: &Option<String>) -> String {
    value.clone().unwrap_or_default()
}

/// Converts every element of an optional list.
pub(super) fn each<D, T>(list: &Option<Vec<D>>, convert: impl FnMut(&D) -> T) -> Vec<T> {
    list.iter().flatten().map(convert).collect()
}

pub(super) fn job(job: &JobDraft, defaults: &CanonicalDefaults, diag: &mut Diagnostics) -> JobSpec {
    let kind = kind(job, diag);
    let region = text(&job.region);
    let datacenters = job.datacenters.clone().filter(|list| !list.is_empty());
    let node_pool = text(&job.node_pool);
    let groups = each(&job.groups, |g| group(g, job, kind, diag));
    let priority = job.priority.unwrap_or(0);
    if !(1..=100).contains(&priority) {
        diag.error(ScopeRef::JOB, "job priority must be between [1, 100]");
    }
    JobSpec {
        region: if region == "global" {
            defaults.region.clone()
        } else {
            region
        },
        namespace: text(&job.namespace).into(),
        id: text(&job.id).into(),
        name: text(&job.name),
        kind: kind.unwrap_or(JobType::Service),
        priority: u8::try_from(priority).unwrap_or(0),
        all_at_once: job.all_at_once.unwrap_or(false),
        datacenters: datacenters.unwrap_or_else(|| vec!["*".to_string()]),
        node_pool: if node_pool.is_empty() {
            defaults.node_pool.clone()
        } else {
            node_pool
        },
        constraints: constraints(&job.constraints, ScopeRef::JOB, diag),
        affinities: affinities(&job.affinities, ScopeRef::JOB, diag),
        spreads: spreads(&job.spreads, ScopeRef::JOB, diag),
        groups,
        meta: job.meta.clone().unwrap_or_default(),
        ui: job.ui.as_ref().map(ui),
        update: job
            .update
            .as_ref()
            .filter(|_| kind.is_some_and(|k| !k.is_batch()))
            .map(|u| {
                let stagger = duration(u.stagger, "update.stagger", ScopeRef::JOB, diag);
                let parallel = whole(u.max_parallel, "update.max_parallel", ScopeRef::JOB, diag);
                (stagger, parallel)
            }),
        periodic: launches::periodic(job, diag),
        parameterized: launches::parameterized(job, diag),
        dispatch: launches::dispatch(job, diag),
        multiregion: (job.multiregion.as_ref())
            .map(|block| Box::new(multiregion::multiregion(block, diag))),
        parent: job
            .parent_id
            .as_deref()
            .filter(|id| !id.is_empty())
            .map(Into::into),
    }
}

/// The job's type; `None` after an error.
fn kind(job: &JobDraft, diag: &mut Diagnostics) -> Option<JobType> {
    match job.kind.as_deref().unwrap_or("service") {
        "service" => Some(JobType::Service),
        "batch" => Some(JobType::Batch),
        "system" => Some(JobType::System),
        "sysbatch" => Some(JobType::Sysbatch),
        other => {
            diag.error(ScopeRef::JOB, format!("Invalid job type: {other:?}"));
            None
        }
    }
}

fn ui(ui: &UiDraft) -> JobUi {
    JobUi {
        description: text(&ui.description),
        links: each(&ui.links, |link| (text(&link.label), text(&link.url))),
    }
}

pub(super) fn constraints(
    list: &Option<Vec<ConstraintDraft>>,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Vec<Constraint> {
    each(list, |c| Constraint {
        left: text(&c.left),
        operand: operand(&c.operand, at, diag),
        right: text(&c.right),
    })
}

pub(super) fn affinities(
    list: &Option<Vec<AffinityDraft>>,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Vec<Affinity> {
    each(list, |a| Affinity {
        left: text(&a.left),
        operand: operand(&a.operand, at, diag),
        right: text(&a.right),
        weight: whole(a.weight, "affinity weight", at, diag),
    })
}

fn operand(given: &Option<String>, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Operand {
    let given = given.as_deref().unwrap_or("");
    Operand::parse(given).unwrap_or_else(|| {
        diag.error(at, format!("Unknown constraint type {given:?}"));
        Operand::Equal
    })
}

fn spreads(
    list: &Option<Vec<SpreadDraft>>,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Vec<Spread> {
    each(list, |s| Spread {
        attribute: text(&s.attribute),
        weight: whole(s.weight, "spread weight", at, diag),
        targets: each(&s.targets, |t| SpreadTarget {
            value: text(&t.value),
            percent: whole(t.percent, "spread target percent", at, diag),
        }),
    })
}

fn group(
    group: &GroupDraft,
    job: &JobDraft,
    kind: Option<JobType>,
    diag: &mut Diagnostics,
) -> TaskGroup {
    let name = text(&group.name);
    let at = ScopeRef::group(&name);
    if group.count.is_some_and(|n| n < 0) {
        diag.error(at, "Task group count can't be negative");
    }
    misplaced_policies(group, job, kind, diag);
    let count = u32::try_from(group.count.unwrap_or(0).max(0)).unwrap_or(u32::MAX);
    let service = kind == Some(JobType::Service);
    let system = kind.is_some_and(JobType::is_system);
    let rolls_out = service || kind == Some(JobType::System);
    let update = group.update.as_ref().filter(|_| rolls_out);
    let update = update.map(|u| self::update(u, at, diag));
    let disk = group.ephemeral_disk.as_ref().and_then(|d| d.size_mb);
    let shutdown_delay = duration(group.shutdown_delay, "shutdown_delay", at, diag);
    TaskGroup {
        count,
        constraints: constraints(&group.constraints, at, diag),
        affinities: affinities(&group.affinities, at, diag),
        spreads: spreads(&group.spreads, at, diag),
        tasks: each(&group.tasks, |t| task(t, at, diag)),
        networks: each(&group.networks, |n| network::network(n, at, diag)),
        services: each(&group.services, |s| service::service(s, None, at, diag)),
        restart: restart(group.restart.as_ref(), at, diag),
        reschedule: reschedule(group.reschedule.as_ref().filter(|_| !system), at, diag),
        update,
        migrate: group
            .migrate
            .as_ref()
            .filter(|_| service)
            .map(|m| migrate(m, at, diag)),
        disconnect: disconnect(group, at, diag),
        ephemeral_disk_mb: whole(disk, "ephemeral_disk size", at, diag),
        meta: group.meta.clone().unwrap_or_default(),
        shutdown_delay,
        max_run_duration: group
            .max_run_duration
            .map(|d| duration(Some(d), "max_run_duration", at, diag)),
        volumes: volume::requests(group, at, diag),
        disk_data: disk_data(group),
        scaling: scaling::policy(group, count, at, diag),
        name: name.clone(),
    }
}

fn disk_data(group: &GroupDraft) -> DiskData {
    let disk = group.ephemeral_disk.clone().unwrap_or_default();
    DiskData {
        sticky: disk.sticky.unwrap_or(false),
        migrate: disk.migrate.unwrap_or(false),
    }
}

/// Reports the policies that jobs of this type do not have.
fn misplaced_policies(
    group: &GroupDraft,
    job: &JobDraft,
    kind: Option<JobType>,
    diag: &mut Diagnostics,
) {
    let at = ScopeRef::group(group.name.as_deref().unwrap_or(""));
    let (updates, migrates) = match kind {
        Some(JobType::Service) => (true, true),
        Some(JobType::System) => (true, false),
        Some(JobType::Batch | JobType::Sysbatch) | None => (false, false),
    };
    let name = job.kind.as_deref().unwrap_or("");
    for (block, misplaced) in [
        ("update", group.update.is_some() && !updates),
        ("migrate", group.migrate.is_some() && !migrates),
    ] {
        if misplaced {
            diag.error(
                at,
                format!("Job type {name:?} does not allow {block} block"),
            );
        }
    }
    if kind.is_some_and(JobType::is_system) && group.reschedule.is_some() {
        let text = "System or sysbatch jobs should not have a reschedule policy";
        diag.error(at, text);
    }
}

fn update(u: &UpdateDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> UpdateStrategy {
    UpdateStrategy {
        stagger: duration(u.stagger, "update.stagger", at, diag),
        max_parallel: whole(u.max_parallel, "update.max_parallel", at, diag),
        health_check: health_check(&u.health_check, at, diag),
        min_healthy_time: duration(u.min_healthy_time, "update.min_healthy_time", at, diag),
        healthy_deadline: duration(u.healthy_deadline, "update.healthy_deadline", at, diag),
        progress_deadline: duration(u.progress_deadline, "update.progress_deadline", at, diag),
        auto_revert: u.auto_revert.unwrap_or(false),
        auto_promote: u.auto_promote.unwrap_or(false),
        canary: whole(u.canary, "update.canary", at, diag),
    }
}

fn health_check(given: &Option<String>, at: ScopeRef<'_>, diag: &mut Diagnostics) -> HealthCheck {
    match given.as_deref().unwrap_or("checks") {
        "checks" => HealthCheck::Checks,
        "task_states" => HealthCheck::TaskStates,
        "manual" => HealthCheck::Manual,
        other => {
            diag.error(at, format!("Invalid health check given: {other:?}"));
            HealthCheck::Checks
        }
    }
}

fn migrate(m: &MigrateDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> MigrateStrategy {
    MigrateStrategy {
        max_parallel: whole(m.max_parallel, "migrate.max_parallel", at, diag),
        health_check: health_check(&m.health_check, at, diag),
        min_healthy_time: duration(m.min_healthy_time, "migrate.min_healthy_time", at, diag),
        healthy_deadline: duration(m.healthy_deadline, "migrate.healthy_deadline", at, diag),
    }
}

pub(super) fn restart(
    given: Option<&RestartDraft>,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> RestartPolicy {
    let own = given.cloned().unwrap_or_default();
    RestartPolicy {
        attempts: whole(own.attempts, "restart.attempts", at, diag),
        interval: duration(own.interval, "restart.interval", at, diag),
        delay: duration(own.delay, "restart.delay", at, diag),
        mode: match own.mode.as_deref().unwrap_or("fail") {
            "fail" => RestartMode::Fail,
            "delay" => RestartMode::Delay,
            other => {
                diag.error(at, format!("Unsupported restart mode: {other:?}"));
                RestartMode::Fail
            }
        },
        render_templates: own.render_templates.unwrap_or(false),
    }
}

fn reschedule(
    given: Option<&RescheduleDraft>,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> ReschedulePolicy {
    let own = given.cloned().unwrap_or_default();
    ReschedulePolicy {
        attempts: whole(own.attempts, "reschedule.attempts", at, diag),
        interval: duration(own.interval, "reschedule.interval", at, diag),
        delay: duration(own.delay, "reschedule.delay", at, diag),
        function: match own.delay_function.as_deref().unwrap_or("constant") {
            "constant" => DelayFunction::Constant,
            "exponential" => DelayFunction::Exponential,
            "fibonacci" => DelayFunction::Fibonacci,
            other => {
                diag.error(
                    at,
                    format!(
                        "Invalid delay function {other:?}, must be one of [\"constant\" \
                         \"exponential\" \"fibonacci\"]"
                    ),
                );
                DelayFunction::Constant
            }
        },
        max_delay: duration(own.max_delay, "reschedule.max_delay", at, diag),
        unlimited: own.unlimited.unwrap_or(false),
    }
}

/// The disconnect block, or the three deprecated arguments that it replaced.
fn disconnect(group: &GroupDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Option<Disconnect> {
    let older = group.max_client_disconnect.is_some()
        || group.stop_after_client_disconnect.is_some()
        || group.prevent_reschedule_on_lost == Some(true);
    let own = match &group.disconnect {
        Some(own) => {
            if older {
                diag.warn(
                    at,
                    "max_client_disconnect, stop_after_client_disconnect and \
                     prevent_reschedule_on_lost are ignored beside a disconnect block",
                );
            }
            own.clone()
        }
        None if older => DisconnectDraft {
            lost_after: group.max_client_disconnect,
            stop_on_client_after: group.stop_after_client_disconnect,
            replace: Some(group.prevent_reschedule_on_lost != Some(true)),
            reconcile: None,
        },
        None => return None,
    };
    Some(Disconnect {
        lost_after: duration(own.lost_after, "disconnect.lost_after", at, diag),
        stop_on_client_after: own
            .stop_on_client_after
            .filter(|d| *d != Nanos(0))
            .map(|d| duration(Some(d), "disconnect.stop_on_client_after", at, diag)),
        replace: own.replace.unwrap_or(true),
        reconcile: match own.reconcile.as_deref().unwrap_or("best_score") {
            "" | "best_score" => ReconcileChoice::BestScore,
            "keep_original" => ReconcileChoice::KeepOriginal,
            "keep_replacement" => ReconcileChoice::KeepReplacement,
            "longest_running" => ReconcileChoice::LongestRunning,
            other => {
                diag.error(at, format!("Invalid disconnect.reconcile value {other:?}"));
                ReconcileChoice::BestScore
            }
        },
    })
}

fn task(task: &TaskDraft, group: ScopeRef<'_>, diag: &mut Diagnostics) -> Task {
    let name = text(&task.name);
    let at = group.task(&name);
    let config = task
        .config
        .clone()
        .unwrap_or_else(|| ConfigValue::Map(Vec::new()));
    let driver = text(&task.driver);
    Task {
        resources: network::resources(task, &driver, &config, at, diag),
        services: each(&task.services, |s| {
            service::service(s, Some(&name), at, diag)
        }),
        driver,
        user: text(&task.user),
        config,
        env: task.env.clone().unwrap_or_default(),
        constraints: constraints(&task.constraints, at, diag),
        affinities: affinities(&task.affinities, at, diag),
        restart: restart(task.restart.as_ref(), at, diag),
        lifecycle: lifecycle(task, at, diag),
        meta: task.meta.clone().unwrap_or_default(),
        kill_timeout: duration(task.kill_timeout, "KillTimeout", at, diag),
        kill_signal: text(&task.kill_signal),
        shutdown_delay: duration(task.shutdown_delay, "ShutdownDelay", at, diag),
        logs: logs(task.logs.as_ref(), at, diag),
        leader: task.leader.unwrap_or(false),
        volume_mounts: volume::mounts(task, at, diag),
        artifacts: artifact::artifacts(task, at, diag),
        templates: template::templates(task, at, diag),
        secrets: secret::secrets(task, at, diag),
        identities: identity::identities(task, at, diag),
        vault: vault::vault(task, at, diag),
        actions: each(&task.actions, |action| Action {
            name: text(&action.name),
            command: text(&action.command),
            args: action.args.clone().unwrap_or_default(),
        }),
        dispatch_payload: task
            .dispatch_payload
            .as_ref()
            .map(|payload| text(&payload.file)),
        name: name.clone(),
    }
}

fn lifecycle(task: &TaskDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Option<Lifecycle> {
    let own = task.lifecycle.as_ref()?;
    let hook = match own.hook.as_deref().unwrap_or("") {
        "prestart" => LifecycleHook::Prestart,
        "poststart" => LifecycleHook::Poststart,
        "poststop" => LifecycleHook::Poststop,
        "" => {
            diag.error(at, "no lifecycle hook provided");
            return None;
        }
        other => {
            diag.error(at, format!("invalid hook: {other}"));
            return None;
        }
    };
    Some(Lifecycle {
        hook,
        sidecar: own.sidecar.unwrap_or(false),
    })
}

fn logs(given: Option<&LogsDraft>, at: ScopeRef<'_>, diag: &mut Diagnostics) -> LogConfig {
    let own = given.cloned().unwrap_or_default();
    LogConfig {
        max_files: whole(own.max_files, "logs.max_files", at, diag),
        max_file_size_mb: whole(own.max_file_size_mb, "logs.max_file_size", at, diag),
        disabled: own.disabled.unwrap_or(false),
    }
}
