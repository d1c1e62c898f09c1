//! The users that tasks must not run as: the client's options `user.denylist` and
//! `user.checked_drivers`.

use tumen_drivers::user_ids;

/// Which users are forbidden, and with which drivers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRules {
    pub denied: Vec<String>,
    pub drivers: Vec<String>,
}

impl Default for UserRules {
    fn default() -> Self {
        Self {
            denied: ["root", "Administrator"].map(str::to_string).to_vec(),
            drivers: ["exec", "java", "qemu"].map(str::to_string).to_vec(),
        }
    }
}

/// A task names a user that this node forbids.
#[derive(Debug, thiserror::Error)]
#[error(
    "running as user {user:?} is not allowed on this node: the client's option user.denylist has \
     {denied:?}"
)]
pub(crate) struct DeniedUser {
    user: String,
    denied: String,
}

impl UserRules {
    /// Refuses a forbidden user, also by number or by another name. `user` may end with `:group`.
    pub(crate) fn check(&self, driver: &str, user: &str) -> Result<(), DeniedUser> {
        if user.is_empty() || !self.drivers.iter().any(|checked| checked == driver) {
            return Ok(());
        }
        let name = user.split(':').next().unwrap_or(user);
        let own = id_of(name);
        let is_same = |denied: &&String| *denied == name || own.is_some() && id_of(denied) == own;
        self.denied.iter().find(is_same).map_or(Ok(()), |denied| {
            Err(DeniedUser {
                user: user.to_string(),
                denied: denied.clone(),
            })
        })
    }
}

fn id_of(name: &str) -> Option<u32> {
    name.parse().ok().or_else(|| Some(user_ids(name).ok()??.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Threat: root-task
    #[test]
    fn isolated_tasks_are_not_root_by_any_name() {
        let rules = UserRules::default();
        for user in ["root", "0", "00", "0:0", "root:users"] {
            for driver in ["exec", "java"] {
                rules.check(driver, user).unwrap_err();
            }
            rules.check("docker", user).unwrap();
        }
        for user in ["", "nobody", "1000:0", "unknown"] {
            rules.check("exec", user).unwrap();
        }
    }
}
