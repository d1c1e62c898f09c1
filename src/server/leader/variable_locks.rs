//! Releases the locks of variables that are not renewed in time.
//!
//! Only the leader knows when a lock expires. A new leader grants every lock its whole time again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::spawn_essential;
use crate::Ctx;
use tumen_env::{Clock, TaskSet};
use tumen_model::variable::VariableLock;
use tumen_state::tables::variable::VariableKey;
use tumen_state::variable_command::{VariableAction, VariableChange};
use tumen_state::{Change, Key, Snapshot, Table};

/// The pause after a lock could not be released.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// When each lock expires.
pub(crate) struct LockTimers {
    clock: Arc<dyn Clock>,
    by_variable: Mutex<BTreeMap<VariableKey, (Uuid, Instant)>>,
}

impl LockTimers {
    /// Grants a lock its whole time again.
    pub fn renew(&self, variable: VariableKey, lock: &VariableLock) {
        let expires = self.clock.now() + lock.ttl;
        self.by_variable.lock().insert(variable, (lock.id, expires));
    }

    /// Starts timers of new locks and removes those of released ones; returns the locks that have
    /// expired, and when the next one does.
    fn update(&self, view: &Snapshot) -> (Vec<(VariableKey, Uuid)>, Option<Instant>) {
        let now = self.clock.now();
        let mut timers = self.by_variable.lock();
        let mut current = BTreeMap::new();
        for stored in view.locked_variables() {
            if let Some(lock) = stored.meta.lock {
                let known = timers.get(&stored.key()).filter(|(id, _)| *id == lock.id);
                let timer = known.copied().unwrap_or((lock.id, now + lock.ttl));
                current.insert(stored.key(), timer);
            }
        }
        *timers = current;
        let expired = timers.iter().filter(|(_, (_, at))| *at <= now);
        let expired = expired.map(|(key, (id, _))| (key.clone(), *id)).collect();
        let next = timers.values().map(|(_, at)| *at).filter(|at| *at > now);
        (expired, next.min())
    }
}

pub(super) fn start(ctx: &Arc<Ctx>, term: &TaskSet) -> Arc<LockTimers> {
    let timers = Arc::new(LockTimers {
        clock: ctx.env.clock.clone(),
        by_variable: Mutex::default(),
    });
    let (own, shared) = (ctx.clone(), timers.clone());
    spawn_essential(ctx, term, "variable locks", async move {
        let clock = own.env.clock.clone();
        let watcher = own.raft.store().watch([Key::Table(Table::Variables)]);
        loop {
            let (expired, next) = shared.update(&own.snapshot());
            let failed = !release(&own, expired).await;
            let wait = async {
                match next {
                    _ if failed => clock.sleep(RETRY_INTERVAL).await,
                    Some(at) => clock.sleep(at.saturating_duration_since(clock.now())).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = watcher.changed() => {}
                () = wait => {}
            }
        }
    });
    timers
}

/// Releases expired locks; returns whether that succeeded.
async fn release(ctx: &Ctx, expired: Vec<(VariableKey, Uuid)>) -> bool {
    let mut succeeded = true;
    for ((namespace, path), lock) in expired {
        tracing::info!(target: "server", %namespace, path, "the lock of a variable has expired");
        let change = VariableChange {
            namespace,
            path,
            cas: None,
            action: VariableAction::Unlock {
                lock,
                expired: true,
            },
        };
        let change = Change::ChangeVariable(Box::new(change));
        succeeded &= ctx.propose_or_log("expired lock", change).await.is_some();
    }
    succeeded
}
