//! The socket through which a task uses the API: `secrets/api.sock`.

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

use tumen_drivers::TaskDirs;
use tumen_drivers::task_env::API_SOCKET;
use tumen_env::files::alloc_fs::{AllocFs, FsError};
use tumen_rpc::TaskSocket;

/// The socket of one task. It is closed when this is dropped.
pub struct ApiSocket {
    /// To the HTTP server, which serves it.
    sockets: mpsc::Sender<TaskSocket>,
    open: Mutex<Option<DropGuard>>,
}

impl ApiSocket {
    pub fn new(sockets: mpsc::Sender<TaskSocket>) -> Self {
        Self {
            sockets,
            open: Mutex::default(),
        }
    }

    /// Opens the socket, or a new one: before a restart, the task may have deleted the old one.
    pub(super) async fn open(&self, fs: &dyn AllocFs, dirs: &TaskDirs) {
        if let Err(error) = self.try_open(fs, dirs).await {
            // Most tasks do not use it.
            tracing::warn!(
                target: "client.task_runner", error = &error as &dyn std::error::Error,
                dir = %dirs.secrets.display(), "a task has no socket for the API"
            );
        }
    }

    async fn try_open(&self, fs: &dyn AllocFs, dirs: &TaskDirs) -> Result<(), FsError> {
        let path = dirs.own("secrets")?.join(API_SOCKET);
        let listener = fs.listen(&path).await?;
        let token = CancellationToken::new();
        *self.open.lock() = Some(token.clone().drop_guard());
        // Without an HTTP server, the agent is shutting down.
        drop(self.sockets.send(TaskSocket { listener, token }).await);
        Ok(())
    }
}
