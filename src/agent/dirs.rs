//! Creates and locks the directories of an agent.

use std::io;
use std::path::{Path, PathBuf};

use tumen_env::Env;
use tumen_env::files::alloc_fs::RootedPath;
use tumen_env::files::disk::DiskLock;

use super::config::Config;
use super::error::BuildError;
use super::offline::raft_dir;

/// The directories of an agent. They are locked until this is dropped.
pub(super) struct Dirs {
    pub(super) root: PathBuf,
    pub(super) raft: PathBuf,
    /// The root keys of a server.
    pub(super) keystore: PathBuf,
    /// The state of the client, or of the server if there is no client.
    pub(super) state: PathBuf,
    pub(super) allocs: PathBuf,
    /// Whether they are deleted when the agent stops.
    pub(super) temporary: bool,
    pub(super) lock: DiskLock,
}

/// Creates missing directories and locks the data directory.
pub(super) async fn create(env: &Env, config: &Config) -> Result<Dirs, BuildError> {
    let temporary = config.data_dir.is_none();
    let root = config.data_dir.clone().unwrap_or_else(|| {
        let id = env.entropy.uuid().simple().to_string();
        std::env::temp_dir().join(format!("tumen-dev-{}", &id[..12]))
    });
    let failed = |dir: &PathBuf| {
        let dir = dir.clone();
        move |source| BuildError::DataDir { dir, source }
    };
    let client = config.client.as_ref();
    let state = client
        .and_then(|c| c.state_dir.clone())
        .unwrap_or_else(|| root.join(if client.is_some() { "client" } else { "server" }));
    let allocs = client
        .and_then(|c| c.alloc_dir.clone())
        .unwrap_or_else(|| root.join("alloc"));
    let mut wanted = vec![&root, &state];
    wanted.extend(client.map(|_| &allocs));
    for dir in wanted {
        let created = env.disk.create_dir_all(dir).await;
        created.map_err(failed(dir))?;
    }
    restrict(env, &state, 0o700).await;
    let keystore = root.join("server").join("keystore");
    if config.server.is_some() {
        restrict(env, &keystore, 0o700).await;
    }
    if client.is_some() {
        // Tasks of other users need access to their own directories below.
        restrict(env, &allocs, 0o711).await;
    }
    let lock = env.disk.lock(&root.join("lock")).await;
    let lock = lock.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => BuildError::InUse { dir: root.clone() },
        _ => failed(&root)(error),
    })?;
    Ok(Dirs {
        raft: raft_dir(&root),
        keystore,
        root,
        state,
        allocs,
        temporary,
        lock,
    })
}

/// Restricts access for other users of the machine, since jobs may contain secrets.
async fn restrict(env: &Env, dir: &Path, mode: u32) {
    let inside = RootedPath::whole(dir);
    if let Err(error) = env.files.create_dir_all(&inside, mode).await {
        tracing::warn!(
            target: "agent", dir = %dir.display(), error = &error as &dyn std::error::Error,
            "could not restrict access: other users of this machine may read this directory"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{HostInfo, flags};

    #[tokio::test(start_paused = true)]
    async fn a_data_directory_in_use_is_refused() {
        let env = Env::sim(1);
        let args = ["-client", "-bind=127.0.0.1", "-data-dir=/data"].map(str::to_string);
        let settings = flags::parse(&args).unwrap().settings();
        let config = Config::new(&settings, &HostInfo::default()).unwrap();
        let dirs = create(&env, &config).await.unwrap();
        let second = create(&env, &config).await.err().unwrap();
        assert_eq!(
            second.to_string(),
            "the data directory `/data` is in use by another agent"
        );
        drop(dirs);
        create(&env, &config).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn other_users_have_no_read_access() {
        let env = Env::sim(1);
        let args = ["-client", "-bind=127.0.0.1", "-data-dir=/data"].map(str::to_string);
        let settings = flags::parse(&args).unwrap().settings();
        let config = Config::new(&settings, &HostInfo::default()).unwrap();
        let dirs = create(&env, &config).await.unwrap();
        for (dir, mode) in [(dirs.state, 0o700), (dirs.allocs, 0o711)] {
            let info = env.files.stat(&RootedPath::new(dir, "").unwrap()).await;
            assert_eq!(info.unwrap().mode & 0o777, mode);
        }
    }
}
