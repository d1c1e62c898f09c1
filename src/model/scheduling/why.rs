//! Explanations of why a job, allocation, evaluation or node is in its state: sentences for people,
//! with the figures behind them.
//!
//! The scheduler makes them from one snapshot. The API, `tumen why` and the web UI show the same
//! value. Times in sentences are relative to the request.

use serde::{Deserialize, Serialize};

use crate::ids::{AllocId, EvalId, JobKey, NodeId};
use crate::time::Timestamp;

/// The object to explain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    Job(JobKey),
    Alloc(AllocId),
    Eval(EvalId),
    Node(NodeId),
}

/// The kind of the explained object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WhyKind {
    #[default]
    Job,
    Allocation,
    Evaluation,
    Node,
}

/// The overall state of the explained object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// As desired.
    #[default]
    Fine,
    /// Finished or stopped, as intended.
    Ended,
    /// Not there yet, but expected to get there without intervention.
    Waiting,
    /// Needs attention.
    Broken,
}

/// An explanation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Why {
    pub kind: WhyKind,
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub namespace: String,
    pub verdict: Verdict,
    /// The explanation in one sentence.
    pub summary: String,
    /// Further reasons, the most important first.
    pub reasons: Vec<String>,
    /// The affected groups of a job.
    pub groups: Vec<GroupWhy>,
    /// Some of the allocations that are not in their desired state.
    pub allocs: Vec<AllocWhy>,
    /// Suggested commands.
    pub next: Vec<Step>,
}

/// A suggested command, and what it shows or does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Step {
    pub command: String,
    pub purpose: String,
}

/// The state of one group of a job. The numbers count allocations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GroupWhy {
    pub name: String,
    pub wanted: u32,
    pub running: u32,
    /// Those of `running` that are healthy.
    pub healthy: u32,
    /// Placed on a node, not running yet.
    pub starting: u32,
    /// Failed and not replaced.
    pub failed: u32,
    /// Batch allocations that succeeded.
    pub complete: u32,
    /// Not placed on a node.
    pub unplaced: u32,
    pub reasons: Vec<String>,
    /// Which nodes could take one more allocation; only if some are not placed.
    pub placement: Option<Placement>,
}

/// Which nodes could take one more allocation of a group, and why the others cannot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Placement {
    /// All nodes of the cluster.
    pub nodes: u32,
    /// Nodes that could take it.
    pub fitting: u32,
    /// The other nodes, each counted under the first check that it fails, in the order of the
    /// checks.
    pub removed: Vec<Removed>,
    /// Up to three nodes that fail the fewest checks; only one of several that fail alike.
    pub nearest: Vec<NearMiss>,
}

/// A placement check. The order is that of the scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rule {
    NodePool,
    Status,
    Drain,
    Eligibility,
    Datacenter,
    Constraint,
    Driver,
    Network,
    DistinctHosts,
    DistinctProperty,
    Port,
    Cpu,
    Memory,
    Disk,
}

/// The nodes that were ruled out for one reason.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Removed {
    pub rule: Rule,
    /// The reason, to follow "3 nodes: ".
    pub text: String,
    pub count: u32,
    /// The names of some of them.
    pub names: Vec<String>,
}

/// A node that fails only few checks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NearMiss {
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    pub name: String,
    /// The checks that it fails.
    pub rules: Vec<Rule>,
    /// The reason for each of them.
    pub lacks: Vec<String>,
    /// The allocations that hold the missing resource, largest share first.
    pub holders: Vec<Holder>,
}

/// An allocation that holds a resource that is missing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Holder {
    #[serde(rename = "ID")]
    pub id: AllocId,
    pub name: String,
    /// What it holds: `512 MiB of memory`, `port 8080`.
    pub holds: String,
}

/// The state of one allocation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AllocWhy {
    #[serde(rename = "ID")]
    pub id: AllocId,
    pub name: String,
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    pub node_name: String,
    pub client_status: String,
    pub verdict: Verdict,
    /// One sentence.
    pub summary: String,
    pub reasons: Vec<String>,
    pub tasks: Vec<TaskWhy>,
    /// Health checks that do not pass.
    pub checks: Vec<CheckWhy>,
    /// The error if logs and checks could not be requested from its client; else empty.
    pub unreachable: String,
}

