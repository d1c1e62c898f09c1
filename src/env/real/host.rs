//! Facts and usage of a Linux machine, from `/proc`, `/etc` and system calls.

use std::collections::BTreeMap;
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::BoxFuture;
use rustix::thread::CpuSet;

use super::cpu;
use crate::host::{DiskUsage, Host, HostFacts, HostUsage};
use tumen_model::cluster::cores::{self, CoreSet};

/// The machine that this process runs on.
pub struct RealHost;

impl Host for RealHost {
    fn facts<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, HostFacts> {
        let dir = dir.to_owned();
        Box::pin(async move {
            crate::blocking("host-facts", move || read_facts(&dir))
                .await
                .unwrap_or_default()
        })
    }

    fn usage<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, HostUsage> {
        let dir = dir.to_owned();
        Box::pin(async move {
            crate::blocking("host-usage", move || read_usage(&dir))
                .await
                .unwrap_or_default()
        })
    }

    fn resolv_conf(&self) -> BoxFuture<'_, String> {
        Box::pin(async {
            crate::blocking("resolv-conf", || text("/etc/resolv.conf"))
                .await
                .unwrap_or_default()
        })
    }
}

/// Facts about the machine for code that runs before the tokio runtime starts.
pub fn quick_facts() -> HostFacts {
    read_facts(Path::new("/"))
}

/// The trimmed content of a file; empty if it cannot be read.
fn text(path: &str) -> String {
    fs::read_to_string(path)
        .map(|t| t.trim().to_string())
        .unwrap_or_default()
}

/// Parses lines of `key<separator>value`. The first value of a key wins.
fn pairs(text: &str, separator: char) -> BTreeMap<String, String> {
    let mut pairs = BTreeMap::new();
    for (key, value) in text.lines().filter_map(|l| l.split_once(separator)) {
        let value = value.trim().trim_matches('"').to_string();
        pairs.entry(key.trim().to_string()).or_insert(value);
    }
    pairs
}

fn read_facts(dir: &Path) -> HostFacts {
    let name = rustix::system::uname();
    let cpuinfo = text("/proc/cpuinfo");
    let cores = usable_cores();
    let os = pairs(&text("/etc/os-release"), '=');
    let disk = disk_usage(dir);
    let field = |from: &BTreeMap<String, String>, key: &str| from.get(key).cloned();
    let arch = name.machine().to_string_lossy().into_owned();
    let (gpus, gpu_problems) = super::gpu::gpus();
    HostFacts {
        numa: numa(&cores, Path::new("/sys/devices/system/node")),
        gpus,
        gpu_problems,
        hostname: name.nodename().to_string_lossy().into_owned(),
        host_id: text("/etc/machine-id"),
        kernel_name: name.sysname().to_string_lossy().to_lowercase(),
        kernel_version: name.release().to_string_lossy().into_owned(),
        cpu_arch: go_arch(&arch).to_string(),
        kernel_arch: arch,
        cpu_model: cpu::model(&cpuinfo),
        cpu_cores: std::thread::available_parallelism()
            .map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX)),
        cpu_mhz: cpu::mhz(Path::new("/sys"), &cpuinfo, &cores),
        memory_bytes: memory("MemTotal"),
        os_name: field(&os, "ID").unwrap_or_default(),
        os_version: os_version(&os),
        cgroups_version: cgroups_version(),
        volume: disk.device,
        volume_bytes_total: disk.bytes_total,
        volume_bytes_free: disk.bytes_available,
        default_interface: default_interface(),
    }
}

/// The version of the distribution; for Debian with its point release, which `VERSION_ID` lacks.
fn os_version(os: &BTreeMap<String, String>) -> String {
    let exact = text("/etc/debian_version");
    if os.get("ID").is_some_and(|id| id == "debian") && !exact.is_empty() {
        return exact;
    }
    os.get("VERSION_ID").cloned().unwrap_or_default()
}

/// The cores that this process may use.
fn usable_cores() -> CoreSet {
    let Ok(allowed) = rustix::thread::sched_getaffinity(None) else {
        return CoreSet::new();
    };
    let ids = 0..u16::try_from(CpuSet::MAX_CPU).unwrap_or(u16::MAX);
    ids.filter(|id| allowed.is_set(usize::from(*id))).collect()
}

/// The `usable` cores by NUMA node, as the kernel lists them in `dir`. A machine without the list
/// has one node.
fn numa(usable: &CoreSet, dir: &Path) -> BTreeMap<u16, CoreSet> {
    let nodes = fs::read_dir(dir).into_iter().flatten().flatten();
    let listed = nodes.filter_map(|entry| {
        let id = entry.file_name().to_str()?.strip_prefix("node")?.parse();
        let list = fs::read_to_string(entry.path().join("cpulist")).ok()?;
        let cores = &cores::parse(list.trim()).ok()? & usable;
        Some((id.ok()?, cores)).filter(|(_, cores)| !cores.is_empty())
    });
    let listed: BTreeMap<u16, CoreSet> = listed.collect();
    if listed.is_empty() && !usable.is_empty() {
        return BTreeMap::from([(0, usable.clone())]);
    }
    listed
}

fn cgroups_version() -> u8 {
    if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
        2
    } else {
        u8::from(Path::new("/sys/fs/cgroup").exists())
    }
}

