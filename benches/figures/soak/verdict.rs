//! Compares what is held after the soak with what was held before it.

use std::collections::BTreeSet;
use std::fmt;

use super::REQUESTS_KEPT;
use super::testnet::{CLIENTS, RESTARTED, SERVERS};
use super::usage::{Counts, Kinds, Peers, Sample, Usage};

/// The blocking queries of a cluster at rest: one of each client, and three of the ingress. Each may
/// have been passed on to the leader.
const REQUESTS_MAX: usize = 2 * (CLIENTS + 3);

/// What an agent's memory may grow by, while its caches fill and its heap fragments.
const MEMORY_GROWTH_KB: u64 = 16_000;
/// The same for the second half alone, when the small caches are full.
const LATE_MEMORY_GROWTH_KB: u64 = 3_000;

/// What a server may keep for each entry of the Raft log. Its cache of 64 MiB is full only after hours.
const ENTRY_KB: u64 = 1;

/// Threads for blocking work take turns, so periodic work can keep a few from ending as idle.
const POOL_THREADS_GROWTH: u64 = 3;

/// A client's database writes a table for each MiB, and merges them when there are four.
const STORE_FILES_GROWTH: u64 = 6;

/// A directory keeps the blocks of the most entries that it has had.
const DISK_GROWTH_KB: u64 = 64;

/// A figure of an agent: its name, how it is read, and how many of its units are shown as one.
type Figure = (&'static str, fn(&Usage) -> u64, f64);

const FIGURES: [Figure; 8] = [
    ("own memory, MB", |usage| usage.memory_kb, 1e3),
    ("disk without stores, kB", |usage| usage.disk_kb, 1.0),
    ("stores, MB", |usage| usage.store_kb, 1e3),
    (
        "connections with agents",
        |usage| (usage.peers.opened + usage.peers.accepted) as u64,
        1.0,
    ),
    ("open files of stores", |usage| usage.store_files, 1.0),
    ("threads of the pool", |usage| usage.pool_threads, 1.0),
    ("request ids", |usage| usage.request_ids, 1.0),
    ("Raft index", |usage| usage.raft_index, 1.0),
];

/// All samples of a soak.
pub(super) struct History {
    /// Taken without jobs; the first after the warm-up.
    rests: Vec<Sample>,
    busy: Vec<Sample>,
}

impl History {
    pub(super) fn new(before: Sample) -> Self {
        Self {
            rests: vec![before],
            busy: Vec::new(),
        }
    }

    pub(super) fn add_busy(&mut self, sample: Sample) {
        self.busy.push(sample);
    }

    pub(super) fn add_rest(&mut self, sample: Sample) {
        self.rests.push(sample);
    }

    pub(super) fn before(&self) -> &Sample {
        &self.rests[0]
    }

    fn after(&self) -> &Sample {
        &self.rests[self.rests.len() - 1]
    }

    fn all(&self) -> impl Iterator<Item = &Sample> {
        self.rests.iter().chain(&self.busy)
    }

    /// What has not returned to where it began.
    pub(super) fn faults(&self) -> Vec<String> {
        let (before, after) = (self.before(), self.after());
        let middle = &self.rests[self.rests.len() / 2];
        let mut faults = differences(before, after);
        for (index, last) in after.agents.iter().enumerate() {
            let mut limit = |what: &str, value: u64, max: u64| {
                if value > max {
                    faults.push(format!("{}: {what}: {value}, at most {max}", last.name));
                }
            };
            let (first, middle) = (&before.agents[index], &middle.agents[index]);
            limit(
                "kB of memory",
                last.memory_kb,
                first.memory_kb
                    + MEMORY_GROWTH_KB
                    + (last.raft_index - first.raft_index) * ENTRY_KB,
            );
            let entries = last.raft_index - middle.raft_index;
            let late = middle.memory_kb + LATE_MEMORY_GROWTH_KB + entries * ENTRY_KB;
            // That of the others depends on how long ago they were restarted.
            if !RESTARTED.contains(&index) {
                limit("kB of memory, by the second half", last.memory_kb, late);
            }
            limit("kB of disk", last.disk_kb, first.disk_kb + DISK_GROWTH_KB);
            // Periodic work takes idle threads in turn, so those of a burst stay. A leak goes on growing.
            let threads = first.pool_threads.max(middle.pool_threads) + POOL_THREADS_GROWTH;
            limit("threads of the pool", last.pool_threads, threads);
            let files = first.store_files + STORE_FILES_GROWTH;
            limit("open files of stores", last.store_files, files);
            if index < SERVERS {
                limit("request ids", last.request_ids, self.recent_entries(index));
            }
        }
        faults
    }

    /// No fewer than the entries of the Raft log whose request ids may still be kept. Old ids are
    /// dropped by the next write, so their age counts from the last round.
    fn recent_entries(&self, server: usize) -> u64 {
        let last_write = self.busy.last().unwrap_or(self.before()).at;
        let old = self
            .all()
            .filter(|s| last_write.saturating_duration_since(s.at) > REQUESTS_KEPT);
        let forgotten = old.map(|sample| sample.agents[server].raft_index).max();
        self.after().agents[server].raft_index - forgotten.unwrap_or(0)
    }

    /// Writes a row: the value before, the highest one, and those of the later rests.
    fn row(
        &self,
        f: &mut fmt::Formatter<'_>,
        (owner, what): (&str, &str),
        unit: f64,
        value: impl Fn(&Sample) -> u64,
    ) -> fmt::Result {
        let peak = self.all().map(&value).max().unwrap_or(0);
        let digits = usize::from(unit > 1.0);
        write!(f, "{owner:<8}{what:<26}")?;
        let later = self.rests[1..].iter().map(&value);
        for value in [value(self.before()), peak].into_iter().chain(later) {
            write!(f, "{:>8.digits$}", value as f64 / unit)?;
        }
        writeln!(f)
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:34}{:>8}{:>8}", "", "before", "peak")?;
        let stretches = self.rests.len() - 1;
        (1..stretches).try_for_each(|n| write!(f, "{:>8}", format!("{n}/{stretches}")))?;
        writeln!(f, "{:>8}", "after")?;
        for (index, agent) in self.before().agents.iter().enumerate() {
            for (what, read, unit) in FIGURES.into_iter().filter(|(_, read, _)| read(agent) > 0) {
                self.row(f, (agent.name, what), unit, |s| read(&s.agents[index]))?;
            }
            for (n, (what, _)) in agent.counts.iter().enumerate() {
                let count = |s: &Sample| total(&s.agents[index].counts[n].1) as u64;
                self.row(f, (agent.name, what), 1.0, count)?;
            }
        }
        self.row(f, ("state", "rows"), 1.0, |s| total(&s.state[0].1) as u64)?;
        for (n, (what, _)) in self.before().machine.iter().enumerate() {
            self.row(f, ("machine", what), 1.0, |s| total(&s.machine[n].1) as u64)?;
        }
        writeln!(f)
    }
}

