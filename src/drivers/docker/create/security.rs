//! The security part of a create request: privileges, capabilities, runtime.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Read;
use std::path::Path;
use std::str::FromStr;

use bollard::models::{HostConfig, HostConfigCgroupnsModeEnum};
use serde::de::IgnoredAny;

use super::{CreateRequest, list, some};
use crate::TaskDirs;
use tumen_env::real::host_files;
use tumen_model::glob;

/// The capabilities that the engine gives to a container.
const DEFAULT_CAPS: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// The maximum size of a seccomp profile, in bytes. The engine's own has 12 KiB.
const PROFILE_MAX: u64 = 1 << 20;

impl CreateRequest<'_> {
    pub(super) fn security(&self, host: &mut HostConfig) -> Result<(), String> {
        let (config, options) = (self.config, self.options);
        if config.privileged && !options.allow_privileged {
            return Err("Docker privileged mode is disabled on this agent".to_string());
        }
        if !config.runtime.is_empty() && !options.allow_runtimes.contains(&config.runtime) {
            return Err(format!(
                "requested runtime {:?} is not allowed on this agent",
                config.runtime
            ));
        }
        self.namespaces(host)?;
        self.capabilities(host)?;
        host.privileged = Some(config.privileged);
        host.runtime = some(&config.runtime);
        host.security_opt = list(&self.security_opt()?);
        if !config.cgroupns.is_empty() {
            let mode = HostConfigCgroupnsModeEnum::from_str(&config.cgroupns);
            host.cgroupns_mode = Some(mode.map_err(|_| {
                format!(
                    "cgroupns must be host or private, not {:?}",
                    config.cgroupns
                )
            })?);
        }
        Ok(())
    }

    /// The namespaces that a container shares with the host or with other containers need
    /// permission.
    fn namespaces(&self, host: &mut HostConfig) -> Result<(), String> {
        let (config, options) = (self.config, self.options);
        for (namespace, mode) in [
            ("pid", &config.pid_mode),
            ("ipc", &config.ipc_mode),
            ("userns", &config.userns_mode),
            ("uts", &config.uts_mode),
        ] {
            let own = ["", "private", "shareable", "none"].contains(&mode.as_str());
            // `container` allows `container:NAME`.
            let kind = mode.split(':').next().unwrap_or_default();
            let allowed = options.allowed_modes.get(namespace);
            let mut allowed = allowed.into_iter().flatten();
            if !own
                && !options.allow_privileged
                && !allowed.any(|pattern| glob(pattern, mode) || glob(pattern, kind))
            {
                return Err(format!(
                    "{namespace}_mode {mode:?} is not allowed on this agent (set \
                     allowed_modes.{namespace} in plugin \"docker\" to allow it)"
                ));
            }
        }
        host.pid_mode = some(&config.pid_mode);
        host.ipc_mode = some(&config.ipc_mode);
        host.userns_mode = some(&config.userns_mode);
        host.uts_mode = some(&config.uts_mode);
        Ok(())
    }

    /// The changes to the engine's default capabilities: what the task adds and drops, and what
    /// this node does not allow.
    fn capabilities(&self, host: &mut HostConfig) -> Result<(), String> {
        let names = |list: &[String]| list.iter().map(|c| capability(c)).collect::<Vec<_>>();
        let (add, mut drop) = (names(&self.config.cap_add), names(&self.config.cap_drop));
        let allowed = names(&self.options.allow_caps);
        let is_allowed = |name: &str| allowed.iter().any(|a| a == name || a == "ALL");
        let refused = add.iter().filter(|c| !is_allowed(c));
        let refused: Vec<String> = refused.map(|c| c.to_lowercase()).collect();
        if !refused.is_empty() {
            return Err(format!(
                "driver does not allow the following capabilities: {}",
                refused.join(", ")
            ));
        }
        if !self.config.privileged && !drop.iter().any(|c| c == "ALL") {
            let denied = DEFAULT_CAPS.into_iter().filter(|c| !is_allowed(c));
            let denied: Vec<&str> = denied.filter(|c| !drop.iter().any(|d| d == c)).collect();
            drop.extend(denied.into_iter().map(str::to_string));
        }
        host.cap_add = list(&add);
        host.cap_drop = list(&drop);
        Ok(())
    }

    /// The security options. The engine may not see our files, so the path of a seccomp profile is
    /// replaced by the content of the file.
    fn security_opt(&self) -> Result<Vec<String>, String> {
        let inline = |option: &String| {
            let path = option
                .strip_prefix("seccomp=")
                .or_else(|| option.strip_prefix("seccomp:"));
            match path {
                Some(path) if path != "unconfined" && !path.starts_with('{') => {
                    let file = self.spec.dirs.task.join(path);
                    seccomp_profile(&self.spec.dirs, &file)
                        .map(|profile| format!("seccomp={profile}"))
                        .map_err(|e| {
                            format!("could not read seccomp profile {}: {e}", file.display())
                        })
                }
                Some(_) | None => Ok(option.clone()),
            }
        };
        self.config.security_opt.iter().map(inline).collect()
    }
}

/// Reads a seccomp profile. The job names the file and the agent may read all of them, so nothing but
/// a profile is passed on or shown.
fn seccomp_profile(dirs: &TaskDirs, path: &Path) -> Result<String, Box<dyn Error>> {
    let file = match dirs.locate(path) {
        Some(inside) => dirs.open(&inside)?.read()?,
        None => host_files::open(path)?,
    };
    let about = file.metadata()?;
    if !about.is_file() || about.len() > PROFILE_MAX {
        return Err("it is not a file of at most 1 MiB".into());
    }
    let mut profile = String::new();
    file.take(PROFILE_MAX).read_to_string(&mut profile)?;
    match serde_json::from_str::<BTreeMap<String, IgnoredAny>>(&profile) {
        Ok(keys) if keys.contains_key("defaultAction") => Ok(profile),
        Ok(_) | Err(_) => Err("it is not JSON with a defaultAction".into()),
    }
}

/// The engine's name of a capability: upper case, without `CAP_`.
fn capability(name: &str) -> String {
    let upper = name.to_ascii_uppercase();
    upper.strip_prefix("CAP_").unwrap_or(&upper).to_string()
}
