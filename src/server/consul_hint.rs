//! Warns about tasks that ask Consul's API in a cluster where no node serves it: they would run, and
//! find nothing.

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
    let (task, program) = tasks.find_map(|task| Some((&task.name, asks_with(task)?)))?;
    let nodes = view.nodes();
    let is_served = nodes.iter().any(|n| n.attributes.contains_key(ATTRIBUTE));
    (!is_served).then(|| {
        format!(
            "task {task:?} asks Consul for services ({program}), but no node serves Consul's API: \
             set ports {{ consul = 8500 }} in the configuration of the agents"
        )
    })
}

fn asks_with(task: &Task) -> Option<&'static str> {
    let templates = task.templates.iter().map(|template| &template.data);
    let mut texts = task.env.keys().chain(templates);
    in_value(&task.config).or_else(|| texts.find_map(|text| in_text(text)))
}

fn in_value(value: &ConfigValue) -> Option<&'static str> {
    match value {
        ConfigValue::String(text) => in_text(text),
        ConfigValue::List(items) => items.iter().find_map(in_value),
        ConfigValue::Map(entries) => entries.iter().find_map(|(_, value)| in_value(value)),
        _ => None,
    }
}

fn in_text(text: &str) -> Option<&'static str> {
    let text = text.to_ascii_lowercase();
    let mut lines = text.lines().map(str::trim);
    lines.find_map(|line| {
        let is_off = line.starts_with('#') || line.ends_with("consulcatalog=false");
        let sign = SIGNS.iter().find(|(sign, _)| line.contains(sign));
        sign.filter(|_| !is_off).map(|(_, program)| *program)
    })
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
            assert!(in_text(text).is_some(), "{text}");
        }
        for text in [
            "--providers.consulcatalog=false",
            "scrape_configs:\n  # consul_sd_configs:",
            "middlewares: [auth@consulcatalog]",
        ] {
            assert_eq!(in_text(text), None, "{text}");
        }
    }
}
