//! tokio's pausable clock, with a wall clock for each machine that starts at a fixed date.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::Instant;

use crate::Clock;

/// 2030-01-01T00:00:00Z.
const START: i64 = 1_893_456_000_000_000_000;

/// The clock of a simulated machine.
pub struct SimClock {
    /// The time of the first reading on any machine, which the wall clocks count from.
    origin: Arc<OnceLock<Instant>>,
    offset: AtomicI64,
}

impl SimClock {
    pub fn new() -> Self {
        Self {
            origin: Arc::default(),
            offset: AtomicI64::new(0),
        }
    }

    /// The clock of another machine, which has the same time until one of them is set.
    pub fn sibling(&self) -> Self {
        Self {
            origin: self.origin.clone(),
            offset: AtomicI64::new(0),
        }
    }

    /// Sets the offset of the wall clock in nanoseconds, as an administrator or a bad NTP server
    /// would.
    pub fn set_wall(&self, offset: i64) {
        self.offset.store(offset, Ordering::Relaxed);
    }
}

impl Default for SimClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SimClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn wall(&self) -> i64 {
        let now = Instant::now();
        let passed = now.saturating_duration_since(*self.origin.get_or_init(|| now));
        let passed = i64::try_from(passed.as_nanos()).unwrap_or(i64::MAX);
        START
            .saturating_add(passed)
            .saturating_add(self.offset.load(Ordering::Relaxed))
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        tokio::time::sleep_until(deadline).boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn wall_follows_the_paused_clock_and_can_be_set() {
        let clock = SimClock::new();
        assert_eq!(clock.wall(), START);
        clock.sleep(Duration::from_secs(2)).await;
        assert_eq!(clock.wall(), START + 2_000_000_000);
        clock.set_wall(-5_000_000_000);
        assert_eq!(clock.wall(), START - 3_000_000_000);
        assert_eq!(clock.sibling().wall(), START + 2_000_000_000);
    }
}
