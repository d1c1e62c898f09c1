//! Limits how often an allocation reports a changed health of its services: a check that passes and
//! fails in turns must not fill the replicated log.
//!
//! Pure.

use std::time::Duration;

use tumen_model::Timestamp;

/// How many changes are reported at once, after a time without any.
const BURST: u32 = 5;
/// After how long another change may be reported.
const PAUSE: Duration = Duration::from_secs(60);

/// Counts the changes of one allocation.
#[derive(Debug, Default)]
pub struct HealthChanges {
    /// How many changes were reported and are not forgotten yet.
    counted: u32,
    /// From when on the next one is forgotten.
    since: Timestamp,
}

impl HealthChanges {
    /// Counts a change at `now`; an error is the time at which it may be reported instead.
    pub fn count(&mut self, now: Timestamp) -> Result<(), Timestamp> {
        while self.counted > 0 && now >= self.since.plus(PAUSE) {
            self.counted -= 1;
            self.since = self.since.plus(PAUSE);
        }
        if self.counted == 0 {
            self.since = now;
        }
        if self.counted >= BURST {
            return Err(self.since.plus(PAUSE));
        }
        self.counted += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flapping_check_is_reported_once_a_minute() {
        let start = Timestamp(1);
        let mut changes = HealthChanges::default();
        let mut reported = 0;
        for second in 0..3600 {
            let now = start.plus(Duration::from_secs(second));
            match changes.count(now) {
                Ok(()) => reported += 1,
                Err(next) => assert!(next > now && next <= now.plus(PAUSE)),
            }
        }
        assert_eq!(reported, 5 + 59);
        let later = start.plus(Duration::from_secs(7200));
        for _ in 0..BURST {
            assert_eq!(
                changes.count(later),
                Ok(()),
                "it was stable for long enough"
            );
        }
        assert_eq!(changes.count(later), Err(later.plus(PAUSE)));
    }
}
