//! Gives up the rights of the agent: the process that downloads and unpacks artifacts can write to
//! its own directory only, as an unprivileged user.

use std::path::Path;

use landlock::{
    ABI, Access, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError,
    path_beneath_rules,
};
use nix::sched::{CloneFlags, unshare};
use rustix::mount::{MountPropagationFlags, mount_bind, mount_change};
use rustix::process::chdir;

use crate::task::artifact::request::Isolation;
use tumen_env::real::become_user;

/// What programs need to run, to resolve names and to verify certificates.
const READABLE: [&str; 12] = [
    "/bin",
    "/etc",
    "/lib",
    "/lib32",
    "/lib64",
    "/nix/store",
    "/run/resolvconf",
    "/run/systemd/resolve",
    "/sbin",
    "/usr",
    "/var/lib/ca-certificates",
    "/dev/urandom",
];
const WRITABLE: [&str; 2] = [".", "/dev/null"];

/// Where the working directory can appear for this process alone.
const MOUNT_POINTS: [&str; 4] = ["/mnt", "/media", "/srv", "/tmp"];

/// Restricts this process, which must have one thread only, and all that it starts.
pub(super) fn enter(isolation: &Isolation) -> Result<(), String> {
    if isolation.user.is_some() {
        mount_working_dir(isolation);
    }
    if isolation.files {
        // An old kernel may know no such restrictions, or only some.
        let restricted = restrict_files(isolation);
        restricted.map_err(|error| format!("could not close the file system: {error}"))?;
    }
    if let Some((user, group)) = isolation.user {
        let dropped = become_user(user, group);
        dropped.map_err(|error| format!("could not give up the agent's rights: {error}"))?;
    }
    Ok(())
}

/// Makes the working directory reachable by its path. Its parents are closed to other users, and
/// Git uses absolute paths. Without the right to mount, everything else still works.
fn mount_working_dir(isolation: &Isolation) {
    let used = |point: &str| {
        isolation
            .paths
            .iter()
            .any(|extra| extra.path.starts_with(point))
    };
    let mut points = MOUNT_POINTS.into_iter();
    let Some(point) = points.find(|point| Path::new(point).is_dir() && !used(point)) else {
        return;
    };
    let flags = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    if unshare(CloneFlags::CLONE_NEWNS).is_ok()
        && mount_change("/", flags).is_ok()
        && mount_bind(".", point).is_ok()
    {
        chdir(point).unwrap_or_default();
    }
}

fn restrict_files(isolation: &Isolation) -> Result<(), RulesetError> {
    let abi = ABI::V3;
    let extra = |writable: bool| {
        let paths = isolation.paths.iter();
        paths
            .filter(move |extra| extra.writable == writable)
            .map(|extra| &extra.path)
    };
    let (read, all) = (AccessFs::from_read(abi), AccessFs::from_all(abi));
    Ruleset::default()
        .handle_access(all)?
        .create()?
        .add_rules(path_beneath_rules(READABLE, read))?
        .add_rules(path_beneath_rules(WRITABLE, all))?
        .add_rules(path_beneath_rules(extra(false), read))?
        .add_rules(path_beneath_rules(extra(true), all))?
        .restrict_self()?;
    Ok(())
}
