//! The metrics registry: counters, gauges and samples with labels.
//!
//! **Owns** all series of this agent, each with its total and its last complete interval of
//! [`INTERVAL`]. **Does not** format: `http` turns a [`Snapshot`] into JSON or text. The number of
//! series is bounded; updates for further ones are counted and dropped.
//!
//! `/v1/metrics` needs minimum, maximum and deviation per interval. Neither `prometheus-client` nor
//! `metrics` keeps these, so a registry like this one would remain around them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Clock;

/// The aggregation interval.
pub const INTERVAL: Duration = Duration::from_secs(10);

/// The maximum number of series. It is exceeded only if a label has too many values.
const SERIES_MAX: usize = 20_000;

/// Label names and values.
pub type Labels<'a> = &'a [(&'static str, &'a str)];

/// The registry. Clones share it.
#[derive(Clone)]
pub struct Metrics {
    inner: Arc<Inner>,
}

struct Inner {
    clock: Arc<dyn Clock>,
    series: Mutex<Series>,
}

#[derive(Default)]
struct Series {
    gauges: BTreeMap<Key, f64>,
    counters: BTreeMap<Key, Values>,
    samples: BTreeMap<Key, Values>,
    dropped: u64,
    /// The labels that were last looked for, whose memory is used again.
    sought: Vec<(&'static str, String)>,
}

/// The identity of a series.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub name: &'static str,
    /// Sorted by label name.
    pub labels: Vec<(&'static str, String)>,
}

impl Key {
    /// The value of a label; empty if the series does not have it.
    pub fn label(&self, name: &str) -> &str {
        let found = self.labels.iter().find(|(label, _)| *label == name);
        found.map_or("", |(_, value)| value)
    }
}

/// Statistics of observed values.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Aggregate {
    pub count: u64,
    pub sum: f64,
    pub sum_of_squares: f64,
    pub min: f64,
    pub max: f64,
    pub last: f64,
}

impl Aggregate {
    fn add(&mut self, value: f64) {
        if self.count == 0 {
            (self.min, self.max) = (value, value);
        }
        self.count += 1;
        self.sum += value;
        self.sum_of_squares += value * value;
        self.min = self.min.min(value);
        self.max = self.max.max(value);
        self.last = value;
    }

    pub fn mean(&self) -> f64 {
        if self.count == 0 {
            0.0
        } else {
            self.sum / self.count as f64
        }
    }

    /// The sample standard deviation.
    pub fn stddev(&self) -> f64 {
        let n = self.count as f64;
        if self.count < 2 {
            return 0.0;
        }
        let variance = (n * self.sum_of_squares - self.sum * self.sum) / (n * (n - 1.0));
        variance.max(0.0).sqrt()
    }

    /// The sum per second over one interval.
    pub fn rate(&self) -> f64 {
        self.sum / INTERVAL.as_secs_f64()
    }
}

/// The values of a counter or sample: in total, in the current interval and in the one before.
#[derive(Clone, Copy)]
struct Values {
    total: Aggregate,
    current: Aggregate,
    previous: Aggregate,
    current_since: Instant,
}

impl Values {
    fn new(now: Instant) -> Self {
        let empty = Aggregate::default();
        Self {
            total: empty,
            current: empty,
            previous: empty,
            current_since: now,
        }
    }

    /// Starts a new interval if the current one is over.
    fn rotate(&mut self, now: Instant) {
        let age = now.saturating_duration_since(self.current_since);
        if age < INTERVAL {
            return;
        }
        let stale = age >= INTERVAL * 2;
        self.previous = if stale {
            Aggregate::default()
        } else {
            self.current
        };
        self.current = Aggregate::default();
        self.current_since = now;
    }

    fn add(&mut self, now: Instant, value: f64) {
        self.rotate(now);
        self.total.add(value);
        self.current.add(value);
    }

    /// The last complete interval, or the current one if it is the first.
    fn interval(&self) -> Aggregate {
        if self.previous.count > 0 {
            self.previous
        } else {
            self.current
        }
    }
}

/// A counter or sample in a snapshot.
#[derive(Debug, Clone, PartialEq)]
pub struct Observed {
    pub key: Key,
    /// Since the agent started.
    pub total: Aggregate,
    /// In the last complete interval, or in the current one if it is the first.
    pub interval: Aggregate,
}

/// All series at one time, sorted by name and labels.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Snapshot {
    /// Nanoseconds since the Unix epoch.
    pub taken_at: i64,
    pub gauges: Vec<(Key, f64)>,
    pub counters: Vec<Observed>,
    pub samples: Vec<Observed>,
    /// Updates that were dropped because there are too many series.
    pub dropped: u64,
}

