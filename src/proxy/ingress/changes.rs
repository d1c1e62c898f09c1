//! Reads something from the servers again whenever it has changed.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use tumen_env::Env;
use tumen_env::task::backoff::Backoff;
use tumen_model::Index;
use tumen_rpc::api::{Api, Query, TypedRead};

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
        let never = CancellationToken::new();
        loop {
            let min_index = self.index;
            let query = |read| Query {
                min_index,
                wait: READ_WAIT,
                ..Query::stale(read)
            };
            match self.read.clone().send(&*self.api, query).await {
                Ok(response) => {
                    self.backoff.reset();
                    self.index = response.index;
                    if response.index > min_index {
                        return response.value;
                    }
                }
                Err(error) => {
                    tracing::debug!(target: "ingress", %error, "could not read from the servers");
                    self.backoff.wait(&never).await;
                }
            }
        }
    }
}
