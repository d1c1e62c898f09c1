//! The threads of this process, from `/proc`.

use std::fs;
use std::path::Path;
use std::time::Duration;

/// A thread at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThreadInfo {
    pub id: u32,
    pub name: String,
    /// As `ps` shows it: `R` runs, `S` sleeps, `D` waits for a disk.
    pub state: String,
    /// The CPU time that it has used since it started.
    pub cpu: Duration,
}

/// All threads, by id.
pub fn threads() -> Vec<ThreadInfo> {
    let entries = fs::read_dir("/proc/self/task").into_iter().flatten();
    let mut found: Vec<_> = entries.filter_map(|e| read(&e.ok()?.path())).collect();
    found.sort_by_key(|thread| thread.id);
    found
}

fn read(dir: &Path) -> Option<ThreadInfo> {
    let stat = fs::read_to_string(dir.join("stat")).ok()?;
    parse(&stat, rustix::param::clock_ticks_per_second())
}

fn parse(stat: &str, ticks_per_second: u64) -> Option<ThreadInfo> {
    let (id, rest) = stat.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(") ")?;
    let fields: Vec<&str> = rest.split(' ').collect();
    let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
    let (user, system) = (ticks(11)?, ticks(12)?);
    Some(ThreadInfo {
        id: id.parse().ok()?,
        name: name.to_owned(),
        state: (*fields.first()?).to_owned(),
        cpu: Duration::from_millis((user + system) * 1000 / ticks_per_second.max(1)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_contain_parentheses() {
        let stat = "71 (a) (b) S 1 71 71 0 -1 4194560 9 0 0 0 120 30 0 0 20 0 1 0 5";
        let expected = ThreadInfo {
            id: 71,
            name: "a) (b".to_owned(),
            state: "S".to_owned(),
            cpu: Duration::from_millis(1500),
        };
        assert_eq!(parse(stat, 100), Some(expected));
    }
}
