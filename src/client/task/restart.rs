//! The restart policy: whether a task that ended is started again on this node.
//!
//! Pure. Attempts are counted in an interval that begins with its first restart, as in Nomad.
//! Manual restarts do not count.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use tumen_model::Timestamp;
use tumen_model::job::{JobType, RestartMode, RestartPolicy};
use tumen_model::text::duration;

/// Random extra delay, as a share of the delay, so that tasks do not restart all at once.
const JITTER: f64 = 0.25;

/// How one run of a task ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// It ran and exited.
    Exited { success: bool },
    /// It could not be started.
    NotStarted { recoverable: bool },
}

/// What to do with the task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Its work is done.
    Done,
    /// Start it again after a delay.
    Restart { after: Duration, reason: String },
    /// It has failed: do not restart it.
    Fail { reason: String },
}

/// Counts the restarts in the current interval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartTracker {
    attempts: u32,
    interval_start: Timestamp,
}

impl RestartTracker {
    /// Applies `policy` to a run that ended at `now`. `random` in 0..1 sets the jitter.
    pub fn decide(
        &mut self,
        policy: &RestartPolicy,
        kind: JobType,
        outcome: RunOutcome,
        now: Timestamp,
        random: f64,
    ) -> Decision {
        match outcome {
            RunOutcome::Exited { success: true } if kind.is_batch() => {
                return Decision::Done;
            }
            RunOutcome::NotStarted { recoverable: false } => {
                return Decision::Fail {
                    reason: "Error was unrecoverable".to_string(),
                };
            }
            RunOutcome::Exited { .. } | RunOutcome::NotStarted { .. } => {}
        }
        if policy.attempts == 0 {
            return Decision::Fail {
                reason: "Policy allows no restarts".to_string(),
            };
        }
        if !self.interval_start.is_set() || now.since(self.interval_start) > policy.interval {
            *self = Self {
                attempts: 0,
                interval_start: now,
            };
        }
        self.attempts += 1;
        if self.attempts <= policy.attempts {
            let after = policy.delay.mul_f64(1.0 + JITTER * random);
            return Decision::Restart {
                after,
                reason: "Restart within policy".to_string(),
            };
        }
        match policy.mode {
            RestartMode::Fail => Decision::Fail {
                reason: format!(
                    "Exceeded allowed attempts {} in interval {} and mode is \"fail\"",
                    policy.attempts,
                    duration::format(policy.interval),
                ),
            },
            RestartMode::Delay => {
                let after = self.interval_start.plus(policy.interval).since(now);
                let reason = "Exceeded allowed attempts, applying a delay".to_string();
                Decision::Restart {
                    after: after + Duration::from_millis(1),
                    reason,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: RestartPolicy = RestartPolicy {
        attempts: 2,
        interval: Duration::from_secs(600),
        delay: Duration::from_secs(15),
        mode: RestartMode::Fail,
        render_templates: false,
    };

    fn at(secs: i64) -> Timestamp {
        Timestamp(1_000_000_000_000 + secs * 1_000_000_000)
    }

    #[test]
    fn attempts_are_counted_per_interval() {
        let mut tracker = RestartTracker::default();
        let failed = RunOutcome::Exited { success: false };
        let mut decide = |secs| tracker.decide(&POLICY, JobType::Service, failed, at(secs), 0.0);
        assert!(matches!(decide(0), Decision::Restart { .. }));
        assert!(matches!(decide(20), Decision::Restart { .. }));
        assert_eq!(
            decide(40),
            Decision::Fail {
                reason: "Exceeded allowed attempts 2 in interval 10m0s and mode is \"fail\"".into()
            }
        );
        assert!(
            matches!(decide(601), Decision::Restart { .. }),
            "a new interval begins"
        );
    }

    #[test]
    fn delay_mode_waits_for_the_interval_to_end() {
        let policy = RestartPolicy {
            mode: RestartMode::Delay,
            attempts: 1,
            ..POLICY
        };
        let mut tracker = RestartTracker::default();
        let failed = RunOutcome::Exited { success: false };
        tracker.decide(&policy, JobType::Service, failed, at(0), 0.0);
        let Decision::Restart { after, .. } =
            tracker.decide(&policy, JobType::Service, failed, at(100), 0.0)
        else {
            panic!("delay mode always restarts")
        };
        assert_eq!(after.as_secs(), 500);
    }

    #[test]
    fn success_ends_batch_and_restarts_service() {
        let fine = RunOutcome::Exited { success: true };
        let decide = |kind| RestartTracker::default().decide(&POLICY, kind, fine, at(0), 1.0);
        assert_eq!(decide(JobType::Batch), Decision::Done);
        let Decision::Restart { after, .. } = decide(JobType::Service) else {
            panic!("a service is restarted")
        };
        assert_eq!(after, Duration::from_millis(18_750), "15 s and a quarter");
    }

    #[test]
    fn unrecoverable_errors_and_empty_policies_fail_at_once() {
        let none = RestartPolicy {
            attempts: 0,
            ..POLICY
        };
        let mut tracker = RestartTracker::default();
        let broken = RunOutcome::NotStarted { recoverable: false };
        let decision = tracker.decide(&POLICY, JobType::Service, broken, at(0), 0.0);
        assert_eq!(
            decision,
            Decision::Fail {
                reason: "Error was unrecoverable".into()
            }
        );
        let missing = RunOutcome::NotStarted { recoverable: true };
        let decision = tracker.decide(&none, JobType::Service, missing, at(0), 0.0);
        assert_eq!(
            decision,
            Decision::Fail {
                reason: "Policy allows no restarts".into()
            }
        );
    }
}
