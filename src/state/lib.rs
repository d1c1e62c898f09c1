//! The replicated state: a deterministic state machine, in memory.
//!
//! The log holds [`Command`]s. [`State::apply`] uses no clock, no random numbers and no I/O, so the
//! same log gives the same state on every server. Readers and the scheduler work on [`Snapshot`]s;
//! the tables are persistent maps, so a snapshot is cheap and never blocks `apply`.
//!
//! `apply` returns the [`Key`]s that it changed, and [`watch`] wakes their readers. Each key has a
//! modify index of its own, which blocking queries compare. Start reading at [`State::apply`].

pub mod acl_command;
mod apply;
pub mod command;
mod dump;
mod event_log;
pub mod key;
pub mod pack;
#[doc(hidden)]
pub mod postcard_types;
mod seen_jobs;
mod sizes;
mod snapshot;
mod store;
pub mod tables;
#[cfg(test)]
mod tests;
pub mod variable_command;
pub mod watch;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use command::{
    Change, ChangeError, ChangeResult, Command, Garbage, JobRegistration, JobScaling,
    LaunchPeriodicJob, NewDispatch, SetNodeDrain, SetNodeStatus,
};
pub use dump::{Content, RestoreError};
pub use key::{Key, Table};
pub use pack::StoredPlan;
pub use seen_jobs::SeenJobs;
pub use snapshot::Snapshot;
pub use store::Store;
pub use watch::Watcher;

use tables::Tables;
use tables::request::CompletedRequest;
use tumen_model::failpoints::Failpoint;
use tumen_model::{Index, Level};

/// The state machine.
#[derive(Default)]
pub struct State {
    tables: Arc<Tables>,
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// The index in the log; for a retried request, that of the first attempt.
    pub index: Index,
    pub outcome: ChangeResult,
    /// What changed; empty for a retried or refused request.
    pub changed: BTreeSet<Key>,
}

impl State {
    /// The state of a new cluster.
    pub fn new() -> Self {
        Self::default()
    }

    /// The last applied index.
    pub fn index(&self) -> Index {
        self.tables.index
    }

    /// An immutable copy of the current state.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            tables: self.tables.clone(),
        }
    }

    /// Applies one command. No command can make this fail or leave the state inconsistent.
    ///
    /// `log_index` must increase from call to call. Log entries without a command may be left out.
    pub fn apply(&mut self, log_index: Index, command: &Command) -> Applied {
        let tables = Arc::make_mut(&mut self.tables);
        tables.index = tables
            .index
            .max(log_index.saturating_add(tables.index_offset));
        tables.clock = tables.clock.max(command.time);
        tables.level = tables.level.max(command.level);
        tables
            .restore_upload
            .take_if(|upload| upload.has_timed_out(tables.clock));
        if let Some(before) = command.request.and_then(|id| tables.requests.get(id))
            && !Failpoint::RepeatedRequest.is_active()
        {
            return Applied {
                index: before.index,
                outcome: before.outcome.clone(),
                changed: BTreeSet::new(),
            };
        }
        let (outcome, changed) = apply::apply(tables, tables.index, command);
        let index = tables.index;
        if let Some(id) = command.request {
            let completed = CompletedRequest {
                id,
                index,
                time: tables.clock,
                outcome: outcome.clone(),
            };
            tables.requests.put(completed, tables.clock);
        }
        Applied {
            index,
            outcome,
            changed,
        }
    }

    /// Encodes the state at its level, with a checksum.
    pub fn dump(&self) -> Vec<u8> {
        dump::dump(&self.tables)
    }

    /// The level of the dump that begins with the bytes `start`, if it can be restored.
    pub fn dump_level(start: &[u8]) -> Result<Level, RestoreError> {
        dump::level(start)
    }

    /// The number and size of the objects in a dump.
    pub fn contents(bytes: &[u8]) -> Result<Vec<Content>, RestoreError> {
        dump::contents(bytes)
    }

    /// A dump without what gives access to the cluster. `random` returns the replacements of secrets.
    pub fn redact(bytes: &[u8], random: &dyn Fn() -> uuid::Uuid) -> Result<Vec<u8>, RestoreError> {
        dump::redact(bytes, random)
    }

    /// Continues at `log_index` and marks everything as changed there, so that readers and clients
    /// read it again. The index must be higher than any that they may have seen.
    pub fn mark_all_changed(&mut self, log_index: Index) {
        let tables = Arc::make_mut(&mut self.tables);
        tables.mark_all_changed(log_index + tables.index_offset);
    }

    /// Decodes a dump.
    pub fn restore(bytes: &[u8]) -> Result<Self, RestoreError> {
        Ok(Self {
            tables: Arc::new(dump::restore(bytes)?),
        })
    }
}
