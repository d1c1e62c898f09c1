//! Shows that the Raft log and the clients' databases stop growing. Ordinary work would need days to
//! reach their limits, so a large job is updated until each of them has shrunk twice.

use super::testnet::{CLIENTS, NAMES, SERVERS, Testnet};
use super::{jobs, usage};
use crate::report::{Report, Unit};
use crate::{Result, http};

const JOB: &str = "large";
const JOB_BYTES: usize = 500_000;
/// By then, several times the limits have been written.
const UPDATES_MAX: usize = 2_000;

/// A store has shrunk if it has lost most of a segment or journal, which have 64 MiB.
const SHRINKS_BY_KB: u64 = 32_000;
const SHRINKS: usize = 2;

/// A snapshot is due after at most 80 MiB of log, and four times as much is kept behind it. Only whole
/// segments are deleted, and the next one is allocated in advance: nine of them, and the snapshots.
const SERVER_MAX_MB: f64 = 620.0;
/// A full journal, its successor, and the tables.
const CLIENT_MAX_MB: f64 = 150.0;

#[derive(Clone, Default)]
struct Store {
    size_kb: u64,
    /// The size each time before it shrank.
    peaks_kb: Vec<u64>,
}

/// Returns the faults.
pub(super) fn fill(net: &Testnet, report: &mut Report) -> Result<Vec<String>> {
    eprintln!("soak: filling the stores");
    let mut stores = vec![Store::default(); NAMES.len()];
    let mut updates = 0;
    while updates < UPDATES_MAX && stores.iter().any(|store| store.peaks_kb.len() < SHRINKS) {
        http::put(net.api(), "/v1/jobs", &jobs::large(JOB, JOB_BYTES, updates))?;
        http::wait(net.api(), &format!("/v1/job/{JOB}/allocations"), |all| {
            all.iter()
                .filter(|alloc| alloc["JobVersion"] == updates)
                .count()
                == CLIENTS
        })?;
        updates += 1;
        for (store, agent) in stores.iter_mut().zip(&net.agents) {
            let size_kb = usage::store_kb(agent);
            if size_kb + SHRINKS_BY_KB < store.size_kb {
                store.peaks_kb.push(store.size_kb);
            }
            store.size_kb = size_kb;
        }
    }
    report.base("updates of a job of 500 kB", Unit::Count, updates as f64);
    let mut faults = Vec::new();
    for (index, (name, store)) in NAMES.iter().zip(stores).enumerate() {
        let max = if index < SERVERS {
            SERVER_MAX_MB
        } else {
            CLIENT_MAX_MB
        };
        let peaks = Vec::from_iter(store.peaks_kb.iter().map(|kb| *kb as f64 / 1e3));
        let [first, .., last] = peaks[..] else {
            faults.push(format!(
                "{name}: its store has {} kB and does not shrink",
                store.size_kb
            ));
            continue;
        };
        report.add(
            &format!("{name}: store when it first shrank"),
            Unit::Mb,
            first,
            max,
        );
        report.add(
            &format!("{name}: store when it last shrank"),
            Unit::Mb,
            last,
            max,
        );
        if peaks.iter().any(|peak| *peak > max) {
            faults.push(format!("{name}: its store had {peaks:?} MB, at most {max}"));
        }
        let memory = usage::memory_kb(&net.agents[index])? as f64 / 1e3;
        report.base(&format!("{name}: own memory then"), Unit::Mb, memory);
    }
    Ok(faults)
}
