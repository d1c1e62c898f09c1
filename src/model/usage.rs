//! The CPU time and memory that were used during the last hour.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The seconds between two samples. All nodes take them at its multiples, so they can be added up.
pub const INTERVAL_S: u32 = 15;
/// For how many seconds samples are kept.
pub const KEPT_S: u32 = 3600;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// Seconds since the Unix epoch.
    pub time: u32,
    pub cpu_mhz: u32,
    pub memory_bytes: u64,
}

/// Adds up the samples of the same time. The oldest is the first.
pub fn sum(samples: impl IntoIterator<Item = Sample>) -> Vec<Sample> {
    let mut sums: BTreeMap<u32, Sample> = BTreeMap::new();
    for sample in samples {
        let sum = sums.entry(sample.time).or_default();
        sum.time = sample.time;
        sum.cpu_mhz = sum.cpu_mhz.saturating_add(sample.cpu_mhz);
        sum.memory_bytes = sum.memory_bytes.saturating_add(sample.memory_bytes);
    }
    sums.into_values().collect()
}
