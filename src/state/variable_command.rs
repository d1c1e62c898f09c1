//! The parts of commands that change variables and root keys.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use tumen_model::cluster::root_key::RootKeyMeta;
use tumen_model::variable::{SealedItems, VariableLock};
use tumen_model::{Index, Namespace};

/// A change of one variable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VariableChange {
    pub namespace: Namespace,
    pub path: String,
    /// Only if the variable's modify index is this; 0: only if there is no such variable.
    pub cas: Option<Index>,
    pub action: VariableAction,
}

/// What happens to a variable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VariableAction {
    /// Replaces the items. `lock` is the lock that the writer holds.
    Put {
        items: SealedItems,
        lock: Option<Uuid>,
    },
    Delete,
    /// Locks the variable. `items` replace the old ones if `replace` is set or there are none.
    Lock {
        lock: VariableLock,
        items: SealedItems,
        replace: bool,
    },
    /// Removes a lock. If it has expired, it cannot be acquired again for its delay.
    Unlock {
        lock: Uuid,
        expired: bool,
    },
}

/// The same items of a variable, encrypted with another root key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReencryptedItems {
    pub namespace: Namespace,
    pub path: String,
    /// The modify index of the variable that was read. If it has changed since, it stays.
    pub modify_index: Index,
    pub items: SealedItems,
}

/// A change of the metadata of root keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RootKeyChange {
    /// Adds a key, which a quorum of the servers has. If it is active, it replaces the active key;
    /// with `reencrypt`, what that encrypted is to be encrypted again.
    Add {
        key: RootKeyMeta,
        reencrypt: bool,
        /// Only if there is no active key.
        only_first: bool,
    },
    /// Makes a prepublished key the active one.
    Activate(Uuid),
    /// Everything that the key encrypted is encrypted with another one now.
    Reencrypted(Uuid),
    /// Removes an inactive key. Without `force` nothing may be encrypted with it.
    Remove { id: Uuid, force: bool },
}
