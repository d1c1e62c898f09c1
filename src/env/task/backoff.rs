//! Delays between attempts, which grow while attempts fail.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::Env;

/// Doubles the delay after each failure, up to a limit. Half of every delay is random.
pub struct Backoff {
    env: Env,
    first: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    /// The delays for reads from the servers.
    pub fn for_reads(env: Env) -> Self {
        Self::new(env, Duration::from_millis(50), Duration::from_secs(2))
    }

    pub fn new(env: Env, first: Duration, longest: Duration) -> Self {
        Self {
            env,
            first,
            longest,
            next: first,
        }
    }

    /// Starts again with the first delay.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    /// Waits for the next delay. Returns `false` if `token` was cancelled.
    pub async fn wait(&mut self, token: &CancellationToken) -> bool {
        let half = self.next / 2;
        let sleep = self.env.clock.sleep(half + self.env.entropy.jitter(half));
        self.next = (self.next * 2).min(self.longest);
        token.run_until_cancelled(sleep).await.is_some()
    }
}
