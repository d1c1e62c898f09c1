//! The reschedule policy: when a failed allocation is replaced, and the reschedule tracker.

use std::time::Duration;

use tumen_model::job::{DelayFunction, ReschedulePolicy};
use tumen_model::{Allocation, RescheduleEvent, Timestamp};

/// How many events the tracker keeps if attempts are unlimited.
const TRACKER_EVENTS_MAX: usize = 5;
/// A replacement that is due this soon is placed now.
const DUE_WITHIN: Duration = Duration::from_secs(1);

/// When an allocation is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum When {
    Never,
    Now,
    At(Timestamp),
}

/// When to replace `alloc`, which failed or was disconnected at `since`.
pub(super) fn reschedule_time(
    alloc: &Allocation,
    policy: &ReschedulePolicy,
    since: Timestamp,
    now: Timestamp,
) -> When {
    let delay = next_delay(&alloc.reschedules, policy, since);
    if !has_attempts_left(&alloc.reschedules, policy, since, delay) {
        return When::Never;
    }
    let at = since.plus(delay);
    if at <= now.plus(DUE_WITHIN) {
        When::Now
    } else {
        When::At(at)
    }
}

/// When the allocation's last task ended, or else its last change. The time comes from the client's
/// clock, which may be hours off, so it is limited to the allocation's lifetime by the servers' clock.
pub(super) fn failed_at(alloc: &Allocation) -> Timestamp {
    let ended = alloc.task_states.values().map(|s| s.finished_at).max();
    match ended {
        Some(at) if at.is_set() => at.max(alloc.create_time).min(alloc.modify_time),
        Some(_) | None => alloc.modify_time,
    }
}

fn has_attempts_left(
    past: &[RescheduleEvent],
    policy: &ReschedulePolicy,
    since: Timestamp,
    delay: Duration,
) -> bool {
    if policy.unlimited {
        return true;
    }
    let recent = past
        .iter()
        .filter(|e| since.since(e.time) < policy.interval)
        .count();
    policy.attempts > 0
        && recent < policy.attempts as usize
        && (past.is_empty() || delay < policy.interval)
}

/// The delay before the next replacement.
pub(super) fn next_delay(
    past: &[RescheduleEvent],
    policy: &ReschedulePolicy,
    since: Timestamp,
) -> Duration {
    let Some(last) = past.last() else {
        return policy.delay;
    };
    let grown = match policy.function {
        DelayFunction::Constant => return policy.delay,
        DelayFunction::Exponential => last.delay.saturating_mul(2),
        DelayFunction::Fibonacci => match past.len().checked_sub(2).map(|i| past[i].delay) {
            // The sequence restarts after a reset.
            Some(before) if before == policy.max_delay && last.delay == policy.delay => last.delay,
            Some(before) => last.delay.saturating_add(before),
            None => last.delay,
        },
    };
    if policy.max_delay.is_zero() || grown <= policy.max_delay {
        return grown;
    }
    // An allocation that ran longer than the maximum delay had recovered: the delay is reset.
    if since.since(last.time) > policy.max_delay {
        policy.delay
    } else {
        policy.max_delay
    }
}

/// The reschedule tracker of the replacement of `previous`.
pub(super) fn next_tracker(
    previous: &Allocation,
    policy: &ReschedulePolicy,
    now: Timestamp,
) -> Vec<RescheduleEvent> {
    let since = failed_at(previous);
    let mut events = previous.reschedules.clone();
    if policy.unlimited {
        let extra = (events.len() + 1).saturating_sub(TRACKER_EVENTS_MAX);
        events.drain(..extra);
    } else {
        events.retain(|e| now.since(e.time) < policy.interval);
    }
    events.push(RescheduleEvent {
        time: now,
        previous_alloc: previous.id,
        previous_node: previous.node_id,
        delay: next_delay(&previous.reschedules, policy, since),
    });
    events
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::{AllocId, NodeId};

    const SECOND: i64 = 1_000_000_000;

    fn policy(function: DelayFunction, max_s: u64) -> ReschedulePolicy {
        ReschedulePolicy {
            attempts: 0,
            interval: Duration::ZERO,
            delay: Duration::from_secs(5),
            function,
            max_delay: Duration::from_secs(max_s),
            unlimited: true,
        }
    }

    /// The delays in seconds after `n` failures, each `run_s` after the start.
    fn delays(policy: &ReschedulePolicy, n: usize, run_s: i64) -> Vec<u64> {
        let mut past: Vec<RescheduleEvent> = Vec::new();
        let mut now = Timestamp(SECOND);
        let mut seen = Vec::new();
        for _ in 0..n {
            now = Timestamp(now.0 + run_s * SECOND);
            let delay = next_delay(&past, policy, now);
            seen.push(delay.as_secs());
            now = now.plus(delay);
            past.push(RescheduleEvent {
                time: now,
                previous_alloc: AllocId(uuid::Uuid::nil()),
                previous_node: NodeId(uuid::Uuid::nil()),
                delay,
            });
        }
        seen
    }

    #[test]
    fn delays_follow_the_delay_function() {
        use DelayFunction::*;
        assert_eq!(delays(&policy(Constant, 0), 3, 1), [5, 5, 5]);
        assert_eq!(delays(&policy(Exponential, 30), 5, 1), [5, 10, 20, 30, 30]);
        assert_eq!(delays(&policy(Fibonacci, 30), 6, 1), [5, 5, 10, 15, 25, 30]);
    }

    #[test]
    fn a_long_run_resets_the_delay() {
        let policy = policy(DelayFunction::Exponential, 10);
        assert_eq!(delays(&policy, 5, 60), [5, 10, 5, 10, 5]);
    }

    #[test]
    fn attempts_count_within_their_interval() {
        let bounded = ReschedulePolicy {
            attempts: 1,
            interval: Duration::from_secs(60),
            unlimited: false,
            ..policy(DelayFunction::Constant, 0)
        };
        let event = RescheduleEvent {
            time: Timestamp(100 * SECOND),
            previous_alloc: AllocId(uuid::Uuid::nil()),
            previous_node: NodeId(uuid::Uuid::nil()),
            delay: Duration::from_secs(5),
        };
        let at = |s: i64| Timestamp(s * SECOND);
        let delay = Duration::from_secs(5);
        assert!(has_attempts_left(&[], &bounded, at(110), delay));
        assert!(!has_attempts_left(&[event], &bounded, at(110), delay));
        assert!(has_attempts_left(&[event], &bounded, at(161), delay));
    }
}
