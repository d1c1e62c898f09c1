//! openraft's runtime on tokio, with two changes: tasks are spawned through [`env`](tumen_env),
//! like all others, and a server's timers can be slowed down while it runs.
//!
//! openraft reads its timeouts once, at start, but servers may move apart later. So its durations
//! are multiplied by the server's [`Slowdown`] where they meet the clock: when they are added to an
//! instant or limit a request. Instants stay real. A new slowdown therefore applies at once, to
//! leases too, and an instant from openraft's metrics can be used anywhere. Pauses between retries
//! are no timers, and keep their length.
//!
//! Requests have [more time](REQUEST_PATIENCE) than openraft allows.

#![allow(
    clippy::disallowed_methods,
    reason = "openraft asks its runtime, not env::Clock, for time"
)]

use std::{
    ops::{Add, AddAssign, Sub, SubAssign},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::{BoxFuture, Either};
use openraft_rt::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use tokio::{task::futures::TaskLocalFuture, time};

use tumen_env::task::process;

/// How many times longer than openraft allows a request may take. openraft gives up a heartbeat when
/// the next one is due; between distant servers none would ever be answered, and a leader that no
/// majority has confirmed refuses writes. So an answer may take as long as the shortest election
/// timeout.
const REQUEST_PATIENCE: u32 = 3;

tokio::task_local! {
    /// The slowdown of the server that the task belongs to.
    static SLOWDOWN: Slowdown;
}

/// How many times longer a server's timers are than openraft was configured with. Clones share it.
#[derive(Clone, Debug)]
pub struct Slowdown(Arc<AtomicU32>);

impl Slowdown {
    pub fn new(times: u32) -> Self {
        Self(Arc::new(AtomicU32::new(times.max(1))))
    }

    pub fn get(&self) -> u32 {
        self.0.load(Relaxed)
    }

    pub fn set(&self, times: u32) {
        self.0.store(times.max(1), Relaxed);
    }

    /// How long a request may take that openraft wants to limit to `timeout`.
    pub fn request_timeout(&self, timeout: Duration) -> Duration {
        timeout * self.get() * REQUEST_PATIENCE
    }

    /// Runs openraft with this slowdown, with all tasks that it spawns.
    pub fn scope<F: Future>(&self, future: F) -> TaskLocalFuture<Self, F> {
        SLOWDOWN.scope(self.clone(), future)
    }

    /// The slowdown of the current task. Tasks outside of openraft have none.
    fn current() -> u32 {
        SLOWDOWN.try_with(Self::get).unwrap_or(1)
    }
}

/// A real instant, whose distances from others are openraft's durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(time::Instant);

impl openraft_rt::Instant for Instant {
    fn now() -> Self {
        Self(time::Instant::now())
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration * Slowdown::current())
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0 - duration * Slowdown::current())
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        (self.0 - earlier.0) / Slowdown::current()
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

#[derive(Debug)]
pub struct Tokio(TokioRuntime);

impl AsyncRuntime for Tokio {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = time::Sleep;
    type Instant = Instant;
    type TimeoutError = time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = time::Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Boxed, so that tokio's task machinery is compiled once for each type of output.
        let future: BoxFuture<'static, T::Output> = Box::pin(future);
        let future = tumen_env::telemetry::task_list::listed("openraft".into(), future);
        process::start(match SLOWDOWN.try_with(Clone::clone) {
            Ok(slowdown) => Either::Left(slowdown.scope(future)),
            Err(_) => Either::Right(future),
        })
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        time::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        time::sleep_until(deadline.0)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        let limit = SLOWDOWN.try_with(|slowdown| slowdown.request_timeout(duration));
        time::timeout(limit.unwrap_or(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        time::timeout_at(deadline.0, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
