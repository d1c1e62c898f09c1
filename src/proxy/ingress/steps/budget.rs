//! The memory for bodies that middlewares hold, for all requests together.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many bytes it is.
const BUDGET: usize = 256 << 20;

/// A part of the budget, until it is dropped.
pub(super) type Share = OwnedSemaphorePermit;

pub(super) struct Budget(Arc<Semaphore>);

impl Default for Budget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(BUDGET)))
    }
}

impl Budget {
    /// Room for up to `most` bytes of a body, which may have a known `size`. `None`: it is used up.
    pub(super) fn take(&self, size: Option<u64>, most: usize) -> Option<Share> {
        let bytes = size.unwrap_or(u64::MAX).min(most as u64);
        self.0
            .clone()
            .try_acquire_many_owned(bytes.try_into().ok()?)
            .ok()
    }
}
