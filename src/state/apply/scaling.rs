//! Scaling events and version tags.

use super::{ApplyResult, Txn};
use crate::command::{ChangeError, ChangeResult, JobScaling};
use tumen_model::job::scaling::{EVENTS_MAX, ScalingEvent};
use tumen_model::job::version_tag::VersionTag;
use tumen_model::operation::SetVersionTag;

impl Txn<'_> {
    /// Registers the job with its new count, if there is one, and records the event.
    pub(super) fn scale_job(&mut self, scaling: &JobScaling) -> ApplyResult {
        let key = &scaling.key;
        let job = self.t.jobs.get(key).ok_or(ChangeError::NoSuchJob)?;
        let (version, job_modify_index) = (job.version, job.job_modify_index);
        let previous_count = job.group(&scaling.group).map_or(0, |group| group.count);
        let result = match &scaling.registration {
            Some(registration) => self.register_job(registration)?,
            None => ChangeResult::Registered {
                version,
                job_modify_index,
                changed: false,
                eval: None,
            },
        };
        let scaled = scaling.registration.as_ref();
        let scaled = scaled.and_then(|r| r.job.group(&scaling.group));
        let event = ScalingEvent {
            time: self.time,
            previous_count,
            count: scaled.map(|group| group.count),
            note: scaling.note.clone(),
            eval: match &result {
                ChangeResult::Registered { eval, .. } => *eval,
                _ => None,
            },
            create_index: self.index,
        };
        let row = self.t.jobs.row(key).ok_or(ChangeError::NoSuchJob)?;
        let mut row = (**row).clone();
        let events = row.scaling_events.entry(scaling.group.clone()).or_default();
        events.insert(0, event);
        events.truncate(EVENTS_MAX);
        self.put_job(key, row);
        Ok(result)
    }

    /// Sets or removes the tag of a job version.
    pub(super) fn set_version_tag(&mut self, op: &SetVersionTag) -> ApplyResult {
        let (key, name) = (&op.key, &op.name);
        let row = self.t.jobs.row(key).cloned();
        let row = row.ok_or(ChangeError::NoSuchJob)?;
        let has_tag = |tag: &Option<VersionTag>| tag.as_ref().is_some_and(|tag| tag.name == *name);
        let tagged = row.versions.iter().find(|job| has_tag(&job.version_tag));
        let (job, tag) = match &op.set {
            None => {
                let missing =
                    || ChangeError::Tag(format!("{name:?} not found on job {:?}", key.id.as_str()));
                (tagged.ok_or_else(missing)?, None)
            }
            Some((version, description)) => {
                if tagged.is_some_and(|job| job.version != *version) {
                    let id = key.id.as_str();
                    return Err(ChangeError::Tag(format!(
                        "{name:?} already exists on a different version of job {id:?}"
                    )));
                }
                let job = row.versions.iter().find(|job| job.version == *version);
                let tag = VersionTag {
                    name: name.clone(),
                    description: description.clone(),
                    time: self.time,
                };
                (job.ok_or(ChangeError::NoSuchVersion(*version))?, Some(tag))
            }
        };
        let mut job = (**job).clone();
        job.version_tag = tag;
        self.replace_version(key, &row, job);
        Ok(ChangeResult::Done { evals: Vec::new() })
    }
}
