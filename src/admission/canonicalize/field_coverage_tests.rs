//! No field of a job is ignored silently: each one changes the spec, or causes an error or a
//! warning, or is listed here as having no effect.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{CanonicalDefaults, JobDraft};

/// Fields without effect, each with the reason.
const NO_EFFECT: [(&str, &str); 13] = [
    ("TaskGroups.Networks.DynamicPorts.Value", SCHEDULER),
    ("TaskGroups.Networks.IP", SCHEDULER),
    ("TaskGroups.Scaling.CreateIndex", SERVER),
    ("TaskGroups.Scaling.ID", SERVER),
    ("TaskGroups.Scaling.ModifyIndex", SERVER),
    ("TaskGroups.Scaling.Namespace", SERVER),
    (
        "TaskGroups.Tasks.Resources.Networks.DynamicPorts.Value",
        SCHEDULER,
    ),
    ("TaskGroups.Tasks.Resources.Networks.IP", SCHEDULER),
    ("TaskGroups.Tasks.Services.Checks.TaskName", SCRIPT_CHECKS),
    ("TaskGroups.Volumes.csi.MountOptions", CSI),
    ("TaskGroups.Volumes.csi.MountOptions.FSType", CSI),
    ("TaskGroups.Volumes.csi.Name", CSI),
    ("TaskGroups.Volumes.data.Name", "the key is the name"),
];
const CSI: &str = "the type of the volume is refused";
const SERVER: &str = "set by the server";
const SCHEDULER: &str = "set by the scheduler";
const SCRIPT_CHECKS: &str = "only script checks run in a task";

/// A job with service fields that the captures have only in unsupported services, and a single
/// block for Vault and for Consul.
fn native_services() -> Value {
    let second = 1_000_000_000;
    json!({"ID": "j", "TaskGroups": [{
        "Name": "g",
        "EphemeralDisk": {"Sticky": true},
        "Services": [{
            "Name": "s",
            "Provider": "nomad",
            "Identity": {
                "ChangeMode": "restart", "ChangeSignal": "SIGHUP", "Env": true, "File": true,
                "Filepath": "token", "Name": "consul", "ServiceName": "web", "TTL": second,
            },
            "CheckRestart": {"Limit": 2, "Grace": second, "IgnoreWarnings": false},
            "Checks": [{"Name": "c", "Type": "tcp", "Interval": second, "Timeout": second}],
        }],
        "Tasks": [{
            "Name": "t",
            "Driver": "docker",
            "Config": {"image": "redis:7"},
            "Vault": {
                "AllowTokenExpiration": true, "ChangeSignal": "SIGHUP", "Cluster": "default",
                "DisableFile": true, "Env": true, "Namespace": "team", "Role": "app",
            },
            "Services": [{
                "Name": "web",
                "Provider": "nomad",
                "Checks": [{
                    "Name": "c", "Type": "http", "Interval": second, "Timeout": second,
                    "Path": "/", "Method": "POST", "Body": "b", "Protocol": "https",
                    "TLSSkipVerify": true,
                }, {
                    "Name": "g", "Type": "grpc", "Interval": second, "Timeout": second,
                    "GRPCService": "web", "GRPCUseTLS": true, "TLSServerName": "web.example",
                }],
            }],
        }],
    }]})
}

/// Fields that only contain others.
const CONTAINERS: [&str; 8] = [
    "TaskGroups",
    "Tasks",
    "Services",
    "Checks",
    "Networks",
    "Resources",
    "DynamicPorts",
    "ReservedPorts",
];

/// A canonicalized job as text, and the number of its errors and warnings.
#[derive(PartialEq)]
struct Canonicalized {
    text: String,
    diagnostics: usize,
}

fn canonicalize(job: &Value) -> Option<Canonicalized> {
    let draft: JobDraft = serde_json::from_value(job.clone()).ok()?;
    let made = draft.canonicalize(&CanonicalDefaults::default());
    Some(Canonicalized {
        diagnostics: made.errors.len() + made.warnings.len(),
        text: format!("{made:?}"),
    })
}

