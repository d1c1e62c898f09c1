//! The node's identity: an id that stays with the data directory, and a secret that proves it.

use std::path::Path;

use uuid::Uuid;

use tumen_env::Env;
use tumen_env::files::atomic_file::{self, AtomicFileError, Magic};
use tumen_model::NodeId;

const MAGIC: Magic = *b"TNod";

/// A node's id and secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub id: NodeId,
    pub secret: Uuid,
}

/// Reads the identity in `dir`; `None` if no client ever used that directory.
pub async fn load(env: &Env, dir: &Path) -> Result<Option<Identity>, AtomicFileError> {
    let path = dir.join("node");
    let Some(bytes) = atomic_file::load(&*env.disk, &path, MAGIC).await? else {
        return Ok(None);
    };
    let uuid = |range| bytes.get(range).and_then(|b| Uuid::from_slice(b).ok());
    match (uuid(0..16), uuid(16..32)) {
        (Some(id), Some(secret)) => Ok(Some(Identity {
            id: NodeId(id),
            secret,
        })),
        (None | Some(_), None | Some(_)) => Err(AtomicFileError::Damaged {
            path,
            why: "it is too short",
        }),
    }
}

/// Reads the identity in `dir`, or creates and saves one. A damaged file is an error: a new
/// identity would leave the old node's allocations running without an owner.
pub async fn load_or_create(env: &Env, dir: &Path) -> Result<Identity, AtomicFileError> {
    if let Some(identity) = load(env, dir).await? {
        return Ok(identity);
    }
    let identity = Identity {
        id: NodeId(env.entropy.uuid()),
        secret: env.entropy.uuid(),
    };
    let bytes = [
        identity.id.0.as_bytes().as_slice(),
        identity.secret.as_bytes(),
    ]
    .concat();
    atomic_file::save(&*env.disk, &dir.join("node"), MAGIC, &bytes).await?;
    Ok(identity)
}
