//! The JSON of a job in responses. Every key of Nomad is present.
//!
//! Features that Tumen does not support (Vault, CSI, …) are rejected at registration, so
//! their keys always have the zero value here. [`JobDraft`] reads this JSON.
//!
//! [`JobDraft`]: tumen_admission::draft::JobDraft

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use tumen_admission::draft::{MultiregionDraft, MultiregionRegionDraft, MultiregionStrategyDraft};
use tumen_model as model;
use tumen_model::job::multiregion::{JobRegion, Multiregion};

pub mod group;
mod service;
mod task;
mod template;

/// Declares structs that are only serialized, from borrowed data. Unset options are `null`.
macro_rules! serialize_only {
    ($($(#[$meta:meta])* pub struct $name:ident<'a> { $($body:tt)* })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
        #[serde(rename_all = "PascalCase")]
        pub struct $name<'a> { $($body)* }
    )*};
}
use serialize_only;

serialize_only! {
    /// A job with all its fields.
    pub struct Job<'a> {
        affinities: Option<Vec<Affinity<'a>>>,
        all_at_once: bool,
        constraints: Option<Vec<Constraint<'a>>>,
        consul_namespace: &'a str,
        create_index: u64,
        datacenters: &'a [String],
        dispatch_idempotency_token: &'a str,
        dispatched: bool,
        #[serde(rename = "ID")]
        id: &'a str,
        job_modify_index: u64,
        meta: StringMap<'a>,
        modify_index: u64,
        multiregion: Option<MultiregionDraft>,
        name: &'a str,
        namespace: &'a str,
        node_pool: &'a str,
        #[serde(rename = "NomadTokenID")]
        nomad_token_id: &'a str,
        parameterized_job: Option<Parameterized<'a>>,
        #[serde(rename = "ParentID")]
        parent_id: &'a str,
        payload: Option<String>,
        periodic: Option<Periodic<'a>>,
        priority: u8,
        region: &'a str,
        spreads: Option<Vec<Spread<'a>>>,
        stable: bool,
        status: &'a str,
        status_description: &'a str,
        stop: bool,
        submit_time: i64,
        task_groups: Option<Vec<group::TaskGroup<'a>>>,
        #[serde(rename = "Type")]
        kind: &'a str,
        #[serde(rename = "UI")]
        ui: Option<Ui<'a>>,
        update: group::Update<'a>,
        vault_namespace: &'a str,
        version: u64,
        version_tag: Option<VersionTag<'a>>,
    }

    pub struct VersionTag<'a> {
        description: &'a str,
        name: &'a str,
        tagged_time: i64,
    }

    pub struct Periodic<'a> {
        enabled: bool,
        prohibit_overlap: bool,
        spec: &'a str,
        spec_type: &'a str,
        specs: Option<&'a [String]>,
        time_zone: &'a str,
    }

    pub struct Parameterized<'a> {
        meta_optional: Option<&'a [String]>,
        meta_required: Option<&'a [String]>,
        payload: &'a str,
    }

    pub struct Constraint<'a> {
        #[serde(rename = "LTarget")]
        left: &'a str,
        operand: &'a str,
        #[serde(rename = "RTarget")]
        right: &'a str,
    }

    pub struct Affinity<'a> {
        #[serde(rename = "LTarget")]
        left: &'a str,
        operand: &'a str,
        #[serde(rename = "RTarget")]
        right: &'a str,
        weight: i8,
    }

    pub struct Spread<'a> {
        attribute: &'a str,
        spread_target: Option<Vec<SpreadTarget<'a>>>,
        weight: i8,
    }

    pub struct SpreadTarget<'a> {
        percent: u8,
        value: &'a str,
    }

    /// The job's description and links for the web UI.
    pub struct Ui<'a> {
        description: &'a str,
        links: Option<Vec<Link<'a>>>,
    }

    pub struct Link<'a> {
        label: &'a str,
        url: &'a str,
    }
}

/// A key that is always `null`.
type Unused = Option<()>;