/// The state of one task.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TaskWhy {
    pub name: String,
    pub state: String,
    /// Whether it failed, restarts repeatedly, or could not be started.
    pub troubled: bool,
    pub restarts: u64,
    pub summary: String,
    /// The last events, oldest first.
    pub events: Vec<EventWhy>,
    /// The end of its log; only for a troubled task that has started.
    pub log: Option<LogTail>,
}

/// A task event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EventWhy {
    pub time: Timestamp,
    pub kind: String,
    pub message: String,
}

/// The end of a task's output.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LogTail {
    /// `stderr` or `stdout`.
    pub stream: String,
    pub lines: Vec<String>,
    /// The error if the log could not be read; else empty.
    pub error: String,
}

/// A health check that does not pass.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckWhy {
    pub service: String,
    pub check: String,
    pub status: String,
    pub output: String,
    pub time: Timestamp,
}

/// The command that shows the complete log of a task.
pub fn logs_command(alloc: AllocId, task: &str, stream: &str) -> String {
    let flag = if stream == "stderr" { "-stderr " } else { "" };
    let task = crate::text::shell_word(task);
    format!("tumen alloc logs {flag}{} {task}", alloc.short())
}

/// `1 node`, `2 nodes`.
fn nodes(n: u32) -> String {
    format!("{n} node{}", if n == 1 { "" } else { "s" })
}

impl GroupWhy {
    /// The number of allocations wanted, and in each state.
    pub fn counts(&self) -> String {
        let counts = [
            (self.running, "running"),
            (self.healthy, "healthy"),
            (self.starting, "starting"),
            (self.complete, "done"),
            (self.failed, "failed"),
            (self.unplaced, "without a node"),
        ];
        let mut text = format!("{} wanted", self.wanted);
        for (n, what) in counts.iter().filter(|(n, _)| *n > 0) {
            text.push_str(&format!(", {n} {what}"));
        }
        text
    }
}

impl Placement {
    /// How many nodes could take another allocation. [`Placement::removed`] is shown below it.
    pub fn summary(&self) -> String {
        match (self.fitting, self.nodes) {
            (_, 0) => "The cluster has no nodes. Start an agent with `client { enabled = true }` \
                       and the address of any member."
                .to_string(),
            (0, 1) => "The only node cannot take another instance:".to_string(),
            (0, n) => format!("None of {} can take another instance:", nodes(n)),
            (1, 1) => "The only node would take another instance now.".to_string(),
            (fit, n) if fit == n => format!("All {} would take another instance now.", nodes(n)),
            (fit, n) => format!(
                "{fit} of {} would take another instance now; the others:",
                nodes(n)
            ),
        }
    }
}

impl Removed {
    /// The number of nodes, their names and the reason.
    pub fn summary(&self) -> String {
        let mut names = self.names.join(", ");
        if (self.names.len() as u64) < u64::from(self.count) {
            names.push_str(", …");
        }
        format!("{} ({names}): {}", nodes(self.count), self.text)
    }
}

impl CheckWhy {
    /// The result of the check.
    pub fn summary(&self) -> String {
        let check = format!("Health check {} of service {}", self.check, self.service);
        let output: Vec<&str> = self.output.split_whitespace().collect();
        match self.status.as_str() {
            "pending" => format!("{check} has not run yet."),
            _ if output.is_empty() => format!("{check} fails."),
            _ => format!("{check} fails: {}", output.join(" ")),
        }
    }
}

impl TaskWhy {
    /// The headline above the end of the log, or the reason why there is none; `None` if the log
    /// was not requested.
    pub fn log_summary(&self) -> Option<String> {
        let log = self.log.as_ref()?;
        let (task, stream) = (&self.name, &log.stream);
        Some(match (log.error.as_str(), log.lines.is_empty()) {
            ("", true) => format!("Task \"{task}\" has written nothing."),
            ("", false) => format!("Task \"{task}\", last lines of {stream}:"),
            (error, _) => format!("The {stream} of task \"{task}\" could not be read: {error}."),
        })
    }
}
