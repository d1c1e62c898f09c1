//! Whether the data directory has room, lasts, and syncs quickly.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;

use super::{Check, RESTART, or};
use crate::config::Config;
use tumen_dto::doctor::Finding;
use tumen_env::files::disk::Open;
use tumen_env::host::DiskUsage;
use tumen_env::real::own_mounts;
use tumen_env::{Env, timeout};
use tumen_model::text::shell_word;

const DISK: Check = Check("disk");

const SYNCS: u64 = 9;
/// No further sync is begun after the first, and none is waited for after the second.
const MEASURE_MAX: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// Every write of the cluster waits for a sync of the servers.
const SLOW_SYNC: Duration = Duration::from_millis(60);
/// A snapshot or a few logs take this much.
const FULL_BYTES: u64 = 256 << 20;
/// A small share of a large disk is enough.
const PLENTY_BYTES: u64 = 20 << 30;

struct Facts {
    usage: DiskUsage,
    /// The type of the file system.
    kind: String,
    /// The median.
    sync: io::Result<Duration>,
}

pub(super) async fn findings(env: &Env, config: &Config, data_dir: PathBuf) -> Vec<Finding> {
    // Before the first start it is where it will be made.
    let dir = data_dir.ancestors().find(|dir| dir.is_dir());
    let dir = dir.unwrap_or(&data_dir);
    let usage = env.host.usage(dir).await.disk;
    let mut mounts = own_mounts().unwrap_or_default().into_iter();
    let mount = mounts.rfind(|mount| mount.path == Path::new(&usage.mountpoint));
    let sync = timeout(&*env.clock, MEASURE_MAX.1, sync_time(env, dir)).await;
    let facts = Facts {
        usage,
        kind: mount.map(|mount| mount.kind).unwrap_or_default(),
        sync: sync.unwrap_or(Ok(MEASURE_MAX.1)),
    };
    judge(&data_dir, &facts, config.server.is_some(), config.dev)
}

async fn sync_time(env: &Env, dir: &Path) -> io::Result<Duration> {
    let path = dir.join(format!(".doctor-{:x}", env.entropy.u64()));
    let file = env.disk.open(&path, Open::CreateNew).await?;
    env.disk.remove(&path).await?;
    let (start, mut times) = (env.clock.now(), Vec::new());
    for number in 0..SYNCS {
        let before = env.clock.now();
        let block = Bytes::from_static(&[1; 512]);
        file.write_and_sync(number * 512, block).await?;
        times.push(env.clock.now() - before);
        if env.clock.now() - start > MEASURE_MAX.0 {
            break;
        }
    }
    times.sort();
    Ok(times[times.len() / 2])
}

fn judge(data_dir: &Path, facts: &Facts, is_server: bool, is_dev: bool) -> Vec<Finding> {
    let Facts { usage, kind, sync } = facts;
    let (dir, free) = (data_dir.display(), usage.bytes_available);
    let mountpoint = shell_word(&usage.mountpoint);
    let room = match free >> 20 {
        mebibytes @ ..1024 => format!("{mebibytes} MiB free"),
        mebibytes => format!("{:.1} GiB free", mebibytes as f64 / 1024.0),
    };
    let moved = |finding: Finding| {
        let stop = "systemctl stop tumen  # then move the directory, and set data_dir";
        finding.fix(stop).fix(RESTART)
    };
    let mut findings = Vec::new();
    if free < FULL_BYTES || free < (usage.bytes_total / 10).min(PLENTY_BYTES) {
        let text = format!("the disk of {dir} is nearly full: {room}");
        let finding = if free < FULL_BYTES {
            DISK.problem(text)
        } else {
            DISK.warning(text)
        };
        let largest = format!("du -xh -d 3 {mountpoint} | sort -h | tail");
        findings.push(finding.fix("tumen system gc").fix(largest));
    }
    if usage.inodes_free < usage.inodes_total / 20 {
        let text = format!(
            "the disk of {dir} has only {} inodes left",
            usage.inodes_free
        );
        let most = format!("du -x --inodes -d 3 {mountpoint} | sort -n | tail");
        findings.push(DISK.warning(text).fix(most));
    }
    match kind.as_str() {
        _ if is_dev => {}
        "tmpfs" | "ramfs" => {
            let text = format!("{dir} is in memory ({kind}), and lost when the machine stops");
            findings.push(moved(DISK.warning(text)));
        }
        "nfs" | "nfs4" | "cifs" | "smb3" => {
            let text = format!("{dir} is on {kind}: the agent stops whenever that server does");
            findings.push(moved(DISK.warning(text)));
        }
        _ => {}
    }
    let millis = |time: &Duration| format!("{:.1} ms", time.as_secs_f64() * 1000.0);
    let fine = match sync {
        Ok(time) if is_server && *time > SLOW_SYNC => {
            let text = format!(
                "a sync in {dir} takes {}, and so does every write",
                millis(time)
            );
            findings.push(moved(DISK.warning(text)));
            return findings;
        }
        Ok(time) => DISK.ok(format!("{dir} has {room}; a sync takes {}", millis(time))),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => DISK.skipped(format!(
            "{dir} has {room}, but this user may not write there"
        )),
        Err(error) => {
            let text = format!("could not write in {dir}: {error}");
            findings.push(DISK.problem(text).fix("dmesg --level=err | tail"));
            return findings;
        }
    };
    or(findings, fine)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_dto::doctor::Status;

    fn status(change: impl Fn(&mut Facts), is_server: bool) -> Status {
        let mut facts = Facts {
            usage: DiskUsage {
                bytes_total: 40 << 30,
                bytes_available: 5 << 30,
                inodes_total: 1000,
                inodes_free: 500,
                ..DiskUsage::default()
            },
            kind: "ext4".to_owned(),
            sync: Ok(Duration::from_millis(2)),
        };
        change(&mut facts);
        let found = judge(Path::new("/data"), &facts, is_server, false);
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].status.is_bad(), !found[0].fix.is_empty());
        found[0].status
    }

    #[test]
    fn each_fault_of_a_disk_is_found() {
        let server = |change: fn(&mut Facts)| status(change, true);
        assert_eq!(server(|_| {}), Status::Ok);
        assert_eq!(
            server(|f| f.usage.bytes_available = 3 << 30),
            Status::Warning
        );
        assert_eq!(
            server(|f| f.usage.bytes_available = 9 << 20),
            Status::Problem
        );
        assert_eq!(server(|f| f.usage.inodes_free = 9), Status::Warning);
        assert_eq!(server(|f| f.kind = "tmpfs".into()), Status::Warning);
        let read_only = |f: &mut Facts| f.sync = Err(io::ErrorKind::ReadOnlyFilesystem.into());
        assert_eq!(server(read_only), Status::Problem);
        let slow = |f: &mut Facts| f.sync = Ok(Duration::from_millis(200));
        assert_eq!(server(slow), Status::Warning);
        assert_eq!(status(slow, false), Status::Ok);
    }

    #[test]
    fn a_large_disk_and_one_without_a_count_of_inodes_are_fine() {
        let large_btrfs = |facts: &mut Facts| {
            (facts.usage.bytes_total, facts.usage.bytes_available) = (4 << 40, 100 << 30);
            (facts.usage.inodes_total, facts.usage.inodes_free) = (0, 0);
        };
        assert_eq!(status(large_btrfs, true), Status::Ok);
    }
}
