//! Waits for states.

use std::cell::RefCell;
use std::time::{Duration, Instant};

/// Timeout of all waits.
pub const LIMIT: Duration = Duration::from_secs(90);

/// The pause between two checks grows, since many of them start a process.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// How much of the last status a timeout shows, in characters.
const SHOWN: usize = 6000;

thread_local! {
    static LAST_STATUS: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Notes what this test has seen last, for the message of a timeout. Commands and requests of the
/// harness do so by themselves.
pub fn observe(status: String) {
    LAST_STATUS.set(status);
}

/// Repeats `check` until it returns a value.
#[track_caller]
pub fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    observe("none".to_owned());
    loop {
        if let Some(found) = check() {
            return found;
        }
        let waited = started.elapsed();
        if waited > LIMIT {
            let status = LAST_STATUS.take();
            panic!("timeout waiting until {what}; last status: {status:.SHOWN$}");
        }
        std::thread::sleep((waited / 8).clamp(FIRST_PAUSE, LONGEST_PAUSE));
    }
}
