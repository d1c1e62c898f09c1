//! Fixed facts and usage of a simulated machine.

use std::collections::BTreeMap;
use std::path::Path;

use futures_util::future::{BoxFuture, FutureExt, ready};

use crate::host::{DiskUsage, Host, HostFacts, HostUsage};
use tumen_model::cluster::cores::CoreSet;

const GIB: u64 = 1 << 30;

/// Four cores of 1 GHz on two NUMA nodes, 8 GiB of memory, 100 GiB of disk, half of each in use.
pub struct SimHost {
    name: String,
}

impl SimHost {
    /// The machine called `name`.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_string(),
        }
    }
}

impl Host for SimHost {
    fn facts<'a>(&'a self, _dir: &'a Path) -> BoxFuture<'a, HostFacts> {
        let facts = HostFacts {
            hostname: self.name.clone(),
            kernel_name: "linux".to_string(),
            kernel_version: "6.0".to_string(),
            kernel_arch: "x86_64".to_string(),
            cpu_arch: "amd64".to_string(),
            cpu_model: "simulated".to_string(),
            cpu_cores: 4,
            cpu_mhz: 1000,
            memory_bytes: 8 * GIB,
            os_name: "sim".to_string(),
            os_version: "1".to_string(),
            cgroups_version: 2,
            volume: "sim".to_string(),
            volume_bytes_total: 100 * GIB,
            volume_bytes_free: 50 * GIB,
            numa: BTreeMap::from([(0, CoreSet::from([0, 1])), (1, CoreSet::from([2, 3]))]),
            ..HostFacts::default()
        };
        ready(facts).boxed()
    }

    fn usage<'a>(&'a self, _dir: &'a Path) -> BoxFuture<'a, HostUsage> {
        let disk = DiskUsage {
            device: "sim".to_string(),
            mountpoint: "/".to_string(),
            bytes_total: 100 * GIB,
            bytes_free: 50 * GIB,
            bytes_available: 50 * GIB,
            inodes_total: 1000,
            inodes_free: 500,
        };
        let usage = HostUsage {
            memory_total: 8 * GIB,
            memory_available: 4 * GIB,
            memory_free: 4 * GIB,
            disk,
            ..HostUsage::default()
        };
        ready(usage).boxed()
    }

    fn resolv_conf(&self) -> BoxFuture<'_, String> {
        ready("nameserver 10.255.0.53".to_string()).boxed()
    }
}
