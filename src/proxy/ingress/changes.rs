//! Reads something from the servers again whenever it has changed.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use tumen_env::Env;
use tumen_env::task::backoff::Backoff;
use tumen_model::Index;
use tumen_rpc::api::{Api, ApiError, Query, TypedRead};

/// How long one read waits for a change.
const READ_WAIT: Duration = Duration::from_secs(300);

/// The results of a read, from the first one on.
pub(super) struct Changes<T> {
    api: Arc<dyn Api>,
    read: TypedRead<T>,
    /// The index of the last result.
    index: Index,
    backoff: Backoff,
}

impl<T: Clone> Changes<T> {
    pub(super) fn new(env: &Env, api: Arc<dyn Api>, read: TypedRead<T>) -> Self {
        let backoff = Backoff::for_reads(env.clone());
        Self {
            api,
            read,
            index: 0,
            backoff,
        }
    }

    /// Waits for the next result.
    pub(super) async fn next(&mut self) -> T {
        loop {
            match self.try_next().await {
                Ok(value) => return value,
                Err(error) => self.wait_after(&error).await,
            }
        }
    }

    /// Waits for the next result, or for an error.
    pub(super) async fn try_next(&mut self) -> Result<T, ApiError> {
        loop {
            let min_index = self.index;
            let query = |read| Query {
                min_index,
                wait: READ_WAIT,
                ..Query::stale(read)
            };
            let response = self.read.clone().send(&*self.api, query).await?;
            self.backoff.reset();
            self.index = response.index;
            if response.index > min_index {
                return Ok(response.value);
            }
        }
    }

    /// Waits until it is time for another attempt.
    pub(super) async fn wait_after(&mut self, error: &ApiError) {
        tracing::debug!(target: "ingress", %error, "could not read from the servers");
        self.backoff.wait(&CancellationToken::new()).await;
    }
}
