//! Warns about tasks that ask Consul's API in a cluster where no node serves it: they would run, and
//! find nothing. So would a Traefik that waits for a certificate of the mesh.

use tumen_model::job::JobSpec;
use tumen_model::{ClusterView, ConfigValue, Task};
use tumen_state::Snapshot;

/// What a node has that serves the API.
const ATTRIBUTE: &str = "consul.version";

/// What only stands in the settings of programs that ask it, in small letters.
const SIGNS: [(&str, &str); 5] = [
    ("providers.consulcatalog", TRAEFIK),
    ("providers_consulcatalog", TRAEFIK),
    ("consulcatalog:", TRAEFIK),
    ("consul_sd_configs", "consul_sd_configs"),
    ("fabiolb/fabio", "Fabio"),
];
const TRAEFIK: &str = "Traefik's provider consulCatalog";

pub(crate) fn warning(view: &Snapshot, spec: &JobSpec) -> Option<String> {
    let mut tasks = spec.groups.iter().flat_map(|group| &group.tasks);
    let (task, program) = tasks.find_map(|task| Some((task, find(task, asking_program)?)))?;
    let waits = find(task, |line| is_connect_aware(line).then_some(TRAEFIK)).is_some();
    let task = &task.name;
    if waits {
        return Some(format!(
            "task {task:?} sets Traefik's connectAware, but Consul's API here gives no certificates \
             of the mesh: Traefik would wait for one, and serve no route of consulCatalog"
        ));
    }
    let nodes = view.nodes();
    let is_served = nodes.iter().any(|n| n.attributes.contains_key(ATTRIBUTE));
    (!is_served).then(|| {
        format!(
            "task {task:?} asks Consul for services ({program}), but no node serves Consul's API: \
             set ports {{ consul = 8500 }} in the configuration of the agents"
        )
    })
}

/// What a line in small letters shows.
type Sign = fn(&str) -> Option<&'static str>;

fn asking_program(line: &str) -> Option<&'static str> {
    let sign = SIGNS.iter().find(|(sign, _)| line.contains(sign));
    let sign = sign.filter(|_| !line.ends_with("consulcatalog=false"));
    sign.map(|(_, program)| *program)
}

fn is_connect_aware(line: &str) -> bool {
    let value = line.split_once("connectaware");
    value.is_some_and(|(_, value)| value.trim_matches([' ', ':', '=', '"', ',']) == "true")
}

fn find(task: &Task, sign: Sign) -> Option<&'static str> {
    let templates = task.templates.iter().map(|template| &template.data);
    let mut texts = task.env.keys().chain(templates);
    in_value(&task.config, sign).or_else(|| texts.find_map(|text| in_text(text, sign)))
}

fn in_value(value: &ConfigValue, sign: Sign) -> Option<&'static str> {
    match value {
        ConfigValue::String(text) => in_text(text, sign),
        ConfigValue::List(items) => items.iter().find_map(|item| in_value(item, sign)),
        ConfigValue::Map(entries) => entries.iter().find_map(|(_, value)| in_value(value, sign)),
        _ => None,
    }
}

fn in_text(text: &str, sign: Sign) -> Option<&'static str> {
    let text = text.to_ascii_lowercase();
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.starts_with('#')).find_map(sign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_that_count_are_signs() {
        for text in [
            "--providers.consulCatalog=true",
            "[providers.consulCatalog.endpoint]",
            "providers:\n  consulCatalog:\n",
            "TRAEFIK_PROVIDERS_CONSULCATALOG_PREFIX",
            "  - consul_sd_configs:",
            "fabiolb/fabio:1.6",
        ] {
            assert!(in_text(text, asking_program).is_some(), "{text}");
        }
        for text in [
            "--providers.consulcatalog=false",
            "scrape_configs:\n  # consul_sd_configs:",
            "middlewares: [auth@consulcatalog]",
        ] {
            assert_eq!(in_text(text, asking_program), None, "{text}");
        }
        assert!(is_connect_aware(
            "--providers.consulcatalog.connectaware=true"
        ));
        assert!(is_connect_aware("connectaware: true"));
        assert!(!is_connect_aware("connectaware = false"));
    }
}
