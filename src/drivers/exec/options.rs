//! How the drivers `exec`, `java` and `raw_exec` behave on this node: `plugin "exec" { config { … } }`
//! and the like in the agent's configuration, which validates it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::DEFAULT_CAPABILITIES;

/// The directories of the host that isolated tasks see, if they exist.
const CHROOT: [&str; 9] = [
    "/bin",
    "/etc",
    "/lib",
    "/lib32",
    "/lib64",
    "/run/resolvconf",
    "/run/systemd/resolve",
    "/sbin",
    "/usr",
];

/// The default of `env.denylist`: the credentials of other programs.
const ENV_DENYLIST: [&str; 8] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "CONSUL_HTTP_TOKEN",
    "CONSUL_TOKEN",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "NOMAD_LICENSE",
    "VAULT_TOKEN",
];

/// The settings of one driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecOptions {
    pub default_pid_mode: NamespaceMode,
    pub default_ipc_mode: NamespaceMode,
    pub allow_caps: Vec<String>,
    pub no_pivot_root: bool,
    pub denied_host_uids: IdRanges,
    pub denied_host_gids: IdRanges,
    /// Environment variables of the agent that tasks do not inherit.
    pub denied_envvars: Vec<String>,
    /// The same, for all drivers of the client.
    pub env_denylist: Vec<String>,
    /// The files and directories of the host that isolated tasks see, with their paths there.
    pub chroot_env: BTreeMap<PathBuf, PathBuf>,
    /// The parent of the tasks' cgroups.
    pub cgroup_parent: String,
}

impl Default for ExecOptions {
    fn default() -> Self {
        Self {
            default_pid_mode: NamespaceMode::Private,
            default_ipc_mode: NamespaceMode::Private,
            allow_caps: DEFAULT_CAPABILITIES.map(str::to_string).to_vec(),
            no_pivot_root: false,
            denied_host_uids: IdRanges::default(),
            denied_host_gids: IdRanges::default(),
            denied_envvars: Vec::new(),
            env_denylist: ENV_DENYLIST.map(str::to_string).to_vec(),
            chroot_env: CHROOT.map(|dir| (dir.into(), dir.into())).into(),
            cgroup_parent: super::super::CGROUP_PARENT.to_string(),
        }
    }
}

/// Whether a task has a namespace of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NamespaceMode {
    Private,
    Host,
}

impl NamespaceMode {
    /// `None` if it is neither `private` nor `host`.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "private" => Some(Self::Private),
            "host" => Some(Self::Host),
            _ => None,
        }
    }
}

/// User or group ids, such as `0,10-15`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdRanges(Vec<(u32, u32)>);

impl IdRanges {
    /// `None` if a part is neither a number nor a range that ascends.
    pub fn parse(text: &str) -> Option<Self> {
        let parts = text.split(',').map(str::trim).filter(|p| !p.is_empty());
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let range = (first.trim().parse().ok()?, last.trim().parse().ok()?);
            (range.0 <= range.1).then_some(range)
        };
        parts.map(range).collect::<Option<_>>().map(Self)
    }

    pub(super) fn contains(&self, id: u32) -> bool {
        self.0
            .iter()
            .any(|(first, last)| (*first..=*last).contains(&id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_ids_are_parsed() {
        let ranges = IdRanges::parse("0, 10-15,22").unwrap();
        let found: Vec<u32> = (0..30).filter(|id| ranges.contains(*id)).collect();
        assert_eq!(found, [0, 10, 11, 12, 13, 14, 15, 22]);
        assert_eq!(IdRanges::parse(""), Some(IdRanges::default()));
        for wrong in ["a", "5-1", "1-2-3", "-1"] {
            assert_eq!(IdRanges::parse(wrong), None, "{wrong}");
        }
    }
}
