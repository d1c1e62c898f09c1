//! The environment variables of a task, and the interpolation of `${…}` references.
//!
//! Pure. References to unknown names are left unchanged, so that a shell inside the task can expand
//! them.

use std::collections::BTreeMap;

use crate::TaskPaths;
use crate::{SharedNetwork, TaskResources, granted_cores, granted_gpus};
use tumen_model::cluster::cores;
use tumen_model::job::connect;
use tumen_model::job::reference::{is_name, quoted_key, variable_name};
use tumen_model::job::{Task, TaskGroup};
use tumen_model::scheduling::resources::AllocatedPort;
use tumen_model::scheduling::resources::NetworkStatus;
use tumen_model::text::address::join_host_port;
use tumen_model::{Allocation, ConfigValue, Node};

/// The name of the Task API's socket in the directory for secrets.
pub const API_SOCKET: &str = "api.sock";

/// The environment of a task, and the values that its configuration can refer to.
#[derive(Clone, Debug, Default)]
pub struct TaskEnv {
    /// The environment variables of the process.
    pub vars: BTreeMap<String, String>,
    /// `node.…`, `attr.…`, `meta.…` and `secret.…`.
    node: BTreeMap<String, String>,
}

impl TaskEnv {
    /// Builds the environment of `task` in `alloc`. `inner_ports` are ports inside the container by
    /// label, which the driver maps itself (the old `port_map`).
    pub fn build(
        alloc: &Allocation,
        group: &TaskGroup,
        task: &Task,
        node: &Node,
        paths: &TaskPaths,
        inner_ports: &BTreeMap<String, u16>,
    ) -> Self {
        let mut env = Self {
            vars: BTreeMap::new(),
            node: node_values(node),
        };
        env.describe(alloc, task, paths);
        env.add_meta(alloc, group, task);
        for port in &alloc.resources.ports {
            env.add_port(port, task, inner_ports);
        }
        env.add_upstreams(group);
        for (key, value) in &task.env {
            let (key, value) = (env.interpolate(key), env.interpolate(value));
            env.vars.insert(key, value);
        }
        env
    }

    /// Adds the addresses in the network that the tasks of the allocation share. The variables may
    /// refer to them.
    pub fn add_network(&mut self, alloc: &Allocation, network: &SharedNetwork) {
        let mut own = BTreeMap::new();
        for port in alloc.resources.ports.iter().filter(|p| p.task.is_none()) {
            let label = variable_name(&port.label);
            let address = join_host_port(&network.address, port.inside());
            own.insert(format!("NOMAD_ALLOC_IP_{label}"), network.address.clone());
            own.insert(
                format!("NOMAD_ALLOC_INTERFACE_{label}"),
                NetworkStatus::INTERFACE.to_string(),
            );
            own.insert(format!("NOMAD_ALLOC_ADDR_{label}"), address);
        }
        for value in self.vars.values_mut() {
            *value = replace_references(value, |name| own.get(name).cloned());
        }
        self.vars.extend(own);
    }

    /// Adds the items of secrets, which the variables may refer to.
    pub fn add_secrets(&mut self, secrets: &BTreeMap<String, String>) {
        if secrets.is_empty() {
            return;
        }
        for value in self.vars.values_mut() {
            *value = replace_references(value, |name| secrets.get(name).cloned());
        }
        self.node.extend(secrets.clone());
    }

    /// The environment variables and the values of the node, for templates.
    pub fn into_values(self) -> BTreeMap<String, String> {
        let mut values = self.node;
        values.extend(self.vars);
        values
    }

    fn set(&mut self, key: impl Into<String>, value: impl ToString) {
        self.vars.insert(key.into(), value.to_string());
    }