/// A map of strings that is `null` when empty.
type StringMap<'a> = Option<&'a BTreeMap<String, String>>;

/// The JSON of a job.
pub fn job(job: &model::Job) -> Job<'_> {
    let spec = &job.spec;
    let namespace = spec.namespace.as_str();
    Job {
        affinities: list(&spec.affinities, affinity),
        all_at_once: spec.all_at_once,
        constraints: list(&spec.constraints, constraint),
        create_index: job.create_index,
        datacenters: &spec.datacenters,
        dispatch_idempotency_token: spec.dispatch.as_ref().map_or("", |d| &d.idempotency_token),
        dispatched: spec.dispatch.is_some(),
        id: spec.id.as_str(),
        job_modify_index: job.job_modify_index,
        meta: string_map(&spec.meta),
        modify_index: job.modify_index,
        multiregion: spec.multiregion.as_deref().map(multiregion),
        name: &spec.name,
        namespace,
        node_pool: &spec.node_pool,
        parameterized_job: spec.parameterized.as_ref().map(|parameters| Parameterized {
            meta_optional: strings(&parameters.meta_optional),
            meta_required: strings(&parameters.meta_required),
            payload: parameters.payload.as_str(),
        }),
        parent_id: spec.parent.as_ref().map_or("", |id| id.as_str()),
        payload: spec.dispatch.as_ref().and_then(payload),
        periodic: spec.periodic.as_ref().map(periodic),
        priority: spec.priority,
        region: &spec.region,
        spreads: list(&spec.spreads, spread),
        stable: job.stable,
        status: job.status.as_str(),
        status_description: &job.status_description,
        stop: job.stop,
        submit_time: job.submit_time.0,
        task_groups: list(&spec.groups, |g| group::task_group(g, job)),
        kind: spec.kind.as_str(),
        ui: spec.ui.as_ref().map(ui),
        update: group::job_update(spec),
        version: job.version,
        version_tag: job.version_tag.as_ref().map(|tag| VersionTag {
            description: &tag.description,
            name: &tag.name,
            tagged_time: tag.time.0,
        }),
        ..Job::default()
    }
}

/// The JSON of the block `multiregion`, which is the same in requests and responses.
pub fn multiregion(block: &Multiregion) -> MultiregionDraft {
    let region = |region: &JobRegion| MultiregionRegionDraft {
        name: Some(region.name.clone()),
        count: Some(region.count.into()),
        datacenters: strings(&region.datacenters).map(<[String]>::to_vec),
        node_pool: Some(region.node_pool.clone()),
        meta: string_map(&region.meta).cloned(),
    };
    MultiregionDraft {
        strategy: Some(MultiregionStrategyDraft {
            max_parallel: Some(block.max_parallel.into()),
            on_failure: Some(block.on_failure.as_str().to_owned()),
        }),
        regions: list(&block.regions, region),
    }
}

/// A list that is `null` when empty.
fn list<'a, T, U>(items: &'a [T], convert: impl Fn(&'a T) -> U) -> Option<Vec<U>> {
    (!items.is_empty()).then(|| items.iter().map(convert).collect())
}

/// A list of strings that is `null` when empty.
fn strings(texts: &[String]) -> Option<&[String]> {
    (!texts.is_empty()).then_some(texts)
}

/// A map of strings that is `null` when empty.
fn string_map(entries: &BTreeMap<String, String>) -> StringMap<'_> {
    (!entries.is_empty()).then_some(entries)
}

fn payload(dispatch: &model::Dispatch) -> Option<String> {
    (!dispatch.payload.is_empty()).then(|| STANDARD.encode(&dispatch.payload))
}

fn periodic(periodic: &model::Periodic) -> Periodic<'_> {
    Periodic {
        enabled: periodic.enabled,
        prohibit_overlap: periodic.prohibit_overlap,
        spec: &periodic.cron,
        spec_type: "cron",
        specs: strings(&periodic.crons),
        time_zone: &periodic.time_zone,
    }
}

