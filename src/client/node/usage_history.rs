//! Keeps an hour of the usage of the machine and of each allocation in memory: 4 kB for each.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_util::{StreamExt, stream};

use crate::Client;
use tumen_env::timeout;
use tumen_model::AllocId;
use tumen_model::usage::{self, INTERVAL_S, KEPT_S, Sample};

/// How many allocations are measured at once.
const CONCURRENT: usize = 16;
/// How long the measurement of one may take.
const MEASURE_MAX: Duration = Duration::from_secs(5);

/// The samples by allocation; `None`: the machine.
#[derive(Default)]
pub(crate) struct UsageHistory(BTreeMap<Option<AllocId>, VecDeque<Sample>>);

impl UsageHistory {
    /// Adds the samples of one time. Those from before the last hour are dropped, and those of the
    /// future, which a clock that was set back leaves.
    fn record(&mut self, time: u32, samples: Vec<(Option<AllocId>, Sample)>) {
        let kept = time.saturating_sub(KEPT_S)..time;
        self.0.retain(|_, series| {
            series.retain(|sample| kept.contains(&sample.time));
            !series.is_empty()
        });
        for (subject, sample) in samples {
            self.0.entry(subject).or_default().push_back(sample);
        }
    }

    pub(crate) fn sum(&self, subjects: impl IntoIterator<Item = Option<AllocId>>) -> Vec<Sample> {
        usage::sum(
            subjects
                .into_iter()
                .filter_map(|subject| self.0.get(&subject))
                .flatten()
                .copied(),
        )
    }
}

impl Client {
    /// Takes samples until it is dropped.
    pub(crate) async fn record_usage(self) {
        let clock = &self.context.env.clock;
        // The first measurement of the processors covers the time since the machine was started.
        self.host_usage().await;
        loop {
            let now = u32::try_from(clock.wall() / 1_000_000_000).unwrap_or_default();
            let time = (now + 1).next_multiple_of(INTERVAL_S);
            clock.sleep(Duration::from_secs((time - now).into())).await;
            let host = self.host_usage().await;
            let mut samples = vec![(
                None,
                Sample {
                    time,
                    cpu_mhz: host.cpu_ticks as u32,
                    memory_bytes: host.memory_used,
                },
            )];
            let allocs: Vec<_> = self
                .allocs
                .unfinished_states()
                .iter()
                .map(|state| state.alloc.id)
                .collect();
            let mut measured = stream::iter(allocs)
                .map(|alloc| self.sample(alloc, time))
                .buffer_unordered(CONCURRENT);
            while let Some(sample) = measured.next().await {
                samples.extend(sample);
            }
            self.usage.lock().record(time, samples);
        }
    }

    /// `None`, a gap in the chart: a task has just ended, or its driver does not respond.
    async fn sample(&self, alloc: AllocId, time: u32) -> Option<(Option<AllocId>, Sample)> {
        let measured = timeout(
            &*self.context.env.clock,
            MEASURE_MAX,
            self.alloc_stats(alloc),
        )
        .await;
        let tasks = measured.ok()?.ok()?.tasks.into_values().map(|task| Sample {
            time,
            cpu_mhz: task.cpu_ticks.unwrap_or_default() as u32,
            memory_bytes: task.memory_usage.or(task.memory_rss).unwrap_or_default(),
        });
        Some((Some(alloc), usage::sum(tasks).pop()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_added_up_and_kept_for_an_hour() {
        let [a, b] = [1, 2].map(|id| Some(AllocId(uuid::Uuid::from_u128(id))));
        let mut history = UsageHistory::default();
        let mut record = |time, subjects: &[Option<AllocId>]| {
            let sample = Sample {
                time,
                cpu_mhz: 10,
                memory_bytes: 1,
            };
            history.record(
                time,
                subjects.iter().map(|subject| (*subject, sample)).collect(),
            );
            let sums = history.sum([a, b]).into_iter();
            (
                sums.map(|sum| (sum.time, sum.cpu_mhz)).collect::<Vec<_>>(),
                history.0.len(),
            )
        };
        assert_eq!(record(15, &[None, a, b]), (vec![(15, 20)], 3));
        assert_eq!(record(30, &[a]), (vec![(15, 20), (30, 10)], 3));
        assert_eq!(record(3630, &[a]), (vec![(30, 10), (3630, 10)], 1));
        assert_eq!(
            record(30, &[a]),
            (vec![(30, 10)], 1),
            "the clock was set back"
        );
    }
}
