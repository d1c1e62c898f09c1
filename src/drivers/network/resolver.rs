//! The name servers of tasks.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;

use tumen_env::host::name_servers;
use tumen_env::real::host_files;
use tumen_model::scheduling::resources::Dns;
use tumen_model::{ConfigValue, Task};

/// The files that may list name servers which tasks reach: a local one hides its own behind the first.
const RESOLV_CONFS: [&str; 2] = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"];

/// The name servers of the machine that other networks reach.
pub(super) fn of_machine() -> Vec<String> {
    let listed = |path| {
        let text = host_files::read_to_string(path).unwrap_or_default();
        let reachable = name_servers(&text).filter(|server| !server.is_loopback());
        reachable
            .map(|server| server.to_string())
            .collect::<Vec<_>>()
    };
    let mut files = RESOLV_CONFS.iter().map(listed);
    files
        .find(|servers| !servers.is_empty())
        .unwrap_or_default()
}

/// The settings of a job, completed by those that its network offers, then by those of the machine.
pub(super) fn merge(own: Dns, offered: Dns) -> Dns {
    let or = |first: Vec<String>, second| if first.is_empty() { second } else { first };
    Dns {
        servers: or(own.servers, or(offered.servers, of_machine())),
        searches: or(own.searches, offered.searches),
        options: or(own.options, offered.options),
    }
}

/// Whether the environment, the options or the templates of a task contain a name of the cluster.
pub fn is_needed(task: &Task, env: &BTreeMap<String, String>, config: &ConfigValue) -> bool {
    let templates = task.templates.iter().map(|template| &template.data);
    env.values().chain(templates).any(|text| has_name(text)) || value_has_name(config)
}

fn value_has_name(value: &ConfigValue) -> bool {
    match value {
        ConfigValue::String(text) => has_name(text),
        ConfigValue::List(items) => items.iter().any(value_has_name),
        ConfigValue::Map(entries) => entries.iter().any(|(_, value)| value_has_name(value)),
        _ => false,
    }
}

fn has_name(text: &str) -> bool {
    static NAME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?-u)\b(service|node)\.([\w-]+\.)*(consul|nomad)\b").expect("it is valid")
    });
    // Most agents never compile the expression.
    (text.contains(".consul") || text.contains(".nomad")) && NAME.is_match(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_the_cluster_are_recognised() {
        for text in [
            "postgres://db.service.consul:5432",
            "a.service.dc1.nomad",
            "service.consul",
            "n1.node.consul",
        ] {
            assert!(has_name(text), "{text}");
        }
        for text in [
            "www.consul.io",
            "web.nomad.hcl",
            "service.consulting.example",
        ] {
            assert!(!has_name(text), "{text}");
        }
    }
}
