//! Lists all keys of configuration files: supported, without effect, or refused with a reason.

mod client;
mod general;
mod plugins;
mod server;

use tumen_model::closest_match;

/// Whether a key is supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySupport {
    /// The key is supported; the text describes it.
    Supported(&'static str),
    /// The key has no effect; the text explains why.
    NoEffect(&'static str),
    /// The key has no effect, and a warning says why.
    Warned(&'static str),
    /// Only these values are valid; the text explains why.
    Only(&'static [&'static str], &'static str),
    /// The key is an error; the text explains why.
    Refused(&'static str),
}

use KeySupport::{NoEffect, Supported, Warned};

const CURRENT_TOKENS: KeySupport = NoEffect("every request is checked with the current tokens");
const NO_CONSUL: KeySupport = Warned(
    "Consul is not used: services are registered in the cluster's own catalog, and agents join the addresses in `server_join`",
);
const NO_VAULT_TOKEN: KeySupport = Warned("tasks log in to Vault with their own identities");
const NO_SUCH_OPTION: KeySupport = Warned("there is no such option");
const UNKNOWN_GUARD: KeySupport =
    KeySupport::Refused("there is no such option, so what it should forbid would be allowed");
const OUTSIDE_CONFIG: KeySupport = Warned("the settings of a driver belong into `config`");
const ENTERPRISE: KeySupport = Warned("it is a Nomad Enterprise feature");
/// Nomad's default of keys that can only turn such a feature on.
const OFF: &[&str] = &["false"];
const MEASURED: KeySupport = NoEffect("timeouts are derived from measurements");
const NO_SINK: KeySupport = Warned("the agent has no such metrics or receiver");

/// Key patterns, most specific first; `*` matches the rest of a key.
pub fn keys() -> impl Iterator<Item = &'static (&'static str, KeySupport)> + Clone {
    let agent = general::KEYS.iter().chain(plugins::KEYS);
    agent.chain(client::KEYS).chain(server::KEYS)
}

/// The blocks that may be empty.
pub const BLOCKS: &[&str] = &[
    "ports",
    "addresses",
    "advertise",
    "server",
    "client",
    "client.chroot_env",
    "client.meta",
    "client.options",
    "client.artifact",
    "client.ingress",
    "client.ingress.access_log",
    "client.ingress.acme",
    "client.ingress.tcp",
    "client.reserved",
    "client.drain_on_shutdown",
    "client.server_join",
    "client.template",
    "client.template.wait",
    "client.template.wait_bounds",
    "server.server_join",
    "server.client_introduction",
    "server.default_scheduler_config",
    "server_join",
    "limits",
    "telemetry",
    "acl",
    "audit",
    "tls",
    "vault",
    "vault.default_identity",
    "ui",
    "rpc",
    "autopilot",
    "plugin",
    "plugin.exec.config",
    "plugin.java.config",
    "plugin.nomad-driver-podman.config",
    "plugin.nomad-driver-podman.config.auth",
    "plugin.nomad-driver-podman.config.gc",
    "plugin.nomad-driver-podman.config.logging",
    "plugin.nomad-driver-podman.config.socket",
    "plugin.nomad-driver-podman.config.volumes",
    "plugin.raw_exec.config",
    "plugin.docker.config",
    "plugin.docker.config.auth",
    "plugin.docker.config.gc",
    "plugin.docker.config.volumes",
    "plugin.docker.config.allowed_modes",
    "plugin.docker.config.logging",
    "http_api_response_headers",
];

/// Whether `key` is supported; `None` if it does not exist.
pub fn support(key: &str) -> Option<KeySupport> {
    pattern(key).map(|(_, support)| support)
}

/// The pattern that matches `key`, and whether it is supported; `None` if the key does not exist.
pub fn pattern(key: &str) -> Option<(&'static str, KeySupport)> {
    if BLOCKS.contains(&key) {
        return Some(("", Supported("a block")));
    }
    let pattern = keys().find(|(pattern, _)| match pattern.strip_suffix(".*") {
        Some(prefix) => key
            .strip_prefix(prefix)
            .is_some_and(|r| r.is_empty() || r.starts_with('.')),
        None => key == *pattern,
    })?;
    // These patterns match only keys that exist in Nomad.
    match pattern {
        ("client.*", _) if !known(&key["client.".len()..], CLIENT_REST) => None,
        ("plugin.docker.*", _) if key.starts_with("plugin.docker.config.") => None,
        ("plugin.docker.*", _) if seems_to_forbid(key) => {
            Some(("", KeySupport::Refused("its settings belong into `config`")))
        }
        ("plugin.*", _) if of_built_in(key).is_some() => of_built_in(key)
            .filter(|rest| !rest.starts_with("config."))
            .map(|_| ("", OUTSIDE_CONFIG)),
        ("server.*", _) if !known(&key["server.".len()..], SERVER_REST) => None,
        (pattern, support) if *support == NO_SUCH_OPTION && seems_to_forbid(key) => {
            Some((pattern, UNKNOWN_GUARD))
        }
        (pattern, support) => Some((pattern, *support)),
    }
}

/// Whether the name of an option says that it restricts something.
fn seems_to_forbid(key: &str) -> bool {
    let words = [
        "allow", "black", "deni", "deny", "disable", "enforce", "forbid", "require", "restrict",
        "white", ".env.", ".user.",
    ];
    words.iter().any(|word| key.contains(word))
}

/// The rest of a key in the block of a driver that exists here.
fn of_built_in(key: &str) -> Option<&str> {
    let (driver, rest) = key.strip_prefix("plugin.")?.split_once('.')?;
    let drivers = ["docker", "exec", "java", "nomad-driver-podman", "raw_exec"];
    drivers.contains(&driver).then_some(rest)
}

fn known(key: &str, rest: &[&str]) -> bool {
    rest.contains(&key.split('.').next().unwrap_or_default())
}

/// Nomad's client keys without a pattern above.
const CLIENT_REST: &[&str] = &[
    "alloc_mounts_dir",
    "bind_wildcard_default_host_network",
    "disk_free_mb",
    "gc_volumes_on_node_gc",
    "host_volume_plugin_dir",
    "node_max_allocs",
    "users",
];

/// Nomad's server keys without a pattern above.
const SERVER_REST: &[&str] = &["data_dir"];

/// The known key that is most similar to `key`.
pub fn nearest(key: &str) -> Option<&'static str> {
    let names = keys()
        .map(|(k, _)| k.trim_end_matches(".*"))
        .chain(BLOCKS.iter().copied());
    let Some((block, name)) = key.rsplit_once('.') else {
        return closest_match(key, names);
    };
    let siblings = names
        .clone()
        .filter_map(|known| Some((known.rsplit_once('.')?, known)))
        .filter(|((of, _), _)| *of == block);
    let siblings: Vec<_> = siblings.map(|((_, name), known)| (name, known)).collect();
    if siblings.is_empty() {
        return closest_match(key, names);
    }
    let nearest = closest_match(name, siblings.iter().map(|(name, _)| *name))?;
    let found = siblings.iter().find(|(name, _)| *name == nearest);
    found.map(|(_, known)| *known)
}

#[cfg(test)]
mod tests {
    use super::KeySupport::{Only, Refused};
    use super::*;
    use tumen_test_support::reference_page::{check, row};

    #[test]
    fn keys_are_supported_refused_or_unknown() {
        assert!(matches!(support("server.enabled"), Some(Supported(_))));
        assert!(matches!(support("client.meta.rack"), Some(Supported(_))));
        assert!(matches!(
            support("plugin.docker.config.gc.image"),
            Some(Supported(_))
        ));
        assert!(matches!(support("consul.address"), Some(Warned(_))));
        assert_eq!(support("plugin.docker.config.bananas"), None);
        assert!(matches!(support("client.users"), Some(Refused(_))));
        assert_eq!(support("server.bananas"), None);
        assert_eq!(support("foo"), None);
    }

    /// The page `docs/reference/configuration.md`: a table per top-level block.
    #[test]
    fn the_reference_page_has_every_key() {
        let mut page = String::new();
        let mut current = None;
        for (key, support) in keys() {
            let (block, name) = key.split_once('.').unwrap_or(("", key));
            if current != Some(block) {
                current = Some(block);
                let title = match block {
                    "" => "Top level".to_owned(),
                    block => format!("`{block}`"),
                };
                page += &format!("\n## {title}\n\n| key | use |\n|---|---|\n");
            }
            let rest = match *key {
                "client.*" => CLIENT_REST,
                "server.*" => SERVER_REST,
                _ => &[],
            };
            let names = if rest.is_empty() { &[name] } else { rest };
            let names = names.iter().map(|name| format!("`{name}`"));
            let text = match support {
                Supported(text) => (*text).to_owned(),
                NoEffect(why) | Warned(why) => format!("No effect: {why}."),
                Only(values, why) => {
                    let values: Vec<_> = values.iter().map(|v| format!("`{v}`")).collect();
                    format!("Must be {}: {why}.", values.join(" or "))
                }
                Refused(why) => format!("Refused: {why}."),
            };
            page += &row(&[&names.collect::<Vec<_>>().join(", "), &text]);
        }
        check("reference/configuration.md", &page);
    }

    #[test]
    fn a_typo_finds_the_intended_key() {
        assert_eq!(nearest("server.enabeld"), Some("server.enabled"));
        assert_eq!(nearest("datacentre"), Some("datacenter"));
        assert_eq!(nearest("sever.enabled"), Some("server.enabled"));
        assert_eq!(nearest("plugin.docker.config.bananas"), None);
        assert_eq!(nearest("zzzzzz"), None);
    }
}
