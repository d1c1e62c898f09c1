//! The sockets through which tasks use the API: the client opens them, and `http` serves them.

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use tumen_env::Listener;

/// How many new sockets wait for the HTTP server. A starting task waits while there is no room.
const WAITING_MAX: usize = 64;

/// A Unix socket in a directory of a task.
pub struct TaskSocket {
    pub listener: Box<dyn Listener>,
    /// Cancelled when the task does not need the socket any more.
    pub token: CancellationToken,
}

/// The way of new sockets from the client to the HTTP server.
pub fn task_sockets() -> (mpsc::Sender<TaskSocket>, mpsc::Receiver<TaskSocket>) {
    mpsc::channel(WAITING_MAX)
}
