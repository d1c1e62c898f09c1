//! Finds the socket of an engine that a user runs without root.

use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

use tumen_env::real::host_files;

/// The parent of the users' runtime directories under systemd.
pub(super) const RUNTIME_DIRS: &str = "/run/user";

/// The endpoint of `name` in the user's runtime directory, if that exists and the agent cannot use the
/// machine's socket.
pub(super) fn of_user(of_machine: &str, name: &str) -> Option<String> {
    let user = rustix::process::geteuid();
    if user.is_root() {
        return None;
    }
    let named = std::env::var_os("XDG_RUNTIME_DIR").filter(|dir| !dir.is_empty());
    let usual = || Path::new(RUNTIME_DIRS).join(user.as_raw().to_string());
    let own = named.map_or_else(usual, PathBuf::from).join(name);
    let is_preferred = access(of_machine, Access::WRITE_OK).is_err() && host_files::exists(&own);
    is_preferred.then(|| format!("unix://{}", own.display()))
}
