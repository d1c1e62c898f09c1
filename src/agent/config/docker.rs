//! Reads the settings of the docker driver: `plugin "docker" { config { … } }`, and the older
//! `client.options`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::values::ConfigReader;
use tumen_drivers::docker::{self, DockerOptions};
use tumen_model::job::driver_config::LoggingConfig;

/// The settings of the plugin block that `client.options` may set under an older name.
const OLD_NAMES: [(&str, &str); 10] = [
    ("endpoint", "docker.endpoint"),
    ("auth.config", "docker.auth.config"),
    ("auth.helper", "docker.auth.helper"),
    ("gc.image", "docker.cleanup.image"),
    ("gc.image_delay", "docker.cleanup.image.delay"),
    ("volumes.enabled", "docker.volumes.enabled"),
    ("volumes.selinuxlabel", "docker.volumes.selinuxlabel"),
    ("allow_privileged", "docker.privileged.enabled"),
    ("allow_caps", "docker.caps.allowlist"),
    ("allow_caps", "docker.caps.whitelist"),
];

/// The namespaces in `allowed_modes`.
const NAMESPACES: [&str; 4] = ["pid", "ipc", "userns", "uts"];

/// The minimum of `pull_activity_timeout`.
const PULL_ACTIVITY_MIN: Duration = Duration::from_secs(60);

impl ConfigReader<'_> {
    pub(super) fn docker(&mut self, dev: bool) -> DockerOptions {
        let default = DockerOptions::default();
        let key = |name: &str| format!("plugin.docker.config.{name}");
        let any = |reader: &Self, name: &str| reader.docker_key(name);
        let pull_activity =
            self.duration(&key("pull_activity_timeout"), default.pull_activity_timeout);
        DockerOptions {
            kind: default.kind,
            endpoint: self.docker_endpoint().unwrap_or(default.endpoint),
            auth_config: self.text(&any(self, "auth.config")).map(Into::into),
            auth_helper: self.text(&any(self, "auth.helper")).unwrap_or_default(),
            gc_image: self.bool(&any(self, "gc.image"), default.gc_image),
            gc_image_delay: self.duration(&any(self, "gc.image_delay"), default.gc_image_delay),
            gc_container: self.bool(&key("gc.container"), default.gc_container),
            volumes_enabled: self.bool(&any(self, "volumes.enabled"), dev),
            volumes_selinux_label: self
                .text(&any(self, "volumes.selinuxlabel"))
                .unwrap_or_default(),
            allow_privileged: self.bool(&any(self, "allow_privileged"), default.allow_privileged),
            allow_caps: self.allow_caps().unwrap_or(default.allow_caps),
            allowed_modes: self.allowed_modes(),
            allow_runtimes: self
                .set_list(&key("allow_runtimes"))
                .unwrap_or(default.allow_runtimes),
            pids_limit: self.int(&key("pids_limit"), default.pids_limit),
            image_pull_timeout: self
                .duration(&key("image_pull_timeout"), default.image_pull_timeout),
            pull_activity_timeout: pull_activity.max(PULL_ACTIVITY_MIN),
            disable_log_collection: self.bool(&key("disable_log_collection"), false),
            logging: LoggingConfig {
                driver: self.text(&key("logging.type")).unwrap_or_default(),
                config: self.texts(&key("logging.config")),
            },
            oom_score_adj: self.int(&key("oom_score_adj"), default.oom_score_adj),
            bridge_subnet_ipv6: None,
        }
    }

    /// The key that sets `name`: that of the plugin block, or else the older one.
    fn docker_key(&self, name: &str) -> String {
        let key = format!("plugin.docker.config.{name}");
        let older = OLD_NAMES.iter().filter(|(new, _)| *new == name);
        let mut older = older.map(|(_, old)| format!("client.options.{old}"));
        match older.find(|old| self.is_set(old)) {
            Some(old) if !self.is_set(&key) => old,
            Some(_) | None => key,
        }
    }

    fn docker_endpoint(&mut self) -> Option<String> {
        let key = self.docker_key("endpoint");
        let endpoint = self.text(&key)?;
        if let Err(reason) = docker::check_endpoint(&endpoint) {
            self.reject(&key, &format!(": {reason}"));
        }
        Some(endpoint)
    }

    /// In `client.options`, a text with commas.
    fn allow_caps(&mut self) -> Option<Vec<String>> {
        let key = self.docker_key("allow_caps");
        let list = self.set_list(&key)?;
        let names = list.iter().flat_map(|text| text.split(','));
        Some(names.map(|name| name.trim().to_string()).collect())
    }

    fn allowed_modes(&mut self) -> BTreeMap<String, Vec<String>> {
        let mut modes = BTreeMap::new();
        for namespace in NAMESPACES {
            let key = format!("plugin.docker.config.allowed_modes.{namespace}");
            modes.insert(namespace.to_string(), self.strings(&key));
        }
        modes
    }

    /// A list of strings; `None` if `key` is not set, so that an empty list counts.
    fn set_list(&mut self, key: &str) -> Option<Vec<String>> {
        self.is_set(key).then(|| self.list(key))
    }
}
