//! Keeps track of the machine's NVIDIA GPUs: a driver may load late, and a GPU may fail.

mod nvml;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::host::Gpu;

/// How long a look is good for.
const INTERVAL: Duration = Duration::from_secs(60);
/// How long a look may take. Without the persistence mode, the driver needs seconds for each GPU.
const LOOK_MAX: Duration = Duration::from_secs(120);

/// The GPUs of this machine, and why there may be more.
pub(super) fn gpus() -> (Vec<Gpu>, Vec<String>) {
    static WATCH: LazyLock<Mutex<Watch>> =
        LazyLock::new(|| Mutex::new(Watch::new(nvml::look, Instant::now())));
    let Look { gpus, problems } = WATCH.lock().at(Instant::now());
    (gpus, problems)
}

/// What the driver says at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Look {
    gpus: Vec<Gpu>,
    /// The errors of the library, and of GPUs that cannot even be identified.
    problems: Vec<String>,
}

impl Look {
    fn failed(problem: String) -> Self {
        Self {
            gpus: Vec::new(),
            problems: vec![problem],
        }
    }

    /// Adds the GPUs that are missing since an earlier look, as failed ones.
    fn after(mut self, earlier: &Self) -> Self {
        for gpu in &earlier.gpus {
            let problem = match &self.problems[..] {
                _ if self.gpus.iter().any(|found| found.uuid == gpu.uuid) => continue,
                // Operators create and remove instances.
                [] if gpu.uuid.starts_with("MIG-") => continue,
                [] => "the driver no longer offers it".to_owned(),
                problems => problems.join("; "),
            };
            self.gpus.push(Gpu {
                problem: Some(problem),
                ..gpu.clone()
            });
        }
        self
    }
}

/// Looks again on a thread that nobody waits for: calls of a driver with a failed GPU can hang.
struct Watch {
    look: fn() -> Look,
    known: Look,
    /// When the last look began.
    began: Instant,
    running: Option<JoinHandle<Look>>,
}

impl Watch {
    fn new(look: fn() -> Look, now: Instant) -> Self {
        Self {
            look,
            known: look(),
            began: now,
            running: None,
        }
    }

    fn at(&mut self, now: Instant) -> Look {
        if let Some(ended) = self.running.take_if(|thread| thread.is_finished()) {
            let panicked = |_| Look::failed("reading the GPUs panicked".to_owned());
            self.known = ended.join().unwrap_or_else(panicked).after(&self.known);
        }
        let age = now.saturating_duration_since(self.began);
        if self.running.is_none() && age >= INTERVAL {
            let thread = thread::Builder::new().name("gpus".to_owned());
            // Without a thread, the next call tries again.
            if let Ok(thread) = thread.spawn(self.look) {
                (self.running, self.began) = (Some(thread), now);
            }
        } else if age >= LOOK_MAX {
            let silent = Look::failed("NVIDIA's driver does not respond".to_owned());
            self.known = silent.after(&self.known);
        }
        self.known.clone()
    }
}