    fn describe(&mut self, alloc: &Allocation, task: &Task, paths: &TaskPaths) {
        let spec = &alloc.job.spec;
        let granted = TaskResources::granted(alloc, task);
        self.set("NOMAD_ALLOC_DIR", &paths.alloc);
        self.set("NOMAD_TASK_DIR", &paths.local);
        self.set("NOMAD_SECRETS_DIR", &paths.secrets);
        let socket = format!("unix://{}/{API_SOCKET}", paths.secrets);
        self.set("NOMAD_UNIX_ADDR", socket);
        self.set("NOMAD_CPU_LIMIT", granted.cpu_mhz);
        let cores = granted_cores(alloc, task);
        if !cores.is_empty() {
            self.set("NOMAD_CPU_CORES", cores::text(&cores));
        }
        self.set("NOMAD_MEMORY_LIMIT", granted.memory_mb);
        if granted.memory_max_mb > 0 {
            self.set("NOMAD_MEMORY_MAX_LIMIT", granted.memory_max_mb);
        }
        let ids = granted_gpus(alloc, task);
        if !ids.is_empty() {
            // The first is read by container runtimes, the second by programs.
            for name in ["NVIDIA_VISIBLE_DEVICES", "CUDA_VISIBLE_DEVICES"] {
                self.set(name, ids.join(","));
            }
        }
        self.set("NOMAD_ALLOC_ID", alloc.id);
        self.set("NOMAD_SHORT_ALLOC_ID", alloc.id.short());
        self.set("NOMAD_ALLOC_NAME", &alloc.name);
        if let Some(index) = alloc.index() {
            self.set("NOMAD_ALLOC_INDEX", index);
        }
        self.set("NOMAD_TASK_NAME", &task.name);
        self.set("NOMAD_GROUP_NAME", &alloc.group);
        self.set("NOMAD_JOB_ID", &alloc.job_id);
        self.set("NOMAD_JOB_NAME", &spec.name);
        self.set("NOMAD_NAMESPACE", &alloc.namespace);
        self.set("NOMAD_REGION", &spec.region);
        let datacenter = self
            .node
            .get("node.datacenter")
            .cloned()
            .unwrap_or_default();
        self.set("NOMAD_DC", datacenter);
    }

    /// Task meta wins over the group's, the group's over the job's.
    fn add_meta(&mut self, alloc: &Allocation, group: &TaskGroup, task: &Task) {
        // Optional parameters that the dispatch did not set are empty.
        let parameters = alloc.job.spec.parameterized.iter();
        for key in parameters.flat_map(|p| &p.meta_optional) {
            let key = variable_name(key);
            self.set(format!("NOMAD_META_{}", key.to_uppercase()), "");
            self.set(format!("NOMAD_META_{key}"), "");
        }
        for level in [&alloc.job.spec.meta, &group.meta, &task.meta] {
            for (key, value) in level {
                let (key, value) = (variable_name(key), self.interpolate(value));
                self.set(format!("NOMAD_META_{}", key.to_uppercase()), &value);
                self.set(format!("NOMAD_META_{key}"), value);
            }
        }
    }

    /// Where the tasks find the services that the group's proxies connect them to.
    fn add_upstreams(&mut self, group: &TaskGroup) {
        for upstream in connect::upstreams(group) {
            let name = variable_name(&upstream.destination);
            let address = join_host_port(&upstream.address, upstream.port);
            self.set(format!("NOMAD_UPSTREAM_IP_{name}"), &upstream.address);
            self.set(format!("NOMAD_UPSTREAM_PORT_{name}"), upstream.port);
            self.set(format!("NOMAD_UPSTREAM_ADDR_{name}"), address);
        }
    }

    /// Every task sees the ports of its group. A port in the old syntax belongs to one task, which
    /// sees it under its label; the others see `<task>_<label>`.
    fn add_port(&mut self, port: &AllocatedPort, task: &Task, inner: &BTreeMap<String, u16>) {
        let own = port.task.as_ref().is_none_or(|owner| *owner == task.name);
        let label = match &port.task {
            Some(owner) if !own => variable_name(&format!("{owner}_{}", port.label)),
            Some(_) | None => variable_name(&port.label),
        };
        let (ip, host_port) = (&port.host_ip, port.value);
        let inside = match inner.get(&port.label) {
            Some(mapped) if own => *mapped,
            Some(_) | None => port.inside(),
        };
        self.set(format!("NOMAD_IP_{label}"), ip);
        self.set(format!("NOMAD_PORT_{label}"), inside);
        self.set(format!("NOMAD_ADDR_{label}"), join_host_port(ip, host_port));
        if own {
            self.set(format!("NOMAD_HOST_IP_{label}"), ip);
            self.set(format!("NOMAD_HOST_PORT_{label}"), host_port);
            self.set(
                format!("NOMAD_HOST_ADDR_{label}"),
                join_host_port(ip, host_port),
            );
            self.set(format!("NOMAD_ALLOC_PORT_{label}"), inside);
        }
    }

