//! Determines the status of a check from its results.
//!
//! Pure.

use tumen_model::service::{Check, CheckThresholds, ServiceHealth};
use tumen_rpc::node::CheckStatus;

/// The status of a check, which changes after as many results in a row as its thresholds ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatusTracker {
    thresholds: CheckThresholds,
    status: CheckStatus,
    successes: u32,
    failures: u32,
}

impl StatusTracker {
    /// The status before the first result.
    pub fn new(check: &Check) -> Self {
        Self {
            thresholds: check.thresholds,
            status: match check.initial_status {
                None => CheckStatus::Pending,
                Some(ServiceHealth::Passing) => CheckStatus::Success,
                Some(ServiceHealth::Warning) => CheckStatus::Warning,
                Some(ServiceHealth::Critical) => CheckStatus::Failure,
            },
            successes: 0,
            failures: 0,
        }
    }

    pub fn status(&self) -> CheckStatus {
        self.status
    }

    /// Counts a result and returns the status.
    pub fn record(&mut self, result: CheckStatus) -> CheckStatus {
        let limits = self.thresholds;
        match result {
            CheckStatus::Pending => {}
            CheckStatus::Success | CheckStatus::Warning => {
                (self.successes, self.failures) = (self.successes.saturating_add(1), 0);
                if self.successes >= limits.success_before_passing {
                    self.status = result;
                }
            }
            CheckStatus::Failure => {
                (self.successes, self.failures) = (0, self.failures.saturating_add(1));
                let warns = limits.failures_before_warning;
                if self.failures >= limits.failures_before_critical {
                    self.status = CheckStatus::Failure;
                } else if warns > 0 && self.failures >= warns {
                    self.status = CheckStatus::Warning;
                }
            }
        }
        self.status
    }
}

/// The health that checks with these statuses give; `None`: it is not known yet.
pub fn health(statuses: impl IntoIterator<Item = CheckStatus>) -> Option<ServiceHealth> {
    let (mut worst, mut pending) = (ServiceHealth::Passing, false);
    for status in statuses {
        worst = worst.max(match status {
            CheckStatus::Pending => {
                pending = true;
                continue;
            }
            CheckStatus::Success => ServiceHealth::Passing,
            CheckStatus::Warning => ServiceHealth::Warning,
            CheckStatus::Failure => ServiceHealth::Critical,
        });
    }
    (!pending || worst == ServiceHealth::Critical).then_some(worst)
}

#[cfg(test)]
mod tests {
    use super::*;
    use CheckStatus::{Failure, Pending, Success, Warning};

    /// The statuses after each result.
    fn statuses(thresholds: (u32, u32, u32), results: &[CheckStatus]) -> Vec<CheckStatus> {
        let (success_before_passing, failures_before_critical, failures_before_warning) =
            thresholds;
        let mut tracker = StatusTracker {
            thresholds: CheckThresholds {
                success_before_passing,
                failures_before_critical,
                failures_before_warning,
            },
            status: Pending,
            successes: 0,
            failures: 0,
        };
        results.iter().map(|r| tracker.record(*r)).collect()
    }

    #[test]
    fn every_result_counts_without_thresholds() {
        let results = [Failure, Success, Warning, Failure];
        assert_eq!(statuses((0, 0, 0), &results), results);
        assert_eq!(statuses((1, 1, 0), &results), results);
    }

    #[test]
    fn results_in_a_row_change_the_status() {
        assert_eq!(
            statuses(
                (2, 3, 0),
                &[Success, Success, Failure, Failure, Success, Failure]
            ),
            [Pending, Success, Success, Success, Success, Success]
        );
        assert_eq!(
            statuses((0, 3, 2), &[Success, Failure, Failure, Failure, Success]),
            [Success, Success, Warning, Failure, Success]
        );
    }

    #[test]
    fn the_worst_check_decides_about_the_health() {
        assert_eq!(health([]), Some(ServiceHealth::Passing));
        assert_eq!(health([Success, Warning]), Some(ServiceHealth::Warning));
        assert_eq!(health([Success, Pending]), None);
        assert_eq!(health([Pending, Failure]), Some(ServiceHealth::Critical));
    }
}
