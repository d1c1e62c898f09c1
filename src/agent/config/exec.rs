//! Reads the settings of the drivers `exec`, `java` and `raw_exec`.

use super::values::ConfigReader;
use tumen_client::UserRules;
use tumen_drivers::exec::{ExecOptions, IdRanges, NamespaceMode};

impl ConfigReader<'_> {
    pub(super) fn exec(&mut self, driver: &str) -> ExecOptions {
        let default = ExecOptions::default();
        let key = |name: &str| format!("plugin.{driver}.config.{name}");
        let chroot_env = self.texts("client.chroot_env");
        let allow_caps = key("allow_caps");
        ExecOptions {
            default_pid_mode: self.namespace_mode(&key("default_pid_mode")),
            default_ipc_mode: self.namespace_mode(&key("default_ipc_mode")),
            allow_caps: if self.is_set(&allow_caps) {
                self.list(&allow_caps)
            } else {
                default.allow_caps
            },
            no_pivot_root: self.bool(&key("no_pivot_root"), default.no_pivot_root),
            denied_host_uids: self.ids(&key("denied_host_uids")),
            denied_host_gids: self.ids(&key("denied_host_gids")),
            denied_envvars: self.strings(&key("denied_envvars")),
            env_denylist: self
                .option_list(&["env.denylist", "env.blacklist"])
                .unwrap_or(default.env_denylist),
            chroot_env: if chroot_env.is_empty() {
                default.chroot_env
            } else {
                let paths = chroot_env.into_iter();
                paths.map(|(from, to)| (from.into(), to.into())).collect()
            },
            cgroup_parent: self
                .text("client.cgroup_parent")
                .map(|parent| parent.trim_matches('/').to_string())
                .filter(|parent| !parent.is_empty())
                .unwrap_or(default.cgroup_parent),
        }
    }

    pub(super) fn users(&mut self) -> UserRules {
        let default = UserRules::default();
        let denied = self.option_list(&["user.denylist", "user.blacklist"]);
        let drivers = self.option_list(&["user.checked_drivers"]);
        // Refuses names that no driver has.
        self.driver_names("user.checked_drivers");
        UserRules {
            denied: denied.unwrap_or(default.denied),
            drivers: drivers.unwrap_or(default.drivers),
        }
    }

    /// The names in the client's options, which are one under several names; `None` if none is set.
    fn option_list(&mut self, options: &[&str]) -> Option<Vec<String>> {
        let mut names = None;
        for key in options.iter().map(|name| format!("client.options.{name}")) {
            if self.is_set(&key) {
                let text = self.text(&key).unwrap_or_default();
                let given = text.split(',').map(str::trim).filter(|n| !n.is_empty());
                let all: &mut Vec<String> = names.get_or_insert_default();
                all.extend(given.map(str::to_string));
            }
        }
        names
    }

    fn namespace_mode(&mut self, key: &str) -> NamespaceMode {
        let text = self.text(key).unwrap_or_default();
        match NamespaceMode::parse(&text) {
            Some(mode) => mode,
            None => {
                if !text.is_empty() {
                    self.reject_value(key, "private or host");
                }
                NamespaceMode::Private
            }
        }
    }

    fn ids(&mut self, key: &str) -> IdRanges {
        let text = self.text(key).unwrap_or_default();
        IdRanges::parse(&text).unwrap_or_else(|| {
            self.reject_value(key, "a list of ids and ranges, such as `0,10-15`");
            IdRanges::default()
        })
    }
}
