//! Limits the memory of responses that have not been sent yet.
//!
//! A response is built completely and stays in memory until its client has read it. Handlers
//! therefore wait for free memory before they build one. Each thread may exceed the limit by one
//! response, because the size is known only afterwards.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use tokio::sync::{Semaphore, watch};

use super::error::HttpError;
use tumen_env::{Clock, timeout};

/// Counts the unsent bytes of all connections of a listener. Clones share the counter.
#[derive(Clone)]
pub(crate) struct ResponseBudget {
    unsent: Arc<watch::Sender<usize>>,
    /// Its permit is held by the one request that watches `unsent`, so that a response that
    /// has been sent does not wake all others.
    queue: Arc<Semaphore>,
    max: usize,
}

/// The bytes of one response; released when dropped.
pub(crate) struct UnsentResponse {
    budget: ResponseBudget,
    bytes: usize,
}

impl ResponseBudget {
    pub(crate) fn new(max: u32) -> Self {
        Self {
            unsent: Arc::new(watch::Sender::new(0)),
            queue: Arc::new(Semaphore::new(1)),
            max: max as usize,
        }
    }

    /// Waits until a response may be built; fails with 503 after `limit`.
    pub(crate) async fn wait_for_capacity(
        &self,
        clock: &dyn Clock,
        limit: Duration,
    ) -> Result<(), HttpError> {
        if self.queue.available_permits() > 0 && *self.unsent.borrow() < self.max {
            return Ok(());
        }
        let capacity = async {
            let _first = self.queue.acquire().await;
            let mut unsent = self.unsent.subscribe();
            // The sender lives as long as `self`, so this ends only when there is capacity.
            unsent.wait_for(|unsent| *unsent < self.max).await.is_ok()
        };
        match timeout(clock, limit, capacity).await {
            Ok(_) => Ok(()),
            Err(_) => {
                let text = "too many responses have not been read by their clients: try again \
                            (limits.http_max_bodies_mb)";
                Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text))
            }
        }
    }

    /// Counts a response that has been built.
    pub(crate) fn track(&self, bytes: usize) -> UnsentResponse {
        self.unsent.send_modify(|unsent| *unsent += bytes);
        UnsentResponse {
            budget: self.clone(),
            bytes,
        }
    }
}

impl Drop for UnsentResponse {
    fn drop(&mut self) {
        self.budget
            .unsent
            .send_modify(|unsent| *unsent -= self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;

    #[tokio::test(start_paused = true)]
    async fn a_response_waits_until_others_are_sent() {
        let clock = Env::sim(1).clock;
        let budget = ResponseBudget::new(100);
        let limit = Duration::from_secs(10);
        let first = budget.track(99);
        budget.wait_for_capacity(&*clock, limit).await.unwrap();
        let second = budget.track(5000);
        let refused = budget.wait_for_capacity(&*clock, limit).await.unwrap_err();
        assert_eq!(refused.status, StatusCode::SERVICE_UNAVAILABLE);
        let (one, other) = (
            budget.wait_for_capacity(&*clock, limit),
            budget.wait_for_capacity(&*clock, limit),
        );
        let (one, other, ()) = tokio::join!(one, other, async { drop(second) });
        assert!(one.is_ok() && other.is_ok());
        drop(first);
        assert_eq!(*budget.unsent.borrow(), 0);
    }
}
