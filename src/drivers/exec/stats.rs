//! The resource usage of tasks.

use std::time::Duration;

use super::cgroup::Cgroup;
use super::{ExecDriver, key, not_running};
use crate::process;
use crate::{DriverError, TaskHandle};
use tumen_model::Timestamp;
use tumen_rpc::node::TaskStats;

/// The time between the first two measurements of a task's CPU usage.
const FIRST_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// The CPU time that a task had used at one point in time.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    at: i64,
    user: Duration,
    system: Duration,
}

impl ExecDriver {
    pub(super) async fn measure(&self, handle: &TaskHandle) -> Result<TaskStats, DriverError> {
        let running = self.find(handle)?;
        if !running.process.is_alive() {
            return Err(not_running(handle));
        }
        let take_sample = || {
            let cgroup = running.context.cgroup.as_ref();
            let usage = match cgroup.and_then(Cgroup::processes) {
                Some(pids) => process::usage_of(&pids),
                None => process::usage(running.process.pid),
            };
            let sample = Sample {
                at: self.clock.wall(),
                user: usage.user,
                system: usage.system,
            };
            (sample, usage.rss)
        };
        let before = match running.sample {
            Some(sample) => sample,
            None => {
                let (first, _) = take_sample();
                self.clock.sleep(FIRST_SAMPLE_INTERVAL).await;
                first
            }
        };
        let (now, rss) = take_sample();
        if let Some(running) = self.running.lock().get_mut(&key(handle)) {
            running.sample = Some(now);
        }
        let wall = (now.at - before.at).max(1) as f64;
        let percent = |now: Duration, then: Duration| {
            100.0 * now.saturating_sub(then).as_nanos() as f64 / wall
        };
        let user = percent(now.user, before.user);
        let system = percent(now.system, before.system);
        Ok(TaskStats {
            memory_rss: Some(rss),
            memory_usage: Some(rss),
            cpu_percent: Some(user + system),
            cpu_user_percent: Some(user),
            cpu_system_percent: Some(system),
            cpu_ticks: Some((user + system) / 100.0 * self.core_mhz),
            time: Timestamp(now.at),
            ..TaskStats::default()
        })
    }
}
