//! Stored data as JSON, for operators. Objects have the JSON of the API.

use serde::Serialize;
use serde_json::{Map, Value, json};

use tumen_client::AllocRecord;
use tumen_consensus::{EntryContent, LogEntry};
use tumen_dto::job::job;
use tumen_dto::{Rfc3339Time, convert};
use tumen_model::text::secrets::without_url_secrets;
use tumen_model::{ClusterView, Evaluation, JobKey, VariableMeta};
use tumen_state::{Change, Snapshot};

/// The keys in the JSON of a job below which its author may have written a secret.
const FREE_TEXT: [&str; 11] = [
    "Args",
    "Body",
    "Config",
    "EmbeddedTmpl",
    "Env",
    "GetterHeaders",
    "GetterOptions",
    "GetterSource",
    "Header",
    "Meta",
    "Payload",
];

/// Whether the parts of jobs that may have secrets are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrets {
    Hidden,
    Shown,
}

fn value(object: impl Serialize) -> Value {
    serde_json::to_value(object).expect("the API's types have text keys")
}

fn list<T: Serialize>(objects: impl Iterator<Item = T>) -> Value {
    objects.map(value).collect()
}

impl Secrets {
    /// The JSON of an object that contains a job.
    fn of(self, object: impl Serialize) -> Value {
        let mut shown = value(object);
        if self == Self::Hidden {
            hide(&mut shown, false);
        }
        shown
    }
}

