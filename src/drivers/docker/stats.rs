//! Measures the resource usage of containers: from cgroup files, or from the engine if these are
//! not visible. The files take well below a millisecond; the engine takes up to two seconds.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;

use super::engine::{Engine, EngineError};
use super::{CGROUP_PARENT, Inner, failed};
use crate::{DriverError, TaskHandle};
use tumen_env::real::host_files;
use tumen_model::Timestamp;
use tumen_rpc::node::TaskStats;

/// The time between the first two samples of a container.
const FIRST_SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
const CGROUPS: &str = "/sys/fs/cgroup";

/// The usage at one time. CPU times are totals since the start of the container.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Sample {
    /// Unix nanoseconds.
    pub(super) at: i64,
    cpu: Duration,
    user: Duration,
    system: Duration,
    usage: u64,
    max_usage: Option<u64>,
    rss: u64,
    cache: u64,
    swap: u64,
    throttled_periods: u64,
    throttled: Duration,
}

impl Sample {
    /// The usage since `before`.
    pub(super) fn since(&self, before: &Self, core_mhz: f64) -> TaskStats {
        let wall = (self.at - before.at).max(1) as f64;
        let share = |now: Duration, then: Duration| {
            100.0 * now.saturating_sub(then).as_nanos() as f64 / wall
        };
        let percent = share(self.cpu, before.cpu);
        TaskStats {
            memory_rss: Some(self.rss),
            memory_cache: Some(self.cache),
            memory_swap: Some(self.swap),
            memory_usage: Some(self.usage),
            memory_max_usage: self.max_usage,
            cpu_percent: Some(percent),
            cpu_user_percent: Some(share(self.user, before.user)),
            cpu_system_percent: Some(share(self.system, before.system)),
            cpu_ticks: Some(percent / 100.0 * core_mhz),
            throttled_periods: Some(self.throttled_periods),
            throttled_time: Some(self.throttled),
            time: Timestamp(self.at),
        }
    }

    /// Reads the files of the container's cgroup; `None` if they were not found.
    pub(super) fn from_files(container: &str, at: i64) -> Option<Self> {
        let root = Path::new(CGROUPS);
        if host_files::exists(root.join("cgroup.controllers")) {
            Self::from_v2(&cgroup_paths(root, container), at)
        } else {
            Self::from_v1(root, container, at)
        }
    }

    /// Reads cgroup version 1, with a tree for each controller.
    fn from_v1(root: &Path, container: &str, at: i64) -> Option<Self> {
        let dir = |controller: &str| {
            let found = cgroup_paths(&root.join(controller), container);
            found.into_iter().find(|p| host_files::exists(p))
        };
        let (memory, account) = (dir("memory")?, dir("cpuacct")?);
        let memory_stat = fields(&memory.join("memory.stat"));
        let cpu_stat = dir("cpu").map(|d| fields(&d.join("cpu.stat")));
        let cpu_stat = cpu_stat.unwrap_or_default();
        let nanos = |file: &str| number(&account.join(file)).map(Duration::from_nanos);
        let get = |map: &BTreeMap<String, u64>, key: &str| map.get(key).copied().unwrap_or(0);
        Some(Self {
            at,
            cpu: nanos("cpuacct.usage")?,
            user: nanos("cpuacct.usage_user").unwrap_or_default(),
            system: nanos("cpuacct.usage_sys").unwrap_or_default(),
            usage: number(&memory.join("memory.usage_in_bytes"))?,
            max_usage: number(&memory.join("memory.max_usage_in_bytes")),
            rss: get(&memory_stat, "total_rss"),
            cache: get(&memory_stat, "total_cache"),
            swap: get(&memory_stat, "total_swap"),
            throttled_periods: get(&cpu_stat, "nr_throttled"),
            throttled: Duration::from_nanos(get(&cpu_stat, "throttled_time")),
        })
    }

    /// Reads cgroup version 2, with one tree.
    fn from_v2(cgroup_paths: &[PathBuf], at: i64) -> Option<Self> {
        let dir = cgroup_paths.iter().find(|p| host_files::exists(p))?;
        let (cpu, memory) = (
            fields(&dir.join("cpu.stat")),
            fields(&dir.join("memory.stat")),
        );
        let get = |map: &BTreeMap<String, u64>, key: &str| map.get(key).copied().unwrap_or(0);
        Some(Self {
            at,
            cpu: Duration::from_micros(*cpu.get("usage_usec")?),
            user: Duration::from_micros(get(&cpu, "user_usec")),
            system: Duration::from_micros(get(&cpu, "system_usec")),
            usage: number(&dir.join("memory.current"))?,
            max_usage: number(&dir.join("memory.peak")),
            rss: get(&memory, "anon"),
            cache: get(&memory, "file"),
            swap: number(&dir.join("memory.swap.current")).unwrap_or(0),
            throttled_periods: get(&cpu, "nr_throttled"),
            throttled: Duration::from_micros(get(&cpu, "throttled_usec")),
        })
    }

