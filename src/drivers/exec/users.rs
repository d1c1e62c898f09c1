//! The users that tasks run as.

use std::io;
use std::path::PathBuf;

use rustix::process::{Gid, Uid, geteuid};
use rustix::thread;
use serde::{Deserialize, Serialize};

use super::options::ExecOptions;
use crate::StartError;
use tumen_env::real::host_files;

/// The ids that a process runs with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct User {
    pub(crate) id: u32,
    pub(crate) group: u32,
    /// The supplementary ones.
    pub(crate) groups: Vec<u32>,
}

impl User {
    /// Switches this process, which must have only one thread. Without root it can only stay as it is.
    pub(super) fn assume(&self) -> io::Result<()> {
        if geteuid().is_root() {
            let groups: Vec<Gid> = self.groups.iter().copied().map(Gid::from_raw).collect();
            thread::set_thread_groups(&groups)?;
        }
        thread::set_thread_gid(Gid::from_raw(self.group))?;
        Ok(thread::set_thread_uid(Uid::from_raw(self.id))?)
    }
}

/// A user of `/etc/passwd`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) user: User,
    pub(super) login: String,
    pub(super) home: String,
}

/// Finds a user by name or number in `/etc/passwd`, if tasks may run as that user.
pub(super) fn find(name: &str, options: &ExecOptions) -> Result<Account, StartError> {
    let read = |file: &str| match host_files::read(file) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(e) => Err(StartError::fatal(format!("could not read {file}: {e}"))),
    };
    let groups = read("/etc/group").unwrap_or_default();
    let account = among(&read("/etc/passwd")?, &groups, name)
        .ok_or_else(|| StartError::fatal(format!("user {name:?} does not exist on this node")))?;
    let User { id, groups, .. } = &account.user;
    if options.denied_host_uids.contains(*id) {
        return Err(StartError::fatal(format!(
            "running as user {name:?} is not allowed on this node: denied_host_uids contains {id}"
        )));
    }
    if let Some(group) = groups
        .iter()
        .find(|g| options.denied_host_gids.contains(**g))
    {
        return Err(StartError::fatal(format!(
            "running as user {name:?} is not allowed on this node: denied_host_gids contains \
             {group}"
        )));
    }
    Ok(account)
}

/// The user and group ids for a name or number; `None` for the agent's own user.
pub fn user_ids(name: &str) -> Result<Option<(u32, u32)>, StartError> {
    if name.is_empty() {
        return Ok(None);
    }
    let user = find(name, &ExecOptions::default())?.user;
    Ok(Some((user.id, user.group)))
}

/// The home directory of the agent. systemd sets no `HOME` for a service of root.
pub fn agent_home() -> Option<PathBuf> {
    let named = std::env::var_os("HOME").filter(|home| !home.is_empty());
    let own = || find(&geteuid().as_raw().to_string(), &ExecOptions::default()).ok();
    named
        .or_else(|| Some(own()?.home.into()))
        .map(PathBuf::from)
}

/// The variables of the agent that are text, with [`agent_home`] as `HOME`.
pub(super) fn agent_variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter(|(name, _)| name != "HOME")
        .chain(agent_home().map(|home| ("HOME".into(), home.into())))
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

/// A user in the lines of `/etc/passwd`, with the groups that initgroups(3) finds in `/etc/group`.
fn among(users: &str, groups: &str, name: &str) -> Option<Account> {
    users.lines().find_map(|line| {
        let fields: Vec<&str> = line.split(':').collect();
        let (login, uid, gid) = (*fields.first()?, *fields.get(2)?, fields.get(3)?);
        if login != name && uid != name {
            return None;
        }
        let (id, group) = (uid.parse().ok()?, gid.parse().ok()?);
        let others = groups_of(login, groups).filter(|other| *other != group);
        let groups = [group].into_iter().chain(others).collect();
        Some(Account {
            user: User { id, group, groups },
            login: login.to_string(),
            home: fields.get(5).unwrap_or(&"/").to_string(),
        })
    })
}

/// The groups in the lines of `/etc/group` that list a user as a member.
fn groups_of(login: &str, groups: &str) -> impl Iterator<Item = u32> {
    groups.lines().filter_map(move |line| {
        let fields: Vec<&str> = line.split(':').collect();
        let is_member = fields.get(3)?.split(',').any(|member| member == login);
        is_member.then(|| fields.get(2)?.parse().ok()).flatten()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_found_by_name_or_number() {
        let users = "root:x:0:0:root:/root:/bin/sh\napp:x:1000:100::/home/app:/bin/sh\n";
        let groups = "docker:x:999:app,other\nwheel:x:10:other\nempty:x:5:\nusers:x:100:app\n";
        let app = Account {
            user: User {
                id: 1000,
                group: 100,
                groups: vec![100, 999],
            },
            login: "app".to_string(),
            home: "/home/app".to_string(),
        };
        assert_eq!(among(users, groups, "app"), Some(app.clone()));
        assert_eq!(among(users, groups, "1000"), Some(app));
        assert_eq!(among(users, groups, "nobody"), None);
    }

    #[test]
    fn denied_ids_are_refused() {
        let mut options = ExecOptions::default();
        assert_eq!(find("root", &options).unwrap().user.id, 0);
        options.denied_host_uids = super::super::options::IdRanges::parse("0-99").unwrap();
        let error = find("root", &options).unwrap_err();
        assert!(
            error.message.contains("denied_host_uids contains 0"),
            "{error}"
        );
    }
}