fn constraint(constraint: &model::job::constraint::Constraint) -> Constraint<'_> {
    Constraint {
        left: &constraint.left,
        operand: constraint.operand.as_str(),
        right: &constraint.right,
    }
}

fn affinity(affinity: &model::job::constraint::Affinity) -> Affinity<'_> {
    Affinity {
        left: &affinity.left,
        operand: affinity.operand.as_str(),
        right: &affinity.right,
        weight: affinity.weight,
    }
}

fn spread(spread: &model::job::constraint::Spread) -> Spread<'_> {
    Spread {
        attribute: &spread.attribute,
        spread_target: list(&spread.targets, |target| SpreadTarget {
            percent: target.percent,
            value: &target.value,
        }),
        weight: spread.weight,
    }
}

fn ui(ui: &model::job::JobUi) -> Ui<'_> {
    Ui {
        description: &ui.description,
        links: list(&ui.links, |(label, url)| Link { label, url }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::job;
    use crate::json as lenient;
    use tumen_admission::canonicalize::CanonicalDefaults;
    use tumen_admission::draft::JobDraft;
    use tumen_model::{Job, Timestamp};

    /// `job inspect | job run -json` does not change a job.
    #[test]
    fn a_serialized_job_registers_as_the_same_job() {
        let folder = tumen_test_support::root().join("tests/fixtures/parse");
        let mut seen = 0;
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_none_or(|e| e != "json") {
                continue;
            }
            let draft: JobDraft = lenient::read(&std::fs::read(&path).unwrap()).unwrap();
            seen += usize::from(registers_again(&draft));
        }
        assert!(seen > 30, "only {seen} captures were canonical");
    }

    /// Whether the job is valid. If so, it must be the same one after it was read from the API.
    fn registers_again(draft: &JobDraft) -> bool {
        let first = draft.canonicalize(&CanonicalDefaults::default());
        if !first.errors.is_empty() {
            return false;
        }
        let shown = Job::new(first.spec.clone(), Timestamp(1));
        let text = serde_json::to_vec(&job(&shown)).unwrap();
        let again: JobDraft = lenient::read(&text).unwrap();
        let again = again.canonicalize(&CanonicalDefaults::default());
        assert_eq!(again.errors, [], "{:?}", draft.id);
        assert_eq!(again.spec, first.spec, "{:?}", draft.id);
        true
    }

    /// The proxy of a service is in what the API shows.
    #[test]
    fn a_service_has_one_proxy_however_often_its_job_is_registered() {
        let text = br#"{"ID": "mesh", "TaskGroups": [{"Name": "g",
            "Networks": [{"Mode": "bridge"}],
            "Services": [{"Name": "web", "PortLabel": "80", "Connect": {"SidecarService": {
                "Tags": ["side"], "Proxy": {"Upstreams": [
                    {"DestinationName": "db", "LocalBindPort": 5432}]}}}}],
            "Tasks": [{"Name": "t", "Driver": "docker", "Config": {"image": "redis:7"}}]}]}"#;
        assert!(registers_again(&lenient::read(text).unwrap()));
    }

    /// The keys of a job are exactly those of a captured response from Nomad.
    #[test]
    fn a_job_has_the_captured_keys() {
        let folder = tumen_test_support::root().join("tests/fixtures/parse");
        let text = std::fs::read(folder.join("001-minimal.json")).unwrap();
        let draft: JobDraft = lenient::read(&text).unwrap();
        let spec = draft.canonicalize(&CanonicalDefaults::default()).spec;
        let shown = serde_json::to_value(job(&Job::new(spec, Timestamp(1)))).unwrap();
        let parsed: Value = serde_json::from_slice(&text).unwrap();
        let keys = |value: &Value| {
            let mut keys: Vec<String> = value.as_object().unwrap().keys().cloned().collect();
            keys.retain(|k| !matches!(k.as_str(), "Migrate" | "Reschedule"));
            keys.sort();
            keys
        };
        assert_eq!(keys(&shown), keys(&parsed));
    }
}