fn total(kinds: &Kinds) -> usize {
    kinds.values().sum()
}

/// A line for each kind of thing of which there are more or fewer.
pub(super) fn differences(before: &Sample, after: &Sample) -> Vec<String> {
    let mut lines = surplus(after);
    let mut compare = |owner: &str, before: &Counts, after: &Counts| {
        for ((what, before), (_, after)) in before.iter().zip(after) {
            for kind in BTreeSet::from_iter(before.keys().chain(after.keys())) {
                let [was, is] = [before, after].map(|kinds| kinds.get(kind).unwrap_or(&0));
                if was != is {
                    lines.push(format!("{owner}: {what}: {is} instead of {was}: {kind}"));
                }
            }
        }
    };
    for (before, after) in before.agents.iter().zip(&after.agents) {
        compare(before.name, &before.counts, &after.counts);
    }
    compare("state", &before.state, &after.state);
    compare("machine", &before.machine, &after.machine);
    lines
}

/// What the agents hold for each other without need.
fn surplus(sample: &Sample) -> Vec<String> {
    let mut lines = Vec::new();
    for Usage { name, peers, .. } in &sample.agents {
        let (opened, pooled) = (peers.opened, &peers.pooled);
        if opened != pooled.len() || opened != total(pooled) {
            lines.push(format!(
                "{name}: has opened {opened} connections for {pooled:?}"
            ));
        }
    }
    let sum = |count: fn(&Peers) -> usize| -> usize {
        sample.agents.iter().map(|agent| count(&agent.peers)).sum()
    };
    let (opened, accepted) = (sum(|p| p.opened), sum(|p| p.accepted));
    let (serving, requests) = (sum(|p| p.serving), sum(|p| p.requests));
    if accepted != opened || serving != opened {
        lines.push(format!(
            "agents have opened {opened} connections, accepted {accepted}, and serve {serving}"
        ));
    }
    if requests > REQUESTS_MAX {
        lines.push(format!(
            "servers work on {requests} requests, at most {REQUESTS_MAX}"
        ));
    }
    lines
}