/// Replaces the texts and numbers below the keys of [`FREE_TEXT`], and the secrets of URLs.
fn hide(value: &mut Value, is_free: bool) {
    match value {
        Value::Object(entries) => {
            for (key, value) in entries {
                hide(value, is_free || FREE_TEXT.contains(&key.as_str()));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| hide(item, is_free)),
        Value::String(text) if text.is_empty() => {}
        Value::String(_) | Value::Number(_) if is_free => *value = json!("<redacted>"),
        // Events of earlier versions have the whole sources of artifacts.
        Value::String(text) => *text = without_url_secrets(text),
        Value::Number(_) | Value::Bool(_) | Value::Null => {}
    }
}

/// The objects of a cluster by kind. Never with the secrets of tokens, nodes and auth methods, or
/// with the items of variables.
pub(super) fn state(view: &Snapshot, secrets: Secrets) -> Value {
    let acl = view.acl();
    let jobs = view.job_rows().filter_map(|(key, _)| view.job(key));
    let variables = view.variables().map(|variable| VariableMeta {
        lock: None,
        ..variable.meta.clone()
    });
    let (namespaces, pools) = (view.namespaces(), view.pools());
    let namespaces = (namespaces.iter())
        .map(|one| json!({"Name": one.name, "Description": one.description, "Quota": one.quota}));
    let pools = (pools.iter()).map(|one| json!({"Name": one.name, "Description": one.description}));
    json!({
        "ACLAuthMethods": list(acl.auth_methods().map(|one| convert::auth_method_stub(one))),
        "ACLBindingRules": list(acl.binding_rules().map(|one| convert::binding_rule(one))),
        "ACLPolicies": list(acl.policies().map(|one| convert::acl_policy(one))),
        "ACLRoles": list(acl.roles().map(|one| convert::acl_role(one))),
        "ACLTokens": list(acl.tokens().map(|one| convert::acl_token_stub(one))),
        "Allocs": list(view.allocs().map(|one| secrets.of(convert::alloc(one)))),
        "Deployments": list(view.deployments().map(|one| convert::deployment(one))),
        "Evals": list(view.evals().map(|one| convert::eval(one))),
        "Index": view.index(),
        "Jobs": list(jobs.map(|one| secrets.of(job(&one)))),
        "Namespaces": list(namespaces),
        "NodePools": list(pools),
        "Nodes": list(view.nodes().iter().map(|one| convert::node(one))),
        "RootKeys": list(view.root_keys().map(convert::root_key)),
        "SchedulerConfig": convert::scheduler_config(&view.scheduler_config()),
        "Services": list(view.services().map(convert::service)),
        "Variables": list(variables.map(|meta| convert::variable_meta(&meta))),
    })
}

/// The allocations of a client, with what it has saved about their tasks.
pub(super) fn client(records: &[AllocRecord], unreadable: usize, secrets: Secrets) -> Value {
    let allocs = records.iter().map(|record| {
        let tasks = record.tasks.iter().map(|(name, task)| {
            let state = secrets.of(convert::task_state(&task.saved.state));
            (name.clone(), json!({"State": state, "Handle": task.handle}))
        });
        let shown = json!({
            "Alloc": secrets.of(convert::alloc(&record.alloc)),
            "Healthy": record.healthy.map(|(healthy, _)| healthy),
            "Stopping": record.stopping,
            "Tasks": tasks.collect::<Map<_, _>>(),
        });
        (record.alloc.id.to_string(), shown)
    });
    json!({"Allocations": allocs.collect::<Map<_, _>>(), "Unreadable": unreadable})
}

/// An entry of the Raft log. Only with its secrets it has the whole command.
pub(super) fn log_entry(entry: &LogEntry, secrets: Secrets) -> Value {
    let mut shown = json!({"Index": entry.index, "Term": entry.term});
    match &entry.content {
        EntryContent::Blank => shown["Type"] = json!("Blank"),
        EntryContent::Members(members) => {
            let members = members.iter();
            let members =
                members.map(|(id, peer)| json!({"ID": id, "Node": peer.name, "Address": peer.rpc}));
            shown["Type"] = json!("Membership");
            shown["Servers"] = members.collect();
        }
        EntryContent::Command(command) => {
            let body = format!("{:?}", command.change);
            shown["Type"] = json!(body.split(['(', ' ']).next());
            shown["Time"] = value(Rfc3339Time(command.time));
            shown["Objects"] = json!(objects(&command.change));
            if secrets == Secrets::Shown {
                shown["Body"] = json!(body);
            }
        }
    }
    shown
}

/// The jobs, nodes, allocations, evaluations and deployments that the usual changes are about.
fn objects(change: &Change) -> Vec<String> {
    let job = |key: &JobKey| format!("job {}/{}", key.namespace, key.id);
    let eval = |eval: &Evaluation| format!("eval {}", eval.id);
    match change {
        Change::RegisterJob(op) => vec![job(&op.job.key())],
        Change::DeregisterJob { op, .. } => vec![job(&op.key)],
        Change::ScaleJob(op) => vec![job(&op.key)],
        Change::LaunchPeriodicJob(op) => vec![job(&op.key)],
        Change::UpsertEvals(evals) => evals.iter().map(eval).collect(),
        Change::ApplyPlan {
            plan, eval_updates, ..
        } => {
            let placed = plan.0.placements.values().flatten();
            let placed = placed.map(|alloc| format!("alloc {}", alloc.id));
            eval_updates.iter().map(eval).chain(placed).collect()
        }
        Change::UpsertNode { node, .. } => vec![format!("node {}", node.id)],
        Change::SetNodeStatus(op) => vec![format!("node {}", op.id)],
        Change::SetNodeDrain(op) => vec![format!("node {}", op.id)],
        Change::SetNodeEligibility { op, .. } => vec![format!("node {}", op.id)],
        Change::UpdateAllocs { updates, .. } => {
            updates.iter().map(|u| format!("alloc {}", u.id)).collect()
        }
        Change::SetDesiredTransition { allocs, .. } => {
            allocs.iter().map(|id| format!("alloc {id}")).collect()
        }
        Change::UpsertDeployment(deployment) => vec![format!("deployment {}", deployment.id)],
        Change::UpdateDeployment { update, .. } => vec![format!("deployment {}", update.id)],
        Change::PromoteDeployment { op, .. } => vec![format!("deployment {}", op.id)],
        _ => Vec::new(),
    }
}
