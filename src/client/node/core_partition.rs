//! Keeps tasks off the CPU cores that other tasks have for themselves.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::alloc::manager::AllocManager;
use crate::alloc::runner::AllocState;
use tumen_drivers::Drivers;
use tumen_env::Env;
use tumen_model::cluster::cores::CoreSet;

/// How often the tasks are checked: a new one may run on any core until then.
const INTERVAL: Duration = Duration::from_secs(3);

/// Runs until `token` is cancelled.
pub(crate) async fn run(
    env: Env,
    allocs: AllocManager,
    drivers: Arc<Drivers>,
    token: CancellationToken,
) {
    // An earlier run of the agent may have left tasks on some cores only.
    let mut is_divided = true;
    loop {
        let allocs = allocs.unfinished_states();
        let cores = allocs
            .iter()
            .flat_map(|state| state.alloc.resources.cores());
        let taken: CoreSet = cores.collect();
        if is_divided || !taken.is_empty() {
            for state in &allocs {
                keep_off(&drivers, state, &taken).await;
            }
        }
        is_divided = !taken.is_empty();
        let sleep = env.clock.sleep(INTERVAL);
        if token.run_until_cancelled(sleep).await.is_none() {
            return;
        }
    }
}

/// Keeps the tasks of an allocation off the `taken` cores, except those that have some.
async fn keep_off(drivers: &Drivers, state: &AllocState, taken: &CoreSet) {
    for (name, handle) in &state.handles {
        let granted = state.alloc.resources.tasks.get(name);
        let task = state.alloc.task_group().and_then(|g| g.task(name));
        let driver = task.and_then(|task| drivers.get(task.driver.as_str()));
        let Some(driver) = driver.filter(|_| granted.is_none_or(|t| t.cores.is_empty())) else {
            continue;
        };
        if let Err(error) = driver.keep_off(handle, taken).await {
            tracing::debug!(
                target: "client", alloc_id = %state.alloc.id, task = name, %error,
                "the task may use cores that others have for themselves"
            );
        }
    }
}
