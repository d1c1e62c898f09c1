//! The long-running tasks of an agent.

use tokio_util::sync::CancellationToken;

use tumen_env::{Task, spawn_essential};

/// A part of the agent that runs in its own task.
pub(super) struct Subsystem {
    name: &'static str,
    token: CancellationToken,
    task: Task<()>,
}

impl Subsystem {
    /// Starts an essential subsystem: its panic cancels `process`. `run` must end when `token` is
    /// cancelled.
    pub(super) fn start(
        name: &'static str,
        token: CancellationToken,
        process: &CancellationToken,
        run: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let task = spawn_essential(name, token.clone(), process.clone(), run);
        Self::new(name, token, task)
    }

    /// A subsystem that was started elsewhere, and ends when `token` is cancelled.
    pub(super) fn new(name: &'static str, token: CancellationToken, task: Task<()>) -> Self {
        Self { name, token, task }
    }

    /// Cancels the subsystem without waiting for it.
    pub(super) fn cancel(&self) {
        self.token.cancel();
    }

    /// Cancels the subsystem and waits until it has ended.
    pub(super) async fn stop(self) {
        self.token.cancel();
        if let Err(error) = self.task.join().await {
            tracing::error!(target: "agent", subsystem = self.name, %error, "subsystem failed");
        }
    }
}
