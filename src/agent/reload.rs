//! Passes requests to reload the configuration from the API to the loop that also handles SIGHUP.

use std::sync::Arc;

use tokio::sync::{Mutex, mpsc, oneshot};

/// Receives the reason if the configuration was not reloaded.
type Reply = oneshot::Sender<Result<(), String>>;

/// Clones share the queue.
#[derive(Clone)]
pub(super) struct ReloadRequests {
    sender: mpsc::Sender<Reply>,
    receiver: Arc<Mutex<mpsc::Receiver<Reply>>>,
}

impl ReloadRequests {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(1);
        Self {
            sender,
            receiver: Arc::new(Mutex::new(receiver)),
        }
    }

    /// Waits until the configuration is reloaded.
    pub(super) async fn request(&self) -> Result<(), String> {
        const STOPPING: &str = "the agent is shutting down";
        let (reply, result) = oneshot::channel();
        self.sender.send(reply).await.map_err(|_| STOPPING)?;
        result.await.map_err(|_| STOPPING)?
    }

    /// Waits for a request. Cancel-safe.
    pub(super) async fn next(&self) -> Option<Reply> {
        self.receiver.lock().await.recv().await
    }
}
