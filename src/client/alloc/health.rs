//! Decides whether an allocation is healthy in its deployment.
//!
//! Pure. An allocation is healthy once all its tasks run and all required checks pass for
//! `min_healthy_time` without interruption. It is unhealthy as soon as a task has failed, or if it
//! is not healthy by the deadline.

use std::time::Duration;

use tumen_model::Timestamp;
use tumen_model::job::{HealthCheck, TaskGroup};

/// The rule for the allocations of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthRule {
    pub check: HealthCheck,
    pub min_healthy_time: Duration,
    pub deadline: Duration,
}

impl HealthRule {
    /// The rule of the `update` block in a deployment, else that of the `migrate` block: a drain
    /// waits until the allocations that it migrated are healthy.
    pub fn of(group: &TaskGroup, in_deployment: bool) -> Option<Self> {
        if in_deployment {
            group.update.map(|update| Self {
                check: update.health_check,
                min_healthy_time: update.min_healthy_time,
                deadline: update.healthy_deadline,
            })
        } else {
            group.migrate.map(|migrate| Self {
                check: migrate.health_check,
                min_healthy_time: migrate.min_healthy_time,
                deadline: migrate.healthy_deadline,
            })
        }
    }
}

/// The current state of an allocation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthInputs {
    /// All tasks that should run are running.
    pub tasks_running: bool,
    /// A task has failed and will not be restarted.
    pub task_failed: bool,
    /// All required checks pass.
    pub checks_passing: bool,
}

/// The health of an allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthStatus {
    Healthy,
    Unhealthy(&'static str),
    /// Not known yet: update again at this time at the latest.
    PendingUntil(Timestamp),
    /// Users set the health through the API.
    Manual,
}

/// Tracks the health of one allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthTracker {
    rule: HealthRule,
    started: Timestamp,
    healthy_since: Option<Timestamp>,
}

impl HealthTracker {
    /// Tracks an allocation that was started at `started`.
    pub fn new(rule: HealthRule, started: Timestamp) -> Self {
        Self {
            rule,
            started,
            healthy_since: None,
        }
    }

    /// Determines the health at `now`.
    pub fn update(&mut self, inputs: HealthInputs, now: Timestamp) -> HealthStatus {
        if self.rule.check == HealthCheck::Manual {
            return HealthStatus::Manual;
        }
        if inputs.task_failed {
            return HealthStatus::Unhealthy("Unhealthy because of failed task");
        }
        let checks = self.rule.check != HealthCheck::Checks || inputs.checks_passing;
        let deadline = self.started.plus(self.rule.deadline);
        if !(inputs.tasks_running && checks) {
            self.healthy_since = None;
            if now >= deadline {
                return HealthStatus::Unhealthy(if inputs.tasks_running {
                    "Task not running by deadline: checks do not pass"
                } else {
                    "Task not running by deadline"
                });
            }
            return HealthStatus::PendingUntil(deadline);
        }
        let since = *self.healthy_since.get_or_insert(now);
        let healthy_at = since.plus(self.rule.min_healthy_time);
        if now >= healthy_at {
            HealthStatus::Healthy
        } else if now >= deadline {
            HealthStatus::Unhealthy("Task not healthy for long enough by deadline")
        } else {
            HealthStatus::PendingUntil(healthy_at.min(deadline))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULE: HealthRule = HealthRule {
        check: HealthCheck::Checks,
        min_healthy_time: Duration::from_secs(10),
        deadline: Duration::from_secs(300),
    };
    const GOOD: HealthInputs = HealthInputs {
        tasks_running: true,
        task_failed: false,
        checks_passing: true,
    };

    fn at(secs: u64) -> Timestamp {
        Timestamp(1).plus(Duration::from_secs(secs))
    }

    #[test]
    fn healthy_after_min_healthy_time_without_interruption() {
        let mut tracker = HealthTracker::new(RULE, at(0));
        assert_eq!(
            tracker.update(HealthInputs::default(), at(0)),
            HealthStatus::PendingUntil(at(300))
        );
        assert_eq!(
            tracker.update(GOOD, at(2)),
            HealthStatus::PendingUntil(at(12))
        );
        let broken = HealthInputs {
            checks_passing: false,
            ..GOOD
        };
        assert_eq!(
            tracker.update(broken, at(8)),
            HealthStatus::PendingUntil(at(300))
        );
        assert_eq!(
            tracker.update(GOOD, at(9)),
            HealthStatus::PendingUntil(at(19)),
            "the time starts again"
        );
        assert_eq!(tracker.update(GOOD, at(19)), HealthStatus::Healthy);
    }

    #[test]
    fn unhealthy_after_a_failure_or_at_the_deadline() {
        let mut tracker = HealthTracker::new(RULE, at(0));
        let failed = HealthInputs {
            task_failed: true,
            ..GOOD
        };
        assert!(matches!(
            tracker.update(failed, at(1)),
            HealthStatus::Unhealthy(_)
        ));
        let broken = HealthInputs {
            checks_passing: false,
            ..GOOD
        };
        assert!(matches!(
            tracker.update(broken, at(300)),
            HealthStatus::Unhealthy(_)
        ));
    }

    #[test]
    fn task_states_ignore_checks() {
        let rule = HealthRule {
            check: HealthCheck::TaskStates,
            ..RULE
        };
        let mut tracker = HealthTracker::new(rule, at(0));
        let no_checks = HealthInputs {
            checks_passing: false,
            ..GOOD
        };
        tracker.update(no_checks, at(0));
        assert_eq!(tracker.update(no_checks, at(10)), HealthStatus::Healthy);
    }
}
