//! Admission: the one way by which a job gets into the state, or starts others.
//!
//! Each time, the job is checked against the rules of that moment and the rights of that caller.
//! Quotas apply later, when its allocations are placed.

use crate::access::Rights;
use tumen_admission::validate::validate;
use tumen_model::acl::access::VolumeCapability;
use tumen_model::ingress_hosts::HostOwners;
use tumen_model::job::JobSpec;
use tumen_model::operation::RegisterJob;
use tumen_model::scheduling::disk_data;
use tumen_model::{Access, ClusterView, Job, JobKey, Timestamp};
use tumen_rpc::api::ApiError;
use tumen_state::Snapshot;

/// How a job is to enter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// The flags are those of [`RegisterJob`].
    Register {
        default_pool: bool,
        preserve_counts: bool,
    },
    Plan {
        default_pool: bool,
    },
    Revert,
    /// A failed deployment reverts to it.
    AutoRevert,
    Scale,
    Dispatch,
    /// A periodic launch.
    Launch,
}

impl Entry {
    pub(crate) fn of(op: &RegisterJob) -> Self {
        Self::Register {
            default_pool: op.default_pool,
            preserve_counts: op.preserve_counts,
        }
    }
}

/// A job that has passed [`admit`].
pub(crate) struct Admitted {
    spec: JobSpec,
    warnings: Vec<String>,
}

impl Admitted {
    pub(crate) fn spec(&self) -> &JobSpec {
        &self.spec
    }

    pub(crate) fn warnings(&self) -> &[String] {
        &self.warnings
    }

    pub(crate) fn into_job(self, now: Timestamp) -> Job {
        Job::new(self.spec, now)
    }
}

/// Checks a job, and returns it as it is to be stored.
pub(crate) fn admit(
    view: &Snapshot,
    rights: &Rights,
    mut spec: JobSpec,
    entry: Entry,
) -> Result<Admitted, ApiError> {
    // Whether the caller chooses the spec, and whether it adds work to the cluster.
    let (chooses, adds_work) = match entry {
        Entry::Register { .. } | Entry::Revert => (true, true),
        Entry::Plan { .. } => (true, false),
        Entry::Scale | Entry::Dispatch => (false, true),
        Entry::AutoRevert | Entry::Launch => (false, false),
    };
    if chooses {
        check_volumes(rights, &spec)?;
    }
    if adds_work && view.scheduler_config().reject_job_registration {
        let text = "job registration disabled by scheduler configuration";
        return Err(ApiError::Refused(text.to_owned()));
    }
    let known = view.job(&key_of(&spec));
    if let Entry::Register { default_pool, .. } | Entry::Plan { default_pool } = entry {
        if let Some(namespace) = view.namespace(&spec.namespace).filter(|_| default_pool) {
            spec.node_pool = namespace.default_pool().to_string();
        }
        reset_origin(&mut spec, known.as_deref());
    }
    let problems = validate(&spec);
    if let Some(error) = problems.error() {
        return Err(ApiError::Refused(error));
    }
    if let Some(refusal) = cluster_refusal(view, &spec) {
        return Err(ApiError::Refused(single_error(&refusal)));
    }
    let running = known.as_ref().filter(|known| !known.stop);
    if let Some(refusal) = running.and_then(|known| changes_kind(&known.spec, &spec)) {
        return Err(ApiError::Refused(refusal));
    }
    if let (
        Entry::Register {
            preserve_counts: true,
            ..
        },
        Some(known),
    ) = (entry, &known)
    {
        for group in &mut spec.groups {
            group.count = known.group(&group.name).map_or(group.count, |g| g.count);
        }
    }
    let mut warnings = problems.warnings;
    warnings.extend(HostOwners::new(&view.namespaces()).warnings(&spec));
    if chooses {
        warnings.extend(crate::consul_hint::warning(view, &spec));
    }
    if let Some(known) = &known {
        warnings.extend(disk_data::rename_warnings(&known.spec, &spec));
    }
    Ok(Admitted { spec, warnings })
}

/// Returns an error unless the caller may mount the host volumes of a job.
pub(crate) fn check_volumes(rights: &Rights, spec: &JobSpec) -> Result<(), ApiError> {
    let mut volumes = spec.groups.iter().flat_map(|group| &group.volumes);
    let permitted = match rights {
        Rights::All => true,
        Rights::Limited(acl) => volumes.all(|volume| {
            let capability = if volume.read_only {
                VolumeCapability::MountReadOnly
            } else {
                VolumeCapability::MountReadWrite
            };
            acl.permits(&Access::HostVolume(volume.source.clone(), capability))
        }),
        Rights::Node(_) => false,
    };
    permitted.then_some(()).ok_or(ApiError::Denied)
}

/// Replaces the fields that only servers set. A job has the identity of its parent, so it keeps the
/// parent only while it is what that has launched.
fn reset_origin(spec: &mut JobSpec, known: Option<&Job>) {
    spec.dispatch = known.and_then(|known| known.spec.dispatch.clone());
    spec.parent = known.and_then(|known| known.spec.parent.clone());
    if known.is_some_and(|known| known.spec != *spec) {
        spec.parent = None;
    }
}

/// Why the job's node pool or namespace does not take it.
fn cluster_refusal(view: &Snapshot, spec: &JobSpec) -> Option<String> {
    let (id, pool, name) = (spec.id.as_str(), &spec.node_pool, spec.namespace.as_str());
    if view.pool(pool).is_none() {
        return Some(format!("job {id:?} is in nonexistent node pool {pool:?}"));
    }
    let mut volumes = spec.groups.iter().flat_map(|group| &group.volumes);
    let mode = tumen_model::volume::SINGLE_WRITER;
    if view.level() < tumen_model::Level::SINGLE_WRITER && volumes.any(|v| v.access_mode == mode) {
        return Some(format!(
            "the access_mode {mode:?} needs all agents to be upgraded"
        ));
    }
    match view.namespace(&spec.namespace) {
        Some(namespace) => namespace.refusal(spec),
        None => Some(format!("job {id:?} is in nonexistent namespace {name:?}")),
    }
}

/// Why a running job cannot become another kind of job.
fn changes_kind(from: &JobSpec, to: &JobSpec) -> Option<String> {
    if from.kind != to.kind {
        let (from, to) = (from.kind.as_str(), to.kind.as_str());
        return Some(format!("cannot update job from type {from:?} to {to:?}"));
    }
    let kinds = [
        ("periodic", from.periodic.is_some(), to.periodic.is_some()),
        (
            "parameterized",
            from.is_parameterized(),
            to.is_parameterized(),
        ),
    ];
    let (kind, was, _) = kinds.into_iter().find(|(_, was, is)| was != is)?;
    Some(if was {
        format!("cannot update {kind} job to being non-{kind}")
    } else {
        format!("cannot update non-{kind} job to being {kind}")
    })
}

/// One error in Nomad's format for a list of errors.
fn single_error(text: &str) -> String {
    format!("1 error occurred:\n\t* {text}\n\n")
}

pub(crate) fn key_of(spec: &JobSpec) -> JobKey {
    JobKey {
        namespace: spec.namespace.clone(),
        id: spec.id.clone(),
    }
}
