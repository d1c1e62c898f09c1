//! Supervised tokio tasks: each has a name, a cancellation token and an owner that awaits it.
//!
//! Cancellation is cooperative: the task watches its token and ends by itself, never aborted
//! halfway. A panic is logged once and returned to the owner.

pub mod backoff;
pub mod process;
pub(crate) mod runtime;

use std::{any::Any, future::Future, panic::AssertUnwindSafe};

use futures_util::{FutureExt, TryFutureExt, future::BoxFuture};
use tokio::task::JoinHandle;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::Runtime;
use crate::task::process::start;
use crate::telemetry::task_list::{Listing, listed};

pub use crate::telemetry::task_list::Name;

/// Why a task has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    #[error("task `{name}` panicked: {message}")]
    Panicked { name: Name, message: String },
    #[error("task `{name}` was dropped by the runtime before it ended")]
    Dropped { name: Name },
}

/// The handle of a running task.
///
/// Its owner awaits [`Task::join`]. Dropping the handle of a task that still runs is a bug: it
/// cancels the task and logs that.
#[must_use = "dropping the handle cancels the task"]
pub struct Task<T> {
    name: Name,
    token: CancellationToken,
    handle: Option<JoinHandle<Result<T, TaskError>>>,
}

impl<T> Task<T> {
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Cancels the task without waiting for its end.
    pub fn cancel(&self) {
        self.token.cancel();
    }

    pub fn is_finished(&self) -> bool {
        self.handle.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits for the end. Cancel-safe: the task runs on and may be awaited again.
    pub async fn wait(&mut self) -> Result<T, TaskError> {
        let Some(handle) = self.handle.as_mut() else {
            return Err(TaskError::Dropped {
                name: self.name.clone(),
            });
        };
        let result = handle.await;
        self.handle = None;
        result.unwrap_or_else(|_| {
            Err(TaskError::Dropped {
                name: self.name.clone(),
            })
        })
    }

    /// Waits for the end.
    pub async fn join(mut self) -> Result<T, TaskError> {
        self.wait().await
    }

    /// Cancels the task and waits for its end.
    pub async fn stop(self) -> Result<T, TaskError> {
        self.cancel();
        self.join().await
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if self
            .handle
            .as_ref()
            .is_some_and(|handle| !handle.is_finished())
        {
            self.token.cancel();
            tracing::debug!(target: "agent", task = %self.name, "the handle of a running task was dropped");
        }
    }
}

/// Spawns a task. The future must watch `token` itself and end soon after it is cancelled.
pub fn spawn<T: Send + 'static>(
    name: impl Into<Name>,
    token: CancellationToken,
    future: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    let name = name.into();
    let handle = start(catch_panics(name.clone(), Box::pin(future)));
    Task {
        name,
        token,
        handle: Some(handle),
    }
}

/// Like [`spawn`], for a task that the process cannot do without: if it panics, `process` is
/// cancelled.
pub fn spawn_essential<T: Send + 'static>(
    name: impl Into<Name>,
    token: CancellationToken,
    process: CancellationToken,
    future: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    spawn_essential_boxed(name.into(), token, process, Box::pin(future))
}

fn spawn_essential_boxed<T: Send + 'static>(
    name: Name,
    token: CancellationToken,
    process: CancellationToken,
    future: BoxFuture<'static, T>,
) -> Task<T> {
    let guarded = {
        let name = name.clone();
        catch_panics(name.clone(), future).inspect_err(move |_| {
            tracing::error!(target: "agent", task = %name, "essential task panicked, shutting down");
            process.cancel();
        })
    };
    Task {
        name,
        token,
        handle: Some(start(guarded)),
    }
}

/// Runs blocking work on its own thread and waits for it. The work cannot be cancelled.
pub async fn blocking<T: Send + 'static>(
    name: impl Into<Name>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, TaskError> {
    let result = blocking_boxed(name.into(), Box::new(|| Box::new(work()))).await?;
    Ok(*result.downcast().expect("it is what `work` returned"))
}

/// Not generic, so that tokio's task machinery is compiled once for all callers of [`blocking`].
#[allow(
    clippy::disallowed_methods,
    reason = "this is the wrapper around spawn_blocking"
)]
async fn blocking_boxed(
    name: Name,
    work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>,
) -> Result<Box<dyn Any + Send>, TaskError> {
    let inner = name.clone();
    let run = move || {
        let listing = Listing::new(inner.clone());
        std::panic::catch_unwind(AssertUnwindSafe(|| listing.step(work)))
            .map_err(|panic| panic_error(inner, &*panic))
    };
    tokio::task::spawn_blocking(run)
        .await
        .unwrap_or_else(|_| Err(TaskError::Dropped { name }))
}

/// Lists `future` as a task, and turns its panic into an error.
///
/// The future is boxed first: without optimisation, each wrapper around it would copy it on the
/// stack, and some are large enough to overflow that. Its type is erased, so that tokio's task
/// machinery is compiled once for each `T` and not for each caller.
fn catch_panics<T>(
    name: Name,
    future: BoxFuture<'static, T>,
) -> impl Future<Output = Result<T, TaskError>> {
    AssertUnwindSafe(listed(name.clone(), future))
        .catch_unwind()
        .map_err(|panic| panic_error(name, &*panic))
}

