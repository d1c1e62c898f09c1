//! One server's copy of the state, shared by the log that changes it and its readers.

use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::event_log::EventLog;
use super::key::Key;
use super::watch::{WatchRegistry, Watcher};
use super::{Applied, Change, Command, Snapshot, State};
use tumen_model::Index;
use tumen_model::event::Event;
use tumen_model::failpoints::Failpoint;

/// A shared state. Cloning shares it.
///
/// Readers use the last published snapshot and never wait for an apply in progress. After each
/// apply, the snapshot is published first, then its watchers are woken.
#[derive(Clone, Default)]
pub struct Store {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    state: Mutex<State>,
    published: RwLock<Snapshot>,
    watches: WatchRegistry,
    events: EventLog,
}

impl Store {
    /// A store of an empty state.
    pub fn new() -> Self {
        Self::default()
    }

    /// Applies one command, publishes the new state and wakes its watchers.
    pub fn apply(&self, index: Index, command: &Command) -> Applied {
        let mut applied = self.apply_all([(index, command)]);
        applied.pop().expect("each command has a result")
    }

    /// [`apply`](Self::apply) for several commands that are published together. That is faster,
    /// because the first change after a publication copies what it shares with the published state.
    pub fn apply_all<'a>(
        &self,
        commands: impl IntoIterator<Item = (Index, &'a Command)>,
    ) -> Vec<Applied> {
        let mut state = self.inner.state.lock();
        let mut applied = Vec::new();
        let mut changes = Vec::new();
        let mut restored = false;
        for (index, command) in commands {
            restored |= matches!(command.change, Change::Restore { .. });
            applied.push(state.apply(index, command));
            changes.push(&command.change);
        }
        let (before, after) = (self.snapshot(), state.snapshot());
        if restored {
            self.inner.events.clear();
        } else {
            for (change, applied) in changes.iter().zip(&applied) {
                self.inner.events.add(change, applied, &before, &after);
            }
        }
        drop(before);
        self.publish(after);
        drop(state);
        let announced = if Failpoint::MissedWakeUp.is_active() {
            &applied[..applied.len().min(1)]
        } else {
            &applied[..]
        };
        if restored {
            self.inner.watches.wake_all();
        } else {
            let changed = announced.iter().flat_map(|a| &a.changed);
            self.inner.watches.wake(changed);
        }
        applied
    }

    /// Replaces the state, for example by a snapshot of the leader, and wakes all watchers.
    pub fn install(&self, state: State) {
        let mut current = self.inner.state.lock();
        *current = state;
        self.inner.events.clear();
        self.publish(current.snapshot());
        drop(current);
        self.inner.watches.wake_all();
    }

    /// The newest published state.
    pub fn snapshot(&self) -> Snapshot {
        self.inner.published.read().clone()
    }

    /// The events after an index, as far as they are kept.
    pub fn events_after(&self, index: Index) -> Vec<Event> {
        self.inner.events.after(index)
    }

    /// Starts watching `keys`. Watch first, then read.
    pub fn watch(&self, keys: impl IntoIterator<Item = Key>) -> Watcher {
        self.inner.watches.watch(keys)
    }

    /// Wakes all watchers, because this copy will not change any more.
    pub fn wake_all(&self) {
        self.inner.watches.wake_all();
    }

    fn publish(&self, snapshot: Snapshot) {
        *self.inner.published.write() = snapshot;
    }
}
