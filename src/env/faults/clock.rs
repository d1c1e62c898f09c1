//! A wall clock with an offset. The monotonic clock is not affected, as on a real machine.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::FaultInjector;
use crate::Clock;

pub(super) struct FaultClock {
    inner: Arc<dyn Clock>,
    injector: FaultInjector,
}

impl FaultClock {
    pub(super) fn new(inner: Arc<dyn Clock>, injector: &FaultInjector) -> Self {
        let injector = injector.clone();
        Self { inner, injector }
    }
}

impl Clock for FaultClock {
    fn now(&self) -> Instant {
        self.inner.now()
    }

    fn wall(&self) -> i64 {
        let ahead = self.injector.read(|faults| faults.clock_ahead);
        self.inner.wall().saturating_add(ahead)
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        self.inner.sleep_until(deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Env, faults::Faults};

    #[tokio::test(start_paused = true)]
    async fn only_the_wall_clock_has_an_offset() {
        let (right, injector) = (Env::sim(1), FaultInjector::default());
        let wrong = injector.wrap(right.clone());
        assert_eq!(wrong.clock.wall(), right.clock.wall());
        for clock_ahead in [5_000_000_000, -7_000_000_000] {
            injector.set(Faults {
                clock_ahead,
                ..Faults::default()
            });
            assert_eq!(wrong.clock.wall(), right.clock.wall() + clock_ahead);
            assert_eq!(wrong.clock.now(), right.clock.now());
        }
    }
}
