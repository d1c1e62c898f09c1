//! The Tokio tasks of this process, and the CPU time that they use, for profiles.
//!
//! Every task is listed from its start to its end. CPU time is only measured during a
//! [`CpuRecording`], because that takes two system calls for each poll of a task. Nothing here may
//! influence a decision: it is not part of the simulation.

#![allow(
    clippy::disallowed_methods,
    reason = "the age of a task is only shown, so it needs no simulated clock"
)]

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use nix::time::{ClockId, clock_gettime};
use parking_lot::Mutex;
use pin_project_lite::pin_project;

/// A task's name, for logs.
pub type Name = Cow<'static, str>;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);
static TASKS: Mutex<BTreeMap<u64, Arc<Entry>>> = Mutex::new(BTreeMap::new());
static IS_RECORDING: AtomicBool = AtomicBool::new(false);
static RECORDED: Mutex<CpuTimes> = Mutex::new(BTreeMap::new());

/// CPU time by the name of the thread and the [`kind`] of the task.
pub type CpuTimes = BTreeMap<(String, String), Duration>;

struct Entry {
    id: u64,
    name: Name,
    started: Instant,
    steps: AtomicU64,
    is_running: AtomicBool,
}

/// A task at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskInfo {
    pub id: u64,
    pub name: String,
    pub age: Duration,
    /// How often it has been polled.
    pub steps: u64,
    pub is_running: bool,
}

/// All tasks, the oldest first.
pub fn tasks() -> Vec<TaskInfo> {
    let entries: Vec<_> = TASKS.lock().values().cloned().collect();
    let info = |entry: &Arc<Entry>| TaskInfo {
        id: entry.id,
        name: entry.name.to_string(),
        age: entry.started.elapsed(),
        steps: entry.steps.load(Relaxed),
        is_running: entry.is_running.load(Relaxed),
    };
    entries.iter().map(info).collect()
}

/// The name of a task without addresses and ids, so that tasks with the same job are counted together.
pub fn kind(name: &str) -> String {
    let is_variable = |word: &str| word.contains(|c: char| c.is_ascii_digit());
    let words = name.split(' ');
    let words = words.map(|word| if is_variable(word) { "*" } else { word });
    words.collect::<Vec<_>>().join(" ")
}

/// Keeps a task in the list until it is dropped.
pub(crate) struct Listing(Arc<Entry>);

impl Listing {
    pub(crate) fn new(name: Name) -> Self {
        let entry = Arc::new(Entry {
            id: NEXT_ID.fetch_add(1, Relaxed),
            name,
            started: Instant::now(),
            steps: AtomicU64::new(0),
            is_running: AtomicBool::new(false),
        });
        TASKS.lock().insert(entry.id, entry.clone());
        Self(entry)
    }

    /// Runs one poll of the task.
    pub(crate) fn step<T>(&self, step: impl FnOnce() -> T) -> T {
        let before = self.begin_step();
        let result = step();
        self.end_step(before);
        result
    }

    /// Returns the CPU time of the thread, during a recording.
    fn begin_step(&self) -> Option<Duration> {
        self.0.steps.fetch_add(1, Relaxed);
        self.0.is_running.store(true, Relaxed);
        IS_RECORDING.load(Relaxed).then(thread_cpu_time)
    }

    fn end_step(&self, before: Option<Duration>) {
        self.0.is_running.store(false, Relaxed);
        if let Some(before) = before {
            let used = thread_cpu_time().saturating_sub(before);
            let key = (thread_name(), kind(&self.0.name));
            *RECORDED.lock().entry(key).or_default() += used;
        }
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        TASKS.lock().remove(&self.0.id);
    }
}

fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}

/// The name of this thread, as the kernel has it.
fn thread_name() -> String {
    let name = rustix::thread::name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

pin_project! {
    /// See [`listed`].
    pub struct Listed<F> {
        listing: Listing,
        #[pin]
        future: F,
    }
}

/// Lists `future` as a task until it is dropped.
pub fn listed<F>(name: Name, future: F) -> Listed<F> {
    let listing = Listing::new(name);
    Listed { listing, future }
}

impl<F: Future> Future for Listed<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.listing.step(|| this.future.poll(cx))
    }
}

/// Measures the CPU time of all tasks until it is dropped.
pub struct CpuRecording(());

impl CpuRecording {
    /// `None` if there is one already.
    pub fn start() -> Option<Self> {
        if IS_RECORDING.swap(true, Relaxed) {
            return None;
        }
        RECORDED.lock().clear();
        Some(Self(()))
    }

    pub fn finish(self) -> CpuTimes {
        std::mem::take(&mut RECORDED.lock())
    }
}

impl Drop for CpuRecording {
    fn drop(&mut self) {
        IS_RECORDING.store(false, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::spawn;

    #[tokio::test]
    async fn a_task_is_listed_until_it_ends() {
        let find = || tasks().into_iter().find(|task| task.name == "listed");
        let token = CancellationToken::new();
        let task = spawn("listed", token.clone(), token.cancelled_owned());
        tokio::task::yield_now().await;
        let found = find().unwrap();
        assert_eq!((found.steps, found.is_running), (1, false));
        task.stop().await.unwrap();
        assert_eq!(find(), None);
    }

    #[tokio::test]
    async fn cpu_time_is_counted_for_the_task_that_uses_it() {
        const WORK: Duration = Duration::from_millis(20);
        let recording = CpuRecording::start().unwrap();
        assert!(CpuRecording::start().is_none());
        let busy = spawn("busy with 10.0.0.1:80", CancellationToken::new(), async {
            let end = thread_cpu_time() + WORK;
            while thread_cpu_time() < end {}
        });
        let idle = spawn("idle", CancellationToken::new(), tokio::time::sleep(WORK));
        busy.join().await.unwrap();
        idle.join().await.unwrap();
        let times = recording.finish();
        let used = |kind: &str| times[&(thread_name(), kind.to_owned())];
        assert!(used("busy with *") >= WORK, "{times:?}");
        assert!(used("idle") < WORK, "{times:?}");
        assert!(CpuRecording::start().is_some());
    }
}
