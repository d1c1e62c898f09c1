//! Node pools: named sets of nodes that jobs choose from.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Index;
use crate::level::Since;
use crate::text::duration;

/// The pool that every node is in.
pub const ALL: &str = "all";
/// The pool of nodes and jobs that do not set one.
pub const DEFAULT: &str = "default";
/// The longest description, in bytes.
const DESCRIPTION_MAX: usize = 256;

/// A named set of nodes. A node is in one pool, and in [`ALL`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePool {
    pub name: String,
    pub description: String,
    pub meta: BTreeMap<String, String>,
    pub create_index: Index,
    pub modify_index: Index,
    /// How long the identities of its nodes are valid; zero: [`IDENTITY_TTL`].
    #[serde(with = "Since::<3>")]
    pub identity_ttl: Duration,
}

/// How long the identity of a node is valid by default, and at least.
const IDENTITY_TTL: Duration = Duration::from_secs(24 * 3600);
const IDENTITY_TTL_MIN: Duration = Duration::from_secs(60);

impl NodePool {
    /// How long the identities of its nodes are valid.
    pub fn identity_ttl(&self) -> Duration {
        match self.identity_ttl {
            Duration::ZERO => IDENTITY_TTL,
            own => own,
        }
    }

    /// The pools that every cluster has from the start.
    pub fn built_in() -> [Self; 2] {
        let pool = |name: &str, description: &str| Self {
            name: name.to_string(),
            description: description.to_string(),
            meta: BTreeMap::new(),
            create_index: 1,
            modify_index: 1,
            identity_ttl: Duration::ZERO,
        };
        [
            pool(ALL, "Node pool with all nodes in the cluster."),
            pool(DEFAULT, "Default node pool."),
        ]
    }

    /// All errors in the pool's fields.
    pub fn validation_errors(&self) -> Vec<String> {
        let mut found = Vec::new();
        if !is_name(&self.name) {
            found.push(format!(
                "invalid name {:?}, must match regex {NAME_PATTERN}",
                self.name
            ));
        }
        if self.description.len() > DESCRIPTION_MAX {
            found.push(format!("description longer than {DESCRIPTION_MAX}"));
        }
        if self.identity_ttl() < IDENTITY_TTL_MIN {
            let min = duration::format(IDENTITY_TTL_MIN);
            found.push(format!("node_identity_ttl must be at least {min}"));
        }
        found
    }
}

/// Whether this is a built-in pool, which cannot be changed or deleted.
pub fn is_built_in(name: &str) -> bool {
    name == ALL || name == DEFAULT
}

/// The rule for names, as error messages show it.
pub const NAME_PATTERN: &str = "^[a-zA-Z0-9-_]{1,128}$";

/// Whether `name` is a valid pool name.
pub fn is_name(name: &str) -> bool {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    (1..=128).contains(&name.len()) && name.chars().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_contain_only_letters_digits_and_dashes() {
        for good in ["gpu", "a-b_C9", &"x".repeat(128)] {
            assert!(is_name(good), "{good}");
        }
        for bad in ["", "bad name", "ä", &"x".repeat(129)] {
            assert!(!is_name(bad), "{bad}");
        }
    }
}
