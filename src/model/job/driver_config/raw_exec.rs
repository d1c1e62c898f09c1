//! The options of `raw_exec`.

use std::collections::BTreeMap;

use super::fields::Fields;

/// A process that runs on the node without isolation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RawExecConfig {
    pub command: String,
    pub args: Vec<String>,
    /// Relative to the task's directory; empty: that directory.
    pub work_dir: String,
    pub oom_score_adj: Option<i64>,
    /// Environment variables of the agent that the task does not inherit.
    pub denied_envvars: Vec<String>,
    /// The existing cgroups that the task joins instead of its own, by controller.
    pub cgroup_v1_override: BTreeMap<String, String>,
    /// The same for version 2 of cgroups.
    pub cgroup_v2_override: String,
}

impl RawExecConfig {
    pub(super) fn read(fields: &mut Fields<'_>) -> Self {
        Self {
            command: fields.required("command"),
            args: fields.list("args").unwrap_or_default(),
            work_dir: fields.text("work_dir"),
            oom_score_adj: fields.int("oom_score_adj"),
            denied_envvars: fields.list("denied_envvars").unwrap_or_default(),
            cgroup_v1_override: fields.map("cgroup_v1_override"),
            cgroup_v2_override: fields.text("cgroup_v2_override"),
        }
    }
}
