//! The users that tasks run as.

use super::options::ExecOptions;
use crate::StartError;
use tumen_env::real::host_files;

/// The user and group id of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct User {
    pub(super) id: u32,
    pub(super) group: u32,
}

/// Finds a user by name or number in `/etc/passwd`, if tasks may run as that user.
pub(super) fn find(name: &str, options: &ExecOptions) -> Result<User, StartError> {
    let read = |file: &str| {
        host_files::read_to_string(file)
            .map_err(|e| StartError::fatal(format!("could not read {file}: {e}")))
    };
    let (user, login) = among(&read("/etc/passwd")?, name)
        .ok_or_else(|| StartError::fatal(format!("user {name:?} does not exist on this node")))?;
    if options.denied_host_uids.contains(user.id) {
        return Err(StartError::fatal(format!(
            "running as user {name:?} is not allowed on this node: denied_host_uids contains {}",
            user.id
        )));
    }
    let groups = groups_of(&login, &read("/etc/group").unwrap_or_default());
    let denied = [user.group].into_iter().chain(groups);
    if let Some(group) = denied
        .into_iter()
        .find(|g| options.denied_host_gids.contains(*g))
    {
        return Err(StartError::fatal(format!(
            "running as user {name:?} is not allowed on this node: denied_host_gids contains \
             {group}"
        )));
    }
    Ok(user)
}

/// The user and group ids for a name or number; `None` for the agent's own user.
pub fn user_ids(name: &str) -> Result<Option<(u32, u32)>, StartError> {
    if name.is_empty() {
        return Ok(None);
    }
    let user = find(name, &ExecOptions::default())?;
    Ok(Some((user.id, user.group)))
}

/// The user in the lines of `/etc/passwd`, and the login name.
fn among(users: &str, name: &str) -> Option<(User, String)> {
    users.lines().find_map(|line| {
        let fields: Vec<&str> = line.split(':').collect();
        let (login, uid, gid) = (fields.first()?, fields.get(2)?, fields.get(3)?);
        let user = || {
            Some(User {
                id: uid.parse().ok()?,
                group: gid.parse().ok()?,
            })
        };
        let found = *login == name || *uid == name;
        found
            .then(user)
            .flatten()
            .map(|user| (user, (*login).to_string()))
    })
}

/// The groups in the lines of `/etc/group` that list a user as a member.
fn groups_of(login: &str, groups: &str) -> Vec<u32> {
    let groups = groups.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split(':').collect();
        let is_member = fields.get(3)?.split(',').any(|member| member == login);
        is_member.then(|| fields.get(2)?.parse().ok()).flatten()
    });
    groups.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_found_by_name_or_number() {
        let users = "root:x:0:0:root:/root:/bin/sh\napp:x:1000:100::/home/app:/bin/sh\n";
        let app = (
            User {
                id: 1000,
                group: 100,
            },
            "app".to_string(),
        );
        assert_eq!(among(users, "app"), Some(app.clone()));
        assert_eq!(among(users, "1000"), Some(app));
        assert_eq!(among(users, "nobody"), None);
        let groups = "docker:x:999:app,other\nwheel:x:10:other\nempty:x:5:\n";
        assert_eq!(groups_of("app", groups), [999]);
    }

    #[test]
    fn denied_ids_are_refused() {
        let mut options = ExecOptions::default();
        assert_eq!(find("root", &options).unwrap().id, 0);
        options.denied_host_uids = super::super::options::IdRanges::parse("0-99").unwrap();
        let error = find("root", &options).unwrap_err();
        assert!(
            error.message.contains("denied_host_uids contains 0"),
            "{error}"
        );
    }
}