/// Whether there is an error or warning about the value or a part of the job that contains it.
fn is_reported(job: &Value, pointer: &str, before: &Canonicalized) -> bool {
    let ends = pointer.match_indices('/').map(|(at, _)| at).skip(1);
    let parts = ends.chain([pointer.len()]).map(|end| &pointer[..end]);
    parts
        .filter(|part| !CONTAINERS.contains(&name(part).rsplit('.').next().unwrap()))
        .any(|part| {
            let mut without = job.clone();
            *without.pointer_mut(part).unwrap() = Value::Null;
            canonicalize(&without).is_some_and(|c| c.diagnostics < before.diagnostics)
        })
}

/// The JSON pointers of all values in `value`.
fn pointers(value: &Value, at: &str, out: &mut Vec<String>) {
    let below: Vec<(String, &Value)> = match value {
        Value::Object(fields) => fields
            .iter()
            .map(|(k, v)| (k.replace('~', "~0").replace('/', "~1"), v))
            .collect(),
        Value::Array(items) => (items.iter().enumerate())
            .map(|(n, v)| (n.to_string(), v))
            .collect(),
        _ => return,
    };
    for (key, inner) in below.into_iter().filter(|(_, v)| !v.is_null()) {
        let path = format!("{at}/{key}");
        pointers(inner, &path, out);
        out.push(path);
    }
}

/// Other values of the same kind.
fn others(value: &Value) -> Vec<Value> {
    let mut found = vec![Value::Null];
    match value {
        Value::Bool(on) => found.push(json!(!on)),
        Value::Number(n) => found.extend(n.as_i64().map(|n| json!(n.saturating_add(1)))),
        Value::String(text) => found.push(json!(format!("{text}x"))),
        _ => {}
    }
    found
}

/// Whether another value changes the result.
fn has_effect(job: &Value, pointer: &str, before: &Canonicalized) -> bool {
    let value = job.pointer(pointer).unwrap();
    others(value).into_iter().any(|other| {
        let mut changed = job.clone();
        *changed.pointer_mut(pointer).unwrap() = other;
        canonicalize(&changed).is_none_or(|after| after != *before)
    })
}

/// A pointer without list indexes: `TaskGroups.Name`.
fn name(pointer: &str) -> String {
    let parts = pointer.split('/').skip(1);
    let named: Vec<&str> = parts.filter(|p| p.parse::<usize>().is_err()).collect();
    named.join(".")
}

#[test]
fn no_field_of_any_capture_is_ignored_silently() {
    let folder = tumen_test_support::root().join("tests/fixtures/parse");
    let mut seen: BTreeMap<String, bool> = BTreeMap::new();
    let mut jobs = vec![("native services".to_string(), native_services())];
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let file = path.file_name().unwrap().to_str().unwrap().to_string();
        if !file.ends_with(".json") || file.ends_with(".canonical.json") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        jobs.push((file, serde_json::from_str(&text).unwrap()));
    }
    for (file, job) in jobs {
        let before = canonicalize(&job).unwrap_or_else(|| panic!("{file} is a job"));
        let mut all = Vec::new();
        pointers(&job, "", &mut all);
        for pointer in all {
            let covered = seen.entry(name(&pointer)).or_default();
            *covered = *covered
                || has_effect(&job, &pointer, &before)
                || is_reported(&job, &pointer, &before);
        }
    }
    assert!(
        seen.len() > 300,
        "only {} fields in the captures",
        seen.len()
    );
    let ignored: Vec<&String> = seen.iter().filter(|(_, c)| !**c).map(|(n, _)| n).collect();
    let known: Vec<&str> = NO_EFFECT.iter().map(|(name, _)| *name).collect();
    assert_eq!(ignored, known, "fields that are silently ignored");
}
