//! What follows from changed files: a restart, signals or commands.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::Requests;
use tumen_drivers::TaskHandle;
use tumen_model::job::template::{ChangeMode, ChangeScript, Template};

/// The consequences of the changes since the task has last noticed one. They take effect together.
#[derive(Debug, Default)]
pub(super) struct PendingChange {
    /// The end of the splay of the first change; `None`: there is none.
    pub(super) due: Option<Instant>,
    /// [`Requests::starts`] when a file changed last. A later start has read the new files.
    starts: u64,
    restart: bool,
    signals: BTreeSet<String>,
    scripts: Vec<ChangeScript>,
}

/// What to do with a process.
#[derive(Debug, PartialEq)]
pub(super) enum Reaction {
    Restart,
    /// Send the signals, then run the commands.
    Notify {
        signals: BTreeSet<String>,
        scripts: Vec<ChangeScript>,
    },
}

impl PendingChange {
    /// Adds a changed file. `due`: when to react at the latest.
    pub(super) fn add(&mut self, template: &Template, requests: &Requests, due: Instant) {
        if requests.starts > self.starts {
            *self = Self::default();
        }
        self.starts = requests.starts;
        match template.change_mode {
            ChangeMode::Noop => return,
            ChangeMode::Restart => self.restart = true,
            ChangeMode::Signal => drop(self.signals.insert(template.change_signal.clone())),
            ChangeMode::Script => self.scripts.extend(template.change_script.clone()),
        }
        self.due = Some(self.due.map_or(due, |known| known.min(due)));
    }

    /// When [`PendingChange::take`] will return something; `None`: not before the requests change.
    pub(super) fn wake(&self, requests: &Requests) -> Option<Instant> {
        let concerned = requests.process.is_some() || requests.starts > self.starts;
        self.due.filter(|_| concerned)
    }

    /// Takes what is due. While no process runs, it stays: either the next start has read the files
    /// already, or it is about to.
    pub(super) fn take(
        &mut self,
        requests: &Requests,
        now: Instant,
    ) -> Option<(TaskHandle, Reaction)> {
        let due = self.due?;
        if requests.starts > self.starts {
            *self = Self::default();
            return None;
        }
        if due > now {
            return None;
        }
        let process = requests.process.clone()?;
        let change = std::mem::take(self);
        let reaction = if change.restart {
            Reaction::Restart
        } else {
            Reaction::Notify {
                signals: change.signals,
                scripts: change.scripts,
            }
        };
        Some((process, reaction))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use tumen_drivers::{DriverState, LogTarget};
    use tumen_model::AllocId;

    fn template(mode: ChangeMode) -> Template {
        Template {
            change_mode: mode,
            change_signal: "SIGHUP".to_string(),
            ..Template::default()
        }
    }

    fn running(starts: u64) -> Requests {
        let logs = LogTarget {
            dir: String::new(),
            prefix: String::new(),
            max_files: 1,
            max_file_bytes: 1,
            disabled: false,
        };
        let process = TaskHandle {
            alloc: AllocId(uuid::Uuid::nil()),
            task: "t".to_string(),
            started_at: 1,
            logs,
            state: DriverState::RawExec {
                dir: String::new(),
                pid: 1,
                start_time: 1,
            },
        };
        Requests {
            starts,
            process: Some(process),
            ..Requests::default()
        }
    }

    #[test]
    fn changes_take_effect_together_after_the_splay() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let signals = BTreeSet::from(["SIGHUP".to_string()]);
        let mut change = PendingChange::default();
        assert_eq!(change.take(&running(1), at(9)), None);

        change.add(&template(ChangeMode::Noop), &running(1), at(1));
        assert_eq!(change.take(&running(1), at(9)), None);
        change.add(&template(ChangeMode::Signal), &running(1), at(5));
        assert_eq!(change.take(&running(1), at(4)), None);
        let (_, reaction) = change.take(&running(1), at(5)).unwrap();
        let scripts = Vec::new();
        assert_eq!(reaction, Reaction::Notify { signals, scripts });

        change.add(&template(ChangeMode::Signal), &running(1), at(5));
        change.add(&template(ChangeMode::Restart), &running(1), at(7));
        let (_, reaction) = change.take(&running(1), at(5)).unwrap();
        assert_eq!(reaction, Reaction::Restart);
    }

    #[test]
    fn a_task_that_started_after_the_change_needs_no_restart() {
        let now = Instant::now();
        let mut change = PendingChange::default();
        change.add(&template(ChangeMode::Restart), &running(1), now);
        let starting = Requests {
            process: None,
            ..running(1)
        };
        assert_eq!(change.take(&starting, now), None);
        assert!(change.due.is_some(), "its process may have the old files");
        assert_eq!(change.take(&running(2), now), None);
        assert_eq!(change.due, None);
    }
}