    /// Requests the usage from the engine.
    pub(super) async fn from_engine(
        engine: &Engine,
        container: &str,
        at: i64,
    ) -> Result<Self, EngineError> {
        let path = format!("/containers/{container}/stats?stream=false&one-shot=true");
        let stats: EngineStats = engine.get(&path).await?;
        let get = |key: &str| stats.memory_stats.stats.get(key).copied().unwrap_or(0);
        let cpu = &stats.cpu_stats.cpu_usage;
        Ok(Self {
            at,
            cpu: Duration::from_nanos(cpu.total_usage),
            user: Duration::from_nanos(cpu.usage_in_usermode),
            system: Duration::from_nanos(cpu.usage_in_kernelmode),
            usage: stats.memory_stats.usage,
            max_usage: stats.memory_stats.max_usage,
            rss: get("rss").max(get("anon")),
            cache: get("cache").max(get("file")),
            swap: get("swap"),
            throttled_periods: stats.cpu_stats.throttling_data.throttled_periods,
            throttled: Duration::from_nanos(stats.cpu_stats.throttling_data.throttled_time),
        })
    }
}

impl Inner {
    async fn sample(&self, container: &str) -> Result<Sample, DriverError> {
        let at = self.clock.wall();
        if let Some(sample) = Sample::from_files(container, at) {
            return Ok(sample);
        }
        let sample = Sample::from_engine(&self.engine, container, at).await;
        sample.map_err(|e| failed("measure", container, e))
    }

    pub(super) async fn stats(&self, handle: &TaskHandle) -> Result<TaskStats, DriverError> {
        let container = self.find(handle)?;
        if container.exit.borrow().is_some() {
            return Err(DriverError::NotFound(format!(
                "task {:?} is not running",
                handle.task
            )));
        }
        let before = container.sample.lock().take();
        let before = match before {
            Some(before) => before,
            None => {
                let first = self.sample(&container.id).await?;
                self.clock.sleep(FIRST_SAMPLE_INTERVAL).await;
                first
            }
        };
        let now = self.sample(&container.id).await?;
        let stats = now.since(&before, self.node.core_mhz);
        *container.sample.lock() = Some(now);
        Ok(stats)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct EngineStats {
    cpu_stats: EngineCpu,
    memory_stats: EngineMemory,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct EngineCpu {
    cpu_usage: EngineCpuUsage,
    throttling_data: EngineThrottling,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct EngineCpuUsage {
    total_usage: u64,
    usage_in_usermode: u64,
    usage_in_kernelmode: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct EngineThrottling {
    throttled_periods: u64,
    throttled_time: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct EngineMemory {
    usage: u64,
    max_usage: Option<u64>,
    stats: BTreeMap<String, u64>,
}

/// The possible paths of a container's cgroup below `root`, one for each cgroup driver of the
/// engine. Containers of older agents are below the engine's own parents.
pub(super) fn cgroup_paths(root: &Path, container: &str) -> Vec<PathBuf> {
    let scope = format!("docker-{container}.scope");
    vec![
        root.join(CGROUP_PARENT).join(container),
        root.join(CGROUP_PARENT).join(&scope),
        root.join("docker").join(container),
        root.join("system.slice").join(&scope),
    ]
}

fn number(file: &Path) -> Option<u64> {
    host_files::read_to_string(file).ok()?.trim().parse().ok()
}

/// Parses a file of `key value` lines.
fn fields(file: &Path) -> BTreeMap<String, u64> {
    let text = host_files::read_to_string(file).unwrap_or_default();
    let pair = |line: &str| {
        let (key, value) = line.split_once(' ')?;
        Some((key.to_string(), value.trim().parse().ok()?))
    };
    text.lines().filter_map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_usage_covers_the_time_between_two_samples() {
        let before = Sample {
            at: 1_000_000_000,
            cpu: Duration::from_millis(100),
            ..Sample::default()
        };
        let now = Sample {
            at: 3_000_000_000,
            cpu: Duration::from_millis(1100),
            usage: 5,
            ..Sample::default()
        };
        let stats = now.since(&before, 2000.0);
        assert_eq!(stats.cpu_percent, Some(50.0));
        assert_eq!(stats.cpu_ticks, Some(1000.0));
        assert_eq!(stats.memory_usage, Some(5));
    }
}
