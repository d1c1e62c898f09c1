//! Secrets of tasks: variables that are read before a task starts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A `secret` block. `${secret.NAME.ITEM}` in the task stands for an item of the variable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Secret {
    pub name: String,
    pub provider: Provider,
    pub path: String,
    /// The options of the provider.
    pub config: BTreeMap<String, String>,
}

/// Where a job expects a secret to be. Variables hold all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Provider {
    #[default]
    Nomad,
    Vault,
}

impl Provider {
    /// The name in job files and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Nomad => "nomad",
            Self::Vault => "vault",
        }
    }

    /// The options that it has.
    pub fn options(self) -> &'static [&'static str] {
        match self {
            Self::Nomad => &["namespace"],
            Self::Vault => &["engine"],
        }
    }
}

impl Secret {
    /// The namespace of the variable, if it is not the job's.
    pub fn namespace(&self) -> Option<&str> {
        let own = self.config.get("namespace").map(String::as_str);
        own.filter(|namespace| !namespace.is_empty())
    }
}

/// The path that a secret of the second version of Vault's store has in the first: `kv/app` for
/// `kv/data/app`. `folder` is `data`, or `metadata` for lists.
pub fn without_folder(path: &str, folder: &str) -> Option<String> {
    let (mount, rest) = path.split_once('/')?;
    let rest = rest.strip_prefix(folder)?.strip_prefix('/')?;
    Some(format!("{mount}/{rest}"))
}
