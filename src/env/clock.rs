//! Monotonic and wall clock time, and timeouts.

use std::{future::Future, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Reads time and waits for it.
pub trait Clock: Send + Sync {
    /// Monotonic time, for intervals and deadlines.
    fn now(&self) -> Instant;

    /// Wall clock time in nanoseconds since the Unix epoch. It may jump: for timestamps only.
    fn wall(&self) -> i64;

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()>;

    fn sleep(&self, wait: Duration) -> BoxFuture<'static, ()> {
        let now = self.now();
        // A deadline beyond the range of `Instant` becomes one in a hundred years.
        let deadline = now.checked_add(wait);
        self.sleep_until(deadline.unwrap_or_else(|| now + Duration::from_secs(3_155_760_000)))
    }
}

/// How long a step of the wall clock must last before [`SteadyClock`] follows it.
const STEP_ACCEPTED_AFTER: Duration = Duration::from_secs(600);
/// A smaller deviation, in nanoseconds, is not a step.
const STEP_MIN: u64 = 1_000_000_000;

/// Wall clock time for deadlines that other machines check. After a step of the system clock it
/// ignores the step for ten minutes and only then follows it, so a step that is corrected soon
/// neither delays deadlines nor makes them pass early.
pub struct SteadyClock {
    clock: Arc<dyn Clock>,
    last: Mutex<Reading>,
}

struct Reading {
    at: Instant,
    /// In nanoseconds since the Unix epoch.
    wall: i64,
    /// Since when the system clock deviates.
    deviates_since: Option<Instant>,
}

impl SteadyClock {
    /// Starts with the time of the system clock.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let last = Mutex::new(Reading {
            at: clock.now(),
            wall: clock.wall(),
            deviates_since: None,
        });
        Self { clock, last }
    }

    /// Nanoseconds since the Unix epoch.
    pub fn wall(&self) -> i64 {
        let (at, shown) = (self.clock.now(), self.clock.wall());
        let mut last = self.last.lock();
        let passed = at.saturating_duration_since(last.at).as_nanos();
        let expected = last
            .wall
            .saturating_add(i64::try_from(passed).unwrap_or(i64::MAX));
        let stepped = shown.abs_diff(expected) >= STEP_MIN;
        let deviates_since = stepped.then(|| last.deviates_since.unwrap_or(at));
        let accepted = deviates_since.is_none_or(|since| at >= since + STEP_ACCEPTED_AFTER);
        *last = Reading {
            at,
            wall: if accepted { shown } else { expected },
            deviates_since: deviates_since.filter(|_| !accepted),
        };
        last.wall
    }
}

/// The deadline passed before the future was ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("deadline passed")]
pub struct Elapsed;

/// Waits for `future`, but no longer than `limit`.
pub async fn timeout<T>(
    clock: &dyn Clock,
    limit: Duration,
    future: impl Future<Output = T>,
) -> Result<T, Elapsed> {
    bounded(clock.sleep(limit), future).await
}

/// Waits for `future`, but not beyond `deadline`.
pub async fn timeout_at<T>(
    clock: &dyn Clock,
    deadline: Instant,
    future: impl Future<Output = T>,
) -> Result<T, Elapsed> {
    bounded(clock.sleep_until(deadline), future).await
}

async fn bounded<T>(
    sleep: BoxFuture<'static, ()>,
    future: impl Future<Output = T>,
) -> Result<T, Elapsed> {
    tokio::select! {
        biased;
        value = future => Ok(value),
        // A future that is always busy uses up the task's cooperative budget; the timer must be
        // polled all the same.
        () = tokio::task::coop::unconstrained(sleep) => Err(Elapsed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Env;
    use futures_util::FutureExt;

    #[tokio::test(start_paused = true)]
    async fn a_timeout_returns_an_error_after_the_limit() {
        let env = Env::sim(1);
        let start = env.clock.now();
        let limit = Duration::from_secs(3);
        let never = std::future::pending::<()>();
        assert_eq!(timeout(&*env.clock, limit, never).await, Err(Elapsed));
        assert!(env.clock.now() - start >= limit);
        assert_eq!(timeout(&*env.clock, limit, async { 7 }).await, Ok(7));
    }

    #[tokio::test]
    async fn a_busy_future_ends_at_its_deadline() {
        let env = Env::real();
        let (mut from, mut to) = (tokio::io::repeat(0), tokio::io::sink());
        let busy = tokio::io::copy(&mut from, &mut to).map(drop);
        let ended = timeout(&*env.clock, Duration::from_millis(50), busy).await;
        assert_eq!(ended, Err(Elapsed));
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_step_is_followed_after_ten_minutes() {
        const HOUR: i64 = 3_600_000_000_000;
        let world = crate::sim::SimWorld::new(1);
        let clock = world.clock("a");
        let steady = SteadyClock::new(clock.clone());
        let off = async |minutes: u64| {
            clock.sleep(Duration::from_secs(60 * minutes)).await;
            steady.wall() - world.clock("right").wall()
        };
        clock.set_wall(HOUR);
        assert_eq!(off(5).await, 0);
        clock.set_wall(0);
        assert_eq!(off(60).await, 0);
        clock.set_wall(-HOUR);
        assert_eq!(off(1).await, 0);
        assert_eq!(off(10).await, -HOUR);
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_timeout_does_not_overflow() {
        let env = Env::sim(1);
        assert_eq!(
            timeout(&*env.clock, Duration::MAX, async { 7 }).await,
            Ok(7)
        );
    }
}