/// Go's name of an architecture.
fn go_arch(machine: &str) -> &str {
    match machine {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// A value of `/proc/meminfo` in bytes.
fn memory(key: &str) -> u64 {
    let info = pairs(&text("/proc/meminfo"), ':');
    let kib = info
        .get(key)
        .and_then(|v| v.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) * 1024
}

/// The interface of the default route and its IPv4 address.
fn default_interface() -> Option<(String, String)> {
    let routes = text("/proc/net/route");
    let device = routes.lines().skip(1).find_map(|line| {
        let mut fields = line.split_whitespace();
        let device = fields.next()?;
        (fields.next()? == "00000000").then(|| device.to_string())
    })?;
    // Connecting a UDP socket sends nothing, it only makes the kernel choose a route.
    let socket = std::net::UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect("192.0.2.1:9").ok()?;
    Some((device, socket.local_addr().ok()?.ip().to_string()))
}

/// All addresses of all interfaces, with the names of the interfaces.
pub fn interfaces() -> Vec<(String, IpAddr)> {
    let all = if_addrs::get_if_addrs().unwrap_or_default();
    all.iter().map(|i| (i.name.clone(), i.ip())).collect()
}

fn read_usage(dir: &Path) -> HostUsage {
    let uptime = text("/proc/uptime");
    let seconds = uptime
        .split_whitespace()
        .next()
        .and_then(|s| s.parse::<f64>().ok());
    HostUsage {
        memory_total: memory("MemTotal"),
        memory_available: memory("MemAvailable"),
        memory_free: memory("MemFree"),
        uptime: Duration::from_secs_f64(seconds.unwrap_or(0.0)),
        cpus: text("/proc/stat").lines().filter_map(cpu_line).collect(),
        disk: disk_usage(dir),
    }
}

/// `cpu0 user nice system idle iowait irq softirq …`, in ticks of 10 ms.
fn cpu_line(line: &str) -> Option<(String, [Duration; 3])> {
    let mut fields = line.split_whitespace();
    let name = fields
        .next()
        .filter(|n| n.starts_with("cpu") && *n != "cpu")?;
    let ticks: Vec<u64> = fields.map_while(|f| f.parse().ok()).collect();
    let sum = |which: &[usize]| which.iter().filter_map(|i| ticks.get(*i)).sum::<u64>();
    let time = |which: &[usize]| Duration::from_millis(sum(which) * 10);
    Some((
        name.to_string(),
        [time(&[0, 1]), time(&[2, 5, 6]), time(&[3, 4])],
    ))
}

/// Usage of the file system that holds `dir` or its nearest existing parent.
fn disk_usage(dir: &Path) -> DiskUsage {
    let existing = dir
        .ancestors()
        .find(|p| p.exists())
        .unwrap_or(Path::new("/"));
    let existing = fs::canonicalize(existing).unwrap_or_else(|_| PathBuf::from("/"));
    let Ok(fs_stat) = rustix::fs::statvfs(&existing) else {
        return DiskUsage::default();
    };
    let (device, mountpoint) = mount_of(&existing);
    DiskUsage {
        device,
        mountpoint,
        bytes_total: fs_stat.f_blocks * fs_stat.f_frsize,
        bytes_free: fs_stat.f_bfree * fs_stat.f_frsize,
        bytes_available: fs_stat.f_bavail * fs_stat.f_frsize,
        inodes_total: fs_stat.f_files,
        inodes_free: fs_stat.f_ffree,
    }
}

/// The device and mount point of the file system that holds `path`.
fn mount_of(path: &Path) -> (String, String) {
    let mounts = text("/proc/self/mounts");
    let above = mounts.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let (device, mountpoint) = (fields.next()?, fields.next()?);
        path.starts_with(mountpoint).then_some((device, mountpoint))
    });
    above
        .max_by_key(|(_, mountpoint)| mountpoint.len())
        .map(|(d, m)| (d.to_string(), m.to_string()))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_has_memory_cores_and_a_disk() {
        let facts = read_facts(Path::new("/does/not/exist"));
        assert!(facts.memory_bytes > 0 && facts.cpu_cores > 0 && facts.volume_bytes_total > 0);
        assert_eq!(facts.kernel_name, "linux");
        let usage = read_usage(Path::new("/"));
        assert_eq!(usage.memory_total, facts.memory_bytes);
        assert!(!usage.cpus.is_empty());
    }

    #[test]
    fn usable_cores_are_grouped_by_numa_node() {
        let dir = tempfile::tempdir().unwrap();
        let usable = CoreSet::from([1, 2, 3]);
        let one = BTreeMap::from([(0, usable.clone())]);
        assert_eq!(numa(&usable, &dir.path().join("missing")), one);
        for (name, list) in [("node0", "0-1\n"), ("node1", "2-3\n"), ("node2", "\n")] {
            fs::create_dir(dir.path().join(name)).unwrap();
            fs::write(dir.path().join(name).join("cpulist"), list).unwrap();
        }
        fs::write(dir.path().join("online"), "0-1").unwrap();
        let two = BTreeMap::from([(0, CoreSet::from([1])), (1, CoreSet::from([2, 3]))]);
        assert_eq!(numa(&usable, dir.path()), two);
        assert!(!usable_cores().is_empty());
    }

    #[test]
    fn the_loopback_interface_is_listed() {
        let loopback = |(name, ip): &(String, IpAddr)| name == "lo" && ip.is_loopback();
        assert!(interfaces().iter().any(loopback), "{:?}", interfaces());
    }

    #[test]
    fn a_cpu_line_is_parsed() {
        let (name, [user, system, idle]) = cpu_line("cpu1 10 5 20 100 7 1 2 0 0 0").unwrap();
        assert_eq!(name, "cpu1");
        assert_eq!(
            (user.as_millis(), system.as_millis(), idle.as_millis()),
            (150, 230, 1070)
        );
        assert!(
            cpu_line("cpu  1 2 3 4").is_none(),
            "the sum over all cores is left out"
        );
    }
}
