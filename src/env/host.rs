//! Facts about the machine and its resource usage.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use futures_util::future::BoxFuture;

use tumen_model::cluster::cores::CoreSet;

/// Properties of the machine. Only the free disk space and the GPUs change while the agent runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostFacts {
    pub hostname: String,
    /// The machine id, which survives restarts; empty if there is none.
    pub host_id: String,
    pub kernel_name: String,
    pub kernel_version: String,
    /// The kernel's name of the architecture, such as `x86_64`.
    pub kernel_arch: String,
    /// Go's name of the architecture, such as `amd64`.
    pub cpu_arch: String,
    pub cpu_model: String,
    pub cpu_cores: u32,
    /// The mean frequency of the cores; 0 if unknown. Reckon with [`Self::core_mhz`].
    pub cpu_mhz: u32,
    pub memory_bytes: u64,
    pub os_name: String,
    pub os_version: String,
    /// 1 or 2; 0 without cgroups.
    pub cgroups_version: u8,
    pub volume: String,
    pub volume_bytes_total: u64,
    pub volume_bytes_free: u64,
    /// The name and address of the interface with the default route.
    pub default_interface: Option<(String, String)>,
    pub gpus: Vec<Gpu>,
    /// Why there may be more GPUs than these.
    pub gpu_problems: Vec<String>,
    /// The cores that this process may use, by NUMA node.
    pub numa: BTreeMap<u16, CoreSet>,
}

impl HostFacts {
    /// The speed of a core where the machine names none.
    pub const ASSUMED_CORE_MHZ: u32 = 1000;

    /// The MHz of all cores together, unless the operator has `configured` them.
    pub fn total_mhz(&self, configured: Option<u32>) -> u32 {
        let core = match self.cpu_mhz {
            0 => Self::ASSUMED_CORE_MHZ,
            known => known,
        };
        configured.unwrap_or_else(|| self.cpu_cores.saturating_mul(core))
    }

    /// The speed of one core, as the scheduler derives it from the node's total.
    pub fn core_mhz(&self, configured_total: Option<u32>) -> u32 {
        self.total_mhz(configured_total) / self.cpu_cores.max(1)
    }
}

/// An NVIDIA GPU, or an instance of one that is divided (MIG).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gpu {
    pub uuid: String,
    pub model: String,
    pub memory_bytes: u64,
    pub driver_version: String,
    /// The maximum power; 0 if unknown.
    pub power_mw: u32,
    /// Why it cannot be used.
    pub problem: Option<String>,
}

/// Resource usage of the machine. Times count since boot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostUsage {
    pub memory_total: u64,
    pub memory_available: u64,
    pub memory_free: u64,
    pub uptime: Duration,
    /// Each core's name and its time in user, system and idle mode.
    pub cpus: Vec<(String, [Duration; 3])>,
    /// Usage of the file system that holds the given directory.
    pub disk: DiskUsage,
}

/// Usage of a file system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    pub device: String,
    pub mountpoint: String,
    pub bytes_total: u64,
    pub bytes_free: u64,
    /// Free space for unprivileged users.
    pub bytes_available: u64,
    pub inodes_total: u64,
    pub inodes_free: u64,
}

/// Reads facts and usage of the machine.
pub trait Host: Send + Sync {
    /// Properties of the machine; `dir` selects the file system.
    fn facts<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, HostFacts>;
    /// Current usage; `dir` selects the file system.
    fn usage<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, HostUsage>;
    /// The content of `/etc/resolv.conf`; empty if it cannot be read.
    fn resolv_conf(&self) -> BoxFuture<'_, String>;
}

/// The name servers in a `resolv.conf`.
pub fn name_servers(resolv_conf: &str) -> impl Iterator<Item = IpAddr> {
    resolv_conf.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        let address = words
            .next()
            .filter(|key| *key == "nameserver")
            .and(words.next())?;
        address.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_speed_of_a_core_follows_from_the_total() {
        let facts = |cpu_mhz| HostFacts {
            cpu_cores: 4,
            cpu_mhz,
            ..HostFacts::default()
        };
        assert_eq!(facts(2500).core_mhz(None), 2500);
        assert_eq!(facts(2500).core_mhz(Some(8000)), 2000);
        assert_eq!(facts(0).core_mhz(Some(8000)), 2000);
        assert_eq!(facts(0).core_mhz(None), 1000);
    }

    #[test]
    fn name_servers_are_found_beside_other_lines() {
        let text = "# nameserver 9.9.9.9\nsearch a.example\r\n nameserver\t10.0.0.1 # router\r\n\
            nameserver\nnameserver router\nnameserver 2001:db8::1\noptions ndots:1";
        let found: Vec<_> = name_servers(text).map(|ip| ip.to_string()).collect();
        assert_eq!(found, ["10.0.0.1", "2001:db8::1"]);
    }
}
