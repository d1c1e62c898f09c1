//! The server's identity: its own id and its cluster's, in a file of the Raft directory. Nothing
//! else stores them, so a server whose directory was wiped is a new server.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use uuid::Uuid;

use super::{
    types::ServerId,
    wire::{self, WireError},
};
use tumen_env::Env;
use tumen_env::files::disk::{read_all, replace};
use tumen_model::level::{DecodeError, UnknownLevel};

const FILE: &str = "identity";

/// A CRC of the content follows, then the content with its level.
const MAGIC: [u8; 8] = *b"TUMNSRV\x01";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) server: ServerId,
    /// Nil until the server has joined a cluster.
    pub(super) cluster: Uuid,
    /// Whether this server coordinated the bootstrap of its cluster.
    pub(super) bootstrapped: bool,
    /// How many times an operator has recovered the cluster after it had lost its quorum.
    pub(super) generation: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireIdentity {
    server: [u8; 16],
    cluster: [u8; 16],
    bootstrapped: bool,
    generation: u64,
}

/// Why the identity could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("could not {what} the server's identity")]
    Io {
        what: &'static str,
        #[source]
        source: io::Error,
    },
    #[error("the server's identity file is damaged: {0}")]
    Damaged(&'static str),
    #[error("cannot read the server's identity file")]
    Newer(#[from] UnknownLevel),
    #[error("the server's identity file is missing, but the Raft directory has a log")]
    Missing,
}

impl Identity {
    /// Reads the identity; `None` if there is no file.
    pub(super) async fn load(env: &Env, dir: &Path) -> Result<Option<Self>, IdentityError> {
        match read_all(&*env.disk, &dir.join(FILE)).await {
            Ok(bytes) => Self::decode(&bytes).map(Some),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(IdentityError::Io {
                what: "read",
                source,
            }),
        }
    }

    /// Reads the identity. In a directory without log and snapshots, creates a new one if it is
    /// missing.
    pub(super) async fn open(env: &Env, dir: &Path) -> Result<Self, IdentityError> {
        if let Some(identity) = Self::load(env, dir).await? {
            return Ok(identity);
        }
        let names = env.disk.list(dir).await;
        let names = names.map_err(|source| IdentityError::Io {
            what: "read",
            source,
        })?;
        let has_data = |name: &String| name.starts_with("log-") || name.starts_with("snap-");
        if names.iter().any(has_data) {
            return Err(IdentityError::Missing);
        }
        let identity = Self {
            server: ServerId(env.entropy.uuid()),
            cluster: Uuid::nil(),
            bootstrapped: false,
            generation: 0,
        };
        identity.save(env, dir).await?;
        Ok(identity)
    }

    pub(super) async fn save(&self, env: &Env, dir: &Path) -> Result<(), IdentityError> {
        let bytes = Bytes::from(self.encode());
        let saved = replace(&*env.disk, &dir.join(FILE), bytes).await;
        saved.map_err(|source| IdentityError::Io {
            what: "write",
            source,
        })
    }

    fn encode(&self) -> Vec<u8> {
        let wire = WireIdentity {
            server: self.server.0.into_bytes(),
            cluster: self.cluster.into_bytes(),
            bootstrapped: self.bootstrapped,
            generation: self.generation,
        };
        let content = wire::encode(&wire).expect("plain fields always encode");
        let mut out = MAGIC.to_vec();
        out.extend(crc32c::crc32c(&content).to_le_bytes());
        out.extend(content);
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, IdentityError> {
        let damaged = IdentityError::Damaged;
        let rest = bytes.strip_prefix(&MAGIC);
        let rest = rest.ok_or(damaged("it does not start with the magic number"))?;
        let content = rest.split_at_checked(4);
        let (crc, content) = content.ok_or(damaged("it is too short"))?;
        if crc != crc32c::crc32c(content).to_le_bytes() {
            return Err(damaged("its checksum does not match"));
        }
        let wire: WireIdentity = wire::decode(content).map_err(|error| match error {
            WireError::Decode(DecodeError::Level(newer)) => newer.into(),
            _ => damaged("its content is malformed"),
        })?;
        Ok(Self {
            server: ServerId(Uuid::from_bytes(wire.server)),
            cluster: Uuid::from_bytes(wire.cluster),
            bootstrapped: wire.bootstrapped,
            generation: wire.generation,
        })
    }
}

/// The identity, which changes once: when a new server joins a cluster.
#[derive(Clone)]
pub(super) struct SharedIdentity {
    current: Arc<watch::Sender<Identity>>,
    env: Env,
    dir: PathBuf,
}

impl SharedIdentity {
    pub(super) fn new(identity: Identity, env: Env, dir: PathBuf) -> Self {
        Self {
            current: Arc::new(watch::Sender::new(identity)),
            env,
            dir,
        }
    }

    pub(super) fn get(&self) -> Identity {
        *self.current.borrow()
    }

    pub(super) fn changes(&self) -> watch::Receiver<Identity> {
        self.current.subscribe()
    }

    /// Records on disk that this server has joined `cluster`.
    pub(super) async fn join(&self, cluster: Uuid, generation: u64) -> Result<(), IdentityError> {
        self.replace_with(Identity {
            cluster,
            generation,
            ..self.get()
        })
        .await
    }

    /// Records on disk that this server has committed the bootstrap of `cluster`.
    pub(super) async fn bootstrap(&self, cluster: Uuid) -> Result<(), IdentityError> {
        self.replace_with(Identity {
            cluster,
            bootstrapped: true,
            ..self.get()
        })
        .await
    }

    async fn replace_with(&self, next: Identity) -> Result<(), IdentityError> {
        next.save(&self.env, &self.dir).await?;
        self.current.send_replace(next);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_identity_is_kept_and_damage_is_detected() {
        let env = Env::sim(5);
        let dir = Path::new("/raft");
        env.disk.create_dir_all(dir).await.unwrap();
        let first = Identity::open(&env, dir).await.unwrap();
        assert_eq!(Identity::open(&env, dir).await.unwrap(), first);

        let mut bytes = first.encode();
        for at in 0..bytes.len() {
            bytes[at] ^= 1;
            Identity::decode(&bytes).unwrap_err();
            bytes[at] ^= 1;
        }
        env.disk.remove(&dir.join(FILE)).await.unwrap();
        replace(&*env.disk, &dir.join("log-0000000000000001"), Bytes::new())
            .await
            .unwrap();
        let missing = Identity::open(&env, dir).await.unwrap_err();
        assert!(matches!(missing, IdentityError::Missing));
    }
}
