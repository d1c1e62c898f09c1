//! The processes that this one has started, directly or not.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fs, io};

use rustix::process::{
    Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, waitpid,
};

/// How often they are looked for while they end.
const POLL: Duration = Duration::from_millis(50);

/// Makes this process the parent of orphans, so that none gets out of sight. A process group would
/// take the terminal away from them.
pub(super) fn adopt_orphans() -> io::Result<()> {
    Ok(set_child_subreaper(Some(getpid()))?)
}

/// All processes of the machine: the parent, the pid, and whether it has ended.
fn processes() -> impl Iterator<Item = (i32, i32, bool)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        // After the name: the state, then the parent.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let is_zombie = fields.next()? == "Z";
        Some((fields.next()?.parse().ok()?, pid, is_zombie))
    })
}

/// Reaps the orphans that have ended. Somebody else waits for `child`.
pub(super) fn reap_orphans(child: Option<u32>) {
    for (parent, pid, is_zombie) in processes() {
        let is_orphan = parent == getpid().as_raw_nonzero().get() && pid.try_into().ok() != child;
        if is_zombie && is_orphan {
            waitpid(Pid::from_raw(pid), WaitOptions::NOHANG).unwrap_or_default();
        }
    }
}

/// Those that have not ended.
fn running() -> Vec<Pid> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for (parent, pid, _) in processes().filter(|(_, _, is_zombie)| !is_zombie) {
        children.entry(parent).or_default().push(pid);
    }
    let (mut found, mut next) = (Vec::new(), vec![getpid().as_raw_nonzero().get()]);
    while let Some(parent) = next.pop() {
        let below = children.remove(&parent).unwrap_or_default();
        found.extend(below.iter().copied().filter_map(Pid::from_raw));
        next.extend(below);
    }
    found
}

pub(super) fn signal(signal: Signal) {
    for pid in running() {
        // It may have ended already.
        kill_process(pid, signal).unwrap_or_default();
    }
}

/// Waits until all have ended. `insist`: a signal that those get meanwhile.
pub(super) async fn ended(insist: Option<Signal>) {
    while !running().is_empty() {
        insist.into_iter().for_each(signal);
        tokio::time::sleep(POLL).await;
    }
}
