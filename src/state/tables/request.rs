//! The results of recent requests, so that a retried request gets the first result.

use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::command::ChangeResult;
use tumen_model::{Index, RequestId, Timestamp};

/// How long a result is kept, in command time.
pub const RETENTION: Duration = Duration::from_secs(600);
/// How many results are kept.
pub const RETAINED_MAX: usize = 65_536;

/// The result of one request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CompletedRequest {
    pub id: RequestId,
    pub index: Index,
    pub time: Timestamp,
    pub outcome: ChangeResult,
}

/// Recent requests.
#[derive(Clone, Default)]
pub(crate) struct Requests {
    by_id: OrdMap<RequestId, Index>,
    by_index: OrdMap<Index, Arc<CompletedRequest>>,
}

impl Requests {
    pub fn get(&self, id: RequestId) -> Option<&CompletedRequest> {
        self.by_index.get(self.by_id.get(&id)?).map(|row| &**row)
    }

    pub fn rows(&self) -> impl ExactSizeIterator<Item = &CompletedRequest> {
        self.by_index.values().map(|row| &**row)
    }

    /// The requests that were applied after `index`, oldest first.
    pub fn after(&self, index: Index) -> impl Iterator<Item = &CompletedRequest> {
        let range = self.by_index.range(index.saturating_add(1)..);
        range.map(|(_, completed)| &**completed)
    }

    /// Adds a result and removes none: a restored state keeps all that the other servers still have.
    pub fn restore(&mut self, completed: CompletedRequest) {
        self.by_id.insert(completed.id, completed.index);
        self.by_index.insert(completed.index, Arc::new(completed));
    }

    /// Adds a result and removes those that are too old at `now` or too many.
    pub fn put(&mut self, completed: CompletedRequest, now: Timestamp) {
        self.restore(completed);
        while let Some((&index, oldest)) = self.by_index.get_min().map(|(k, v)| (k, v)) {
            if self.by_index.len() <= RETAINED_MAX && now.since(oldest.time) <= RETENTION {
                break;
            }
            let id = oldest.id;
            self.by_id.remove(&id);
            self.by_index.remove(&index);
        }
    }
}
