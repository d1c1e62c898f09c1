//! Reads something from the servers again whenever it has changed.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use tumen_env::Env;
use tumen_env::task::backoff::Backoff;
use tumen_rpc::api::{Api, Body, Query, Read};

/// How long one read waits for a change.
const READ_WAIT: Duration = Duration::from_secs(300);

/// The results of a read, from the first one on.
pub(super) struct Changes {
    api: Arc<dyn Api>,
    query: Query,
    backoff: Backoff,
}

impl Changes {
    pub(super) fn new(env: &Env, api: Arc<dyn Api>, read: Read) -> Self {
        let query = Query {
            wait: READ_WAIT,
            ..Query::stale(read)
        };
        let backoff = Backoff::for_reads(env.clone());
        Self {
            api,
            query,
            backoff,
        }
    }

    /// Waits for the next result.
    pub(super) async fn next(&mut self) -> Body {
        let never = CancellationToken::new();
        loop {
            match self.api.read(self.query.clone()).await {
                Ok(response) => {
                    self.backoff.reset();
                    let is_new = response.index > self.query.min_index;
                    self.query.min_index = response.index;
                    if is_new {
                        return response.body;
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