impl Metrics {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            inner: Arc::new(Inner {
                clock,
                series: Mutex::default(),
            }),
        }
    }

    /// Counts one event.
    pub fn incr(&self, name: &'static str, labels: Labels) {
        self.count(name, labels, 1.0);
    }

    /// Adds to a counter.
    pub fn count(&self, name: &'static str, labels: Labels, value: f64) {
        let now = self.inner.clock.now();
        let mut series = self.inner.series.lock();
        if let Some(known) = series.counter(name, labels) {
            known.add(now, value);
        } else if let Some(key) = series.admit(name, labels, |s| &s.counters) {
            series
                .counters
                .entry(key)
                .or_insert_with(|| Values::new(now))
                .add(now, value);
        }
    }

    /// Sets a gauge.
    pub fn gauge(&self, name: &'static str, labels: Labels, value: f64) {
        let mut series = self.inner.series.lock();
        if let Some(key) = series.admit(name, labels, |s| &s.gauges) {
            series.gauges.insert(key, value);
        }
    }

    /// Removes a gauge whose subject no longer exists.
    pub fn drop_gauge(&self, name: &'static str, labels: Labels) {
        self.inner.series.lock().gauges.remove(&key(name, labels));
    }

    /// Observes one value.
    pub fn sample(&self, name: &'static str, labels: Labels, value: f64) {
        let now = self.inner.clock.now();
        let mut series = self.inner.series.lock();
        if let Some(key) = series.admit(name, labels, |s| &s.samples) {
            series
                .samples
                .entry(key)
                .or_insert_with(|| Values::new(now))
                .add(now, value);
        }
    }

    /// Observes the time since `start`, in milliseconds.
    pub fn since(&self, name: &'static str, labels: Labels, start: Instant) {
        let took = self.inner.clock.now().saturating_duration_since(start);
        self.sample(name, labels, took.as_secs_f64() * 1000.0);
    }

    pub fn snapshot(&self) -> Snapshot {
        let now = self.inner.clock.now();
        let mut series = self.inner.series.lock();
        Snapshot {
            taken_at: self.inner.clock.wall(),
            gauges: series.gauges.iter().map(|(k, v)| (k.clone(), *v)).collect(),
            counters: observe(&mut series.counters, now),
            samples: observe(&mut series.samples, now),
            dropped: series.dropped,
        }
    }
}

impl Series {
    /// A counter that exists. Some count every request, so this allocates nothing.
    fn counter(&mut self, name: &'static str, wanted: Labels) -> Option<&mut Values> {
        let mut labels = std::mem::take(&mut self.sought);
        labels.resize_with(wanted.len(), Default::default);
        for (label, (name, value)) in labels.iter_mut().zip(wanted) {
            label.0 = name;
            (*value).clone_into(&mut label.1);
        }
        labels.sort_unstable();
        let key = Key { name, labels };
        let found = self.counters.get_mut(&key);
        self.sought = key.labels;
        found
    }

    /// The key of a series that exists or may be added.
    fn admit<V>(
        &mut self,
        name: &'static str,
        labels: Labels,
        table: impl Fn(&Self) -> &BTreeMap<Key, V>,
    ) -> Option<Key> {
        let key = key(name, labels);
        let held = self.gauges.len() + self.counters.len() + self.samples.len();
        if held >= SERIES_MAX && !table(self).contains_key(&key) {
            self.dropped += 1;
            return None;
        }
        Some(key)
    }
}

fn key(name: &'static str, labels: Labels) -> Key {
    let mut labels: Vec<_> = labels.iter().map(|(k, v)| (*k, (*v).to_owned())).collect();
    labels.sort();
    Key { name, labels }
}

fn observe(series: &mut BTreeMap<Key, Values>, now: Instant) -> Vec<Observed> {
    let show = |(key, values): (&Key, &mut Values)| {
        values.rotate(now);
        Observed {
            key: key.clone(),
            total: values.total,
            interval: values.interval(),
        }
    };
    series.iter_mut().map(show).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Env;

    #[tokio::test(start_paused = true)]
    async fn a_new_interval_does_not_reset_the_total() {
        let metrics = Env::sim(1).metrics;
        metrics.count("tumen.x", &[], 2.0);
        metrics.count("tumen.x", &[], 4.0);
        tokio::time::advance(INTERVAL).await;
        metrics.count("tumen.x", &[], 10.0);
        let counter = metrics.snapshot().counters.remove(0);
        assert_eq!((counter.total.count, counter.total.sum), (3, 16.0));
        assert_eq!((counter.interval.count, counter.interval.mean()), (2, 3.0));
        assert_eq!((counter.interval.min, counter.interval.max), (2.0, 4.0));
        assert!((counter.interval.stddev() - 2f64.sqrt()).abs() < 1e-9);
        assert_eq!(counter.interval.rate(), 0.6);
    }

    #[test]
    fn the_order_of_labels_does_not_matter() {
        let metrics = Env::sim(1).metrics;
        metrics.gauge("tumen.g", &[("a", "1"), ("b", "2")], 1.0);
        metrics.gauge("tumen.g", &[("b", "2"), ("a", "1")], 5.0);
        let gauges = metrics.snapshot().gauges;
        assert_eq!((gauges.len(), gauges[0].1), (1, 5.0));
        metrics.drop_gauge("tumen.g", &[("a", "1"), ("b", "2")]);
        assert_eq!(metrics.snapshot().gauges.len(), 0);
    }

    #[test]
    fn updates_for_too_many_series_are_counted_and_dropped() {
        let metrics = Env::sim(1).metrics;
        for n in 0..SERIES_MAX + 2 {
            metrics.incr("tumen.many", &[("n", &n.to_string())]);
        }
        metrics.incr("tumen.many", &[("n", "0")]);
        let snapshot = metrics.snapshot();
        assert_eq!((snapshot.counters.len(), snapshot.dropped), (SERIES_MAX, 2));
    }
}
