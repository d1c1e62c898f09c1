//! Simulated processes: which agent a task belongs to, when one runtime runs several agents.
//!
//! A task belongs to the process of the task that spawned it. The simulation can pause a process,
//! as SIGSTOP does, kill it, as SIGKILL does (its tasks are dropped without any cleanup), or slow it
//! down, as an overloaded machine does. Outside of the simulation, tasks have no process.

#![allow(
    clippy::disallowed_methods,
    reason = "this is the wrapper around tokio::spawn, and part of the simulation"
)]

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use pin_project_lite::pin_project;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, Sleep, sleep_until};

thread_local! {
    /// The process of the task that is being polled.
    static CURRENT: RefCell<Option<Process>> = const { RefCell::new(None) };
}

/// The tasks of one simulated agent. Clones share it.
#[derive(Clone, Default)]
pub struct Process(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    paused: bool,
    killed: bool,
    /// How long each step of a task takes. Only one runs at a time.
    step: Duration,
    /// When the steps that are due will have run.
    busy_until: Option<Instant>,
    /// The tasks that were woken while the process was paused.
    woken: Vec<Waker>,
    tasks: Vec<AbortHandle>,
    /// Finished tasks are removed when there are this many.
    prune_at: usize,
}

/// Spawns a task in the process of the calling task.
pub fn start<F>(future: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    match CURRENT.with_borrow(Clone::clone) {
        None => tokio::spawn(Within {
            process: None,
            turn: None,
            future,
        }),
        Some(process) => process.start(future),
    }
}

impl Process {
    /// Spawns a task in this process.
    pub fn start<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let handle = tokio::spawn(self.within(future));
        self.0.lock().add(handle.abort_handle());
        handle
    }

    /// Makes `future`, and the tasks that it spawns, part of this process.
    pub fn within<F>(&self, future: F) -> Within<F> {
        Within {
            process: Some(self.clone()),
            turn: None,
            future,
        }
    }

    /// Stops polling the tasks until [`Process::resume`].
    pub fn pause(&self) {
        self.0.lock().paused = true;
    }

    pub fn resume(&self) {
        let woken = {
            let mut state = self.0.lock();
            state.paused = false;
            std::mem::take(&mut state.woken)
        };
        woken.into_iter().for_each(Waker::wake);
    }

    /// Makes each step of a task, from one await to the next, take this long.
    pub fn slow_down(&self, step: Duration) {
        self.0.lock().step = step;
    }

    /// Aborts all tasks and waits until they are dropped.
    pub async fn kill(&self) {
        let tasks = {
            let mut state = self.0.lock();
            state.killed = true;
            std::mem::take(&mut state.tasks)
        };
        tasks.iter().for_each(AbortHandle::abort);
        while !tasks.iter().all(AbortHandle::is_finished) {
            tokio::task::yield_now().await;
        }
    }

    /// Whether the process is paused; if so, the task is woken when it resumes.
    fn is_paused(&self, waker: &Waker) -> bool {
        let mut state = self.0.lock();
        if state.paused {
            state.woken.push(waker.clone());
        }
        state.paused
    }

    /// Whether a task that was woken may run now. `turn` is its place in the queue of a slow
    /// process.
    fn is_its_turn(&self, turn: &mut Option<Pin<Box<Sleep>>>, cx: &mut Context<'_>) -> bool {
        if turn.is_none() {
            let mut state = self.0.lock();
            if state.step.is_zero() {
                return true;
            }
            let now = Instant::now();
            let start = state.busy_until.map_or(now, |until| until.max(now));
            let end = start + state.step;
            state.busy_until = Some(end);
            *turn = Some(Box::pin(sleep_until(end)));
        }
        let waiting = turn
            .as_mut()
            .is_some_and(|turn| turn.as_mut().poll(cx).is_pending());
        if !waiting {
            *turn = None;
        }
        !waiting
    }
}

impl State {
    fn add(&mut self, task: AbortHandle) {
        if self.killed {
            task.abort();
        }
        if self.tasks.len() >= self.prune_at {
            self.tasks.retain(|task| !task.is_finished());
            self.prune_at = (2 * self.tasks.len()).max(64);
        }
        self.tasks.push(task);
    }
}

pin_project! {
    /// A future that belongs to a process, if there is one.
    pub struct Within<F> {
        process: Option<Process>,
        turn: Option<Pin<Box<Sleep>>>,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for Within<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let Some(process) = this.process else {
            return this.future.poll(cx);
        };
        if process.is_paused(cx.waker()) || !process.is_its_turn(this.turn, cx) {
            return Poll::Pending;
        }
        let _restore = Restore(CURRENT.replace(Some(process.clone())));
        this.future.poll(cx)
    }
}

/// Restores the previous current process when dropped, after a panic too.
struct Restore(Option<Process>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.replace(self.0.take());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use super::*;

    /// Counts once a second in a task that another task spawned.
    fn counting(process: &Process) -> Arc<AtomicU64> {
        let count = Arc::new(AtomicU64::new(0));
        let counted = count.clone();
        drop(process.start(async move {
            drop(start(async move {
                loop {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            }));
        }));
        count
    }

    #[tokio::test(start_paused = true)]
    async fn the_tasks_of_a_slow_process_run_one_after_the_other() {
        let (process, start) = (Process::default(), Instant::now());
        process.slow_down(Duration::from_millis(100));
        let tasks: Vec<_> = (0..3)
            .map(|_| process.start(async move { start.elapsed() }))
            .collect();
        let mut ended = Vec::new();
        for task in tasks {
            ended.push(task.await.unwrap().as_millis());
        }
        assert_eq!(ended, [100, 200, 300]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_process_makes_no_progress_until_it_resumes() {
        let (process, other) = (Process::default(), Process::default());
        let (count, untouched) = (counting(&process), counting(&other));
        let after = async |seconds: u64| {
            tokio::time::sleep(Duration::from_millis(seconds * 1000 + 400)).await;
            (
                count.load(Ordering::Relaxed),
                untouched.load(Ordering::Relaxed),
            )
        };
        assert_eq!(after(2).await, (2, 2));
        process.pause();
        assert_eq!(after(10).await, (2, 12));
        process.resume();
        let (count, _) = after(2).await;
        assert!((4..6).contains(&count), "{count}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_killed_process_has_no_tasks_and_starts_none() {
        let process = Process::default();
        let count = counting(&process);
        tokio::time::sleep(Duration::from_millis(1500)).await;
        process.kill().await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(count.load(Ordering::Relaxed), 1);
        assert_eq!(Arc::strong_count(&count), 1, "a task of it is left");
        process.start(async {}).await.unwrap_err();
    }
}
