//! What the agent and the process that downloads an artifact tell each other: one JSON value a line.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use tumen_model::job::artifact::{Mode, Source};

/// The directory with the result, below the one in which the process is started.
pub(super) const OUT: &str = "out";

/// What to download.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) source: Source,
    pub(super) mode: Mode,
    pub(super) headers: BTreeMap<String, String>,
    /// Whether any TLS certificate is accepted.
    pub(super) insecure: bool,
    /// Whether the configuration names a proxy's variable: then it is for private addresses, too.
    pub(super) insists_on_proxy: bool,
    pub(super) limits: Limits,
    pub(super) isolation: Isolation,
    /// The host keys that the agent's user trusts, for Git over SSH.
    pub(super) known_hosts: String,
    /// Those of the node's `.netrc`, by host.
    pub(super) logins: BTreeMap<String, Login>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Login {
    pub(super) user: String,
    pub(super) password: String,
}

/// How much an artifact may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub http_time: Duration,
    pub http_bytes: u64,
    pub git_time: Duration,
    pub s3_time: Duration,
    /// The size of all files of an archive or a repository.
    pub unpacked_bytes: u64,
    pub unpacked_files: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            http_time: Duration::from_secs(30 * 60),
            http_bytes: 100 << 30,
            git_time: Duration::from_secs(30 * 60),
            s3_time: Duration::from_secs(30 * 60),
            unpacked_bytes: 100 << 30,
            unpacked_files: 4096,
        }
    }
}

/// How the process restricts itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Isolation {
    /// The user and group to become; `None`: the agent's.
    pub(super) user: Option<(u32, u32)>,
    /// Whether most of the file system is closed.
    pub(super) files: bool,
    /// What stays open in addition.
    pub(super) paths: Vec<ExtraPath>,
}

/// A path of the node that artifacts may read or write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtraPath {
    pub path: PathBuf,
    pub writable: bool,
}

/// What the process reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Message {
    Progress {
        bytes: u64,
        total: Option<u64>,
    },
    /// What the job's author should know about the result.
    Warning(String),
    Done,
    Failed(Failure),
}

/// Why a download failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) message: String,
    /// Whether another attempt may succeed soon.
    pub(super) transient: bool,
}

impl Failure {
    pub(super) fn transient(message: String) -> Self {
        let transient = true;
        Self { message, transient }
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        let transient = false;
        Self { message, transient }
    }
}