fn panic_error(name: Name, panic: &(dyn Any + Send)) -> TaskError {
    let message = match (panic.downcast_ref::<&str>(), panic.downcast_ref::<String>()) {
        (Some(text), _) => (*text).to_owned(),
        (_, Some(text)) => text.clone(),
        (None, None) => "no message".to_owned(),
    };
    tracing::error!(target: "agent", task = %name, error = %message, "task panicked");
    TaskError::Panicked { name, message }
}

/// Tasks without results that are cancelled and awaited together. Clones share the set.
///
/// For a varying number of tasks: one per connection, allocation or request. Finished tasks take no
/// memory.
#[derive(Clone)]
pub struct TaskSet {
    token: CancellationToken,
    tracker: TaskTracker,
    runtime: Runtime,
}

impl TaskSet {
    /// An empty set whose tasks are cancelled with `token`.
    pub fn new(token: CancellationToken) -> Self {
        Self {
            token,
            tracker: TaskTracker::new(),
            runtime: Runtime::default(),
        }
    }

    /// Runs the tasks on `runtime`.
    pub fn on(self, runtime: &Runtime) -> Self {
        let runtime = runtime.clone();
        Self { runtime, ..self }
    }

    /// The token that the tasks watch.
    pub fn token(&self) -> &CancellationToken {
        &self.token
    }

    /// The number of running tasks.
    pub fn len(&self) -> usize {
        self.tracker.len()
    }

    pub fn is_empty(&self) -> bool {
        self.tracker.is_empty()
    }

    /// Spawns a task, which must watch [`TaskSet::token`]. Returns `false` without spawning it if
    /// the set is shut down.
    pub fn spawn(
        &self,
        name: impl Into<Name>,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> bool {
        self.spawn_boxed(name.into(), Box::pin(future))
    }

    fn spawn_boxed(&self, name: Name, future: BoxFuture<'static, ()>) -> bool {
        if self.token.is_cancelled() {
            return false;
        }
        // The panic is logged; there is no owner to return it to.
        let task = catch_panics(name, future).map(drop);
        let task = self.tracker.track_future(task);
        drop(self.runtime.enter(|| start(task)));
        true
    }

    /// Spawns a cancel-safe future, which is dropped when the set is cancelled.
    pub fn spawn_cancellable(&self, name: impl Into<Name>, future: impl Future + Send + 'static) {
        let task = self.token.clone().run_until_cancelled_owned(future);
        self.spawn(name, task.map(drop));
    }

    /// Closes the set and waits until all tasks have ended.
    pub async fn wait_all(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }

    /// Cancels all tasks and waits until they have ended.
    pub async fn shutdown(&self) {
        self.token.cancel();
        self.wait_all().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    };

    use super::*;

    #[tokio::test]
    async fn join_returns_a_panic_as_an_error() {
        let task = spawn("bad", CancellationToken::new(), async {
            panic!("no {}", "luck")
        });
        let error = task.join().await.map(|(): ()| ()).unwrap_err();
        assert_eq!(error.to_string(), "task `bad` panicked: no luck");
    }

    #[tokio::test]
    async fn a_panic_of_an_essential_task_cancels_the_process() {
        let process = CancellationToken::new();
        let task = spawn_essential("bad", process.child_token(), process.clone(), async {
            panic!("gone");
        });
        process.cancelled().await;
        task.join().await.map(|(): ()| ()).unwrap_err();
    }

    #[tokio::test]
    async fn stop_waits_for_the_cleanup() {
        let token = CancellationToken::new();
        let inner = token.clone();
        let task = spawn("worker", token, async move {
            inner.cancelled().await;
            tokio::task::yield_now().await;
            "cleaned up"
        });
        assert_eq!(task.stop().await, Ok("cleaned up"));
    }

    #[tokio::test]
    async fn a_set_that_is_shut_down_has_no_tasks_and_spawns_none() {
        let set = TaskSet::new(CancellationToken::new());
        let ended = Arc::new(AtomicU64::new(0));
        for _ in 0..3 {
            let (token, ended) = (set.token().clone(), ended.clone());
            assert!(set.spawn("member", async move {
                token.cancelled().await;
                ended.fetch_add(1, Ordering::Relaxed);
            }));
        }
        assert!(set.spawn("bad", async { panic!("gone") }));
        set.shutdown().await;
        assert_eq!((ended.load(Ordering::Relaxed), set.len()), (3, 0));
        assert!(!set.spawn("late", async {}));
    }

    #[test]
    fn the_wrappers_of_a_task_do_not_contain_its_future() {
        let future = async {
            let held = [1_u8; 4096];
            tokio::task::yield_now().await;
            held.len()
        };
        let task = size_of_val(&catch_panics("big".into(), Box::pin(future)));
        assert!(task < 256, "{task}");
    }

    #[tokio::test]
    async fn blocking_returns_a_panic_as_an_error() {
        assert_eq!(blocking("sum", || 1 + 1).await, Ok(2));
        let error = blocking("bad", || panic!("gone"))
            .await
            .map(|(): ()| ())
            .unwrap_err();
        assert!(matches!(error, TaskError::Panicked { .. }));
    }
}
