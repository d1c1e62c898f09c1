//! Profiles of this process.
//!
//! Their frames are threads and named tasks, not functions: the released program has no symbols.

use std::collections::BTreeMap;
use std::time::Duration;

use super::failed;
use tumen_env::real::{ThreadInfo, threads};
use tumen_env::telemetry::pprof::Profile;
use tumen_env::telemetry::task_list::{self, CpuRecording, CpuTimes};
use tumen_env::{Env, blocking};
use tumen_rpc::NodeError;

/// The frame for the work of the runtime, and of threads that run no tasks.
const OUTSIDE: &str = "outside of tasks";

/// Starts to measure the CPU time; the future completes after `duration`, with the profile.
pub(super) fn cpu(
    env: Env,
    duration: Duration,
) -> Result<impl Future<Output = Result<Vec<u8>, NodeError>> + Send, NodeError> {
    let busy = || NodeError::Failed("cpu profiling already in use".to_owned());
    let recording = CpuRecording::start().ok_or_else(busy)?;
    Ok(async move {
        let (start, before) = (env.clock.wall(), read_threads().await?);
        env.clock.sleep(duration).await;
        let after = read_threads().await?;
        encode(&Profile {
            measure: ("cpu", "nanoseconds"),
            start,
            duration,
            samples: cpu_samples(recording.finish(), &before, &after),
        })
    })
}

/// The times of the tasks, and what else their threads have used between `before` and `after`.
fn cpu_samples(
    mut times: CpuTimes,
    before: &[ThreadInfo],
    after: &[ThreadInfo],
) -> Vec<(Vec<String>, u64)> {
    let mut rest: BTreeMap<&str, Duration> = BTreeMap::new();
    for thread in after {
        let earlier = before.iter().find(|earlier| earlier.id == thread.id);
        let earlier = earlier.map_or(Duration::ZERO, |earlier| earlier.cpu);
        *rest.entry(&thread.name).or_default() += thread.cpu.saturating_sub(earlier);
    }
    for ((thread, _), used) in &times {
        if let Some(rest) = rest.get_mut(thread.as_str()) {
            *rest = rest.saturating_sub(*used);
        }
    }
    let rest = rest.into_iter();
    times.extend(rest.map(|(thread, used)| ((thread.to_owned(), OUTSIDE.to_owned()), used)));
    let used = times.into_iter().filter(|(_, used)| !used.is_zero());
    let samples = used.map(|((thread, task), used)| {
        let nanos = u64::try_from(used.as_nanos()).unwrap_or(u64::MAX);
        (vec![task, format!("thread {thread}")], nanos)
    });
    samples.collect()
}

/// A profile with the number of tasks of each kind.
pub(super) fn task_counts(env: &Env) -> Result<Vec<u8>, NodeError> {
    let mut counts: BTreeMap<Vec<String>, u64> = BTreeMap::new();
    for task in task_list::tasks() {
        *counts.entry(vec![task_list::kind(&task.name)]).or_default() += 1;
    }
    encode(&Profile {
        measure: ("tasks", "count"),
        start: env.clock.wall(),
        duration: Duration::ZERO,
        samples: counts.into_iter().collect(),
    })
}

/// A line for each thread and each task.
pub(super) async fn threads_and_tasks() -> Result<String, NodeError> {
    let (threads, tasks) = (read_threads().await?, task_list::tasks());
    let mut lines = vec![format!("{} threads", threads.len())];
    lines.extend(threads.iter().map(|thread| {
        let (id, state, cpu) = (thread.id, &thread.state, thread.cpu);
        format!("thread {id} [{state}, CPU {cpu:?}]: {}", thread.name)
    }));
    lines.push(format!("\n{} tasks", tasks.len()));
    lines.extend(tasks.iter().map(|task| {
        let state = if task.is_running { "runs" } else { "waits" };
        let (id, age, steps) = (task.id, task.age.as_secs(), task.steps);
        format!(
            "task {id} [{state}, age {age}s, {steps} steps]: {}",
            task.name
        )
    }));
    Ok(lines.join("\n") + "\n")
}

async fn read_threads() -> Result<Vec<ThreadInfo>, NodeError> {
    let read = blocking("list-threads", threads).await;
    read.map_err(|error| failed("list the threads", error))
}

fn encode(profile: &Profile) -> Result<Vec<u8>, NodeError> {
    let encoded = profile.encode();
    encoded.map_err(|error| failed("write the profile", error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_outside_of_tasks_belongs_to_its_thread() {
        let thread = |id, name: &str, nanos| ThreadInfo {
            id,
            name: name.to_owned(),
            state: "S".to_owned(),
            cpu: Duration::from_nanos(nanos),
        };
        let before = [thread(1, "worker", 100), thread(2, "store", 50)];
        let after = [
            thread(1, "worker", 130),
            thread(2, "store", 50),
            thread(3, "worker", 10),
        ];
        let key = ("worker".to_owned(), "gossip".to_owned());
        let times = CpuTimes::from([(key, Duration::from_nanos(25))]);
        let stack = |task: &str| vec![task.to_owned(), "thread worker".to_owned()];
        assert_eq!(
            cpu_samples(times, &before, &after),
            [(stack("gossip"), 25), (stack(OUTSIDE), 15)]
        );
    }
}