    /// Replaces every `${name}` of a known name.
    pub fn interpolate(&self, text: &str) -> String {
        replace_references(text, |name| {
            let value = match quoted_key(name) {
                Some(("env", variable)) => self.vars.get(variable),
                Some((group, key)) => self.node.get(&format!("{group}.{key}")),
                None => self.vars.get(name).or_else(|| self.node.get(name)),
            };
            value.cloned()
        })
    }

    /// Replaces references in every string of a free-form value.
    pub fn interpolate_value(&self, value: &ConfigValue) -> ConfigValue {
        match value {
            ConfigValue::String(text) => ConfigValue::String(self.interpolate(text)),
            ConfigValue::List(items) => {
                ConfigValue::List(items.iter().map(|v| self.interpolate_value(v)).collect())
            }
            ConfigValue::Map(entries) => ConfigValue::Map(
                entries
                    .iter()
                    .map(|(k, v)| (self.interpolate(k), self.interpolate_value(v)))
                    .collect(),
            ),
            ConfigValue::Null | ConfigValue::Bool(_) | ConfigValue::Int(_) => value.clone(),
            ConfigValue::Float(_) => value.clone(),
        }
    }
}

/// Replaces `${name}` and `${group["key"]}` if `lookup` knows them.
fn replace_references(text: &str, lookup: impl Fn(&str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find("${") {
        out.push_str(&rest[..start]);
        let after = &rest[start + 2..];
        let is_reference = |name: &&str| is_name(name) || quoted_key(name).is_some();
        let name = after.split_once('}').map(|(name, _)| name);
        let name = name.filter(is_reference);
        match name.and_then(|name| Some((name, lookup(name)?))) {
            Some((name, value)) => {
                out.push_str(&value);
                rest = &after[name.len() + 1..];
            }
            None => {
                out.push_str("${");
                rest = after;
            }
        }
    }
    out.push_str(rest);
    out
}

fn node_values(node: &Node) -> BTreeMap<String, String> {
    let mut values: BTreeMap<String, String> = [
        ("node.unique.id", node.id.to_string()),
        ("node.unique.name", node.name.clone()),
        ("node.datacenter", node.datacenter.clone()),
        ("node.class", node.node_class.clone()),
        ("node.pool", node.node_pool.clone()),
    ]
    .into_iter()
    .map(|(k, v)| (k.to_string(), v))
    .collect();
    values.extend(
        node.attributes
            .iter()
            .map(|(k, v)| (format!("attr.{k}"), v.clone())),
    );
    values.extend(
        node.meta
            .iter()
            .map(|(k, v)| (format!("meta.{k}"), v.clone())),
    );
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_references_are_replaced_and_others_stay() {
        let lookup = |name: &str| (name == "NOMAD_PORT_db").then(|| "6379".to_string());
        let check = |text: &str, want: &str| assert_eq!(replace_references(text, lookup), want);
        check("port ${NOMAD_PORT_db}", "port 6379");
        check("${NOMAD_PORT_db}${NOMAD_PORT_db}", "63796379");
        check(
            "${HOME} stays, ${NOMAD_PORT_db} not",
            "${HOME} stays, 6379 not",
        );
        check("${NOMAD_PORT_db", "${NOMAD_PORT_db");
        check("${}", "${}");
        check("$${NOMAD_PORT_db}", "$6379");
        check("${a b}", "${a b}");
    }

    #[test]
    fn keys_in_quotes_may_contain_any_character() {
        let map = |key: &str, value: &str| BTreeMap::from([(key.to_string(), value.to_string())]);
        let env = TaskEnv {
            vars: map("node.name", "es1"),
            node: map("meta.56net", "a"),
        };
        let text = r#"${env["node.name"]} ${meta["56net"]} ${env["other"]} ${attr["56net"]}"#;
        assert_eq!(
            env.interpolate(text),
            r#"es1 a ${env["other"]} ${attr["56net"]}"#
        );
    }

    #[test]
    fn secrets_replace_their_references_only() {
        let map = |key: &str, value: &str| BTreeMap::from([(key.to_string(), value.to_string())]);
        let mut env = TaskEnv {
            vars: map("URL", "pg://${secret.db.password}@${secret.db.host}"),
            node: BTreeMap::new(),
        };
        env.add_secrets(&map("secret.db.password", "${URL}"));
        assert_eq!(env.vars["URL"], "pg://${URL}@${secret.db.host}");
        assert_eq!(env.interpolate("-p ${secret.db.password}"), "-p ${URL}");
    }
}
