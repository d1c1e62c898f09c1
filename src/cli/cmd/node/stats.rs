//! Formats the resource usage of a node and its allocations.

use crate::format::{bytes, mebibytes};
use crate::output::{Pairs, section, table};
use tumen_dto::alloc::Allocation;
use tumen_dto::client::{AllocResourceUsage, DiskStats, HostStats};
use tumen_dto::node::Node;

/// The resources available to allocations: CPU in MHz, memory and disk in MB.
pub struct Capacity {
    cpu: i64,
    memory_mb: i64,
    disk_mb: i64,
}

impl Capacity {
    /// The node's resources without the reserved ones.
    pub fn of(node: &Node) -> Self {
        let (total, reserved) = (&node.node_resources, &node.reserved_resources);
        Self {
            cpu: total.cpu.cpu_shares - reserved.cpu.cpu_shares,
            memory_mb: total.memory.memory_mb - reserved.memory.memory_mb,
            disk_mb: total.disk.disk_mb - reserved.disk.disk_mb,
        }
    }
}

fn live(alloc: &&Allocation) -> bool {
    matches!(
        alloc.client_status.as_str(),
        "running" | "pending" | "unknown"
    )
}

/// The allocated resources.
pub fn allocated(capacity: &Capacity, allocs: &[Allocation]) -> String {
    let (mut cpu, mut memory, mut disk, mut count) = (0, 0, 0, 0);
    for alloc in allocs.iter().filter(live) {
        count += 1;
        let Some(resources) = &alloc.allocated_resources else {
            continue;
        };
        disk += resources.shared.disk_mb;
        for task in resources.tasks.values() {
            cpu += task.cpu.cpu_shares;
            memory += task.memory.memory_mb;
        }
    }
    let mut rows = table(["CPU", "Memory", "Disk", "Alloc Count"]);
    rows.row([
        format!("{cpu}/{} MHz", capacity.cpu),
        format!("{}/{}", mebibytes(memory), mebibytes(capacity.memory_mb)),
        format!("{}/{}", mebibytes(disk), mebibytes(capacity.disk_mb)),
        count.to_string(),
    ]);
    section("Allocated Resources", &rows.render())
}

/// The resources that the allocations use.
pub fn utilization(capacity: &Capacity, usage: &[AllocResourceUsage]) -> String {
    let ticks = usage.iter().map(|u| u.resource_usage.cpu_stats.total_ticks);
    let cpu = ticks.fold(0.0, |a, b| a + b);
    let memory = usage.iter().map(|u| {
        let stats = &u.resource_usage.memory_stats;
        if stats.measured.iter().any(|m| m == "RSS") {
            stats.rss
        } else {
            stats.usage
        }
    });
    let memory: u64 = memory.sum();
    let mut rows = table(["CPU", "Memory"]);
    rows.row([
        format!("{:.0}/{} MHz", cpu.floor(), capacity.cpu),
        format!("{}/{}", bytes(memory), mebibytes(capacity.memory_mb)),
    ]);
    section("Allocation Resource Utilization", &rows.render())
}

/// The resource usage of the host.
pub fn host(node: &Node, stats: &HostStats) -> String {
    let total = node.node_resources.cpu.cpu_shares;
    let memory = stats.memory.clone().unwrap_or_default();
    let volume = node.attributes.get("unique.storage.volume");
    let own = volume.and_then(|v| stats.disk_stats.iter().find(|d| d.device == *v));
    let disk = stats
        .alloc_dir_stats
        .as_ref()
        .filter(|d| d.size > 0)
        .or(own)
        .or(stats.disk_stats.first());
    let disk = disk.cloned().unwrap_or_default();
    let mut rows = table(["CPU", "Memory", "Disk"]);
    rows.row([
        format!("{:.0}/{total} MHz", stats.cpu_ticks_consumed.floor()),
        format!("{}/{}", bytes(memory.used), bytes(memory.total)),
        format!("{}/{}", bytes(disk.used), bytes(disk.size)),
    ]);
    section("Host Resource Utilization", &rows.render())
}

/// The usage of each core, of the memory and of each file system.
pub fn details(stats: &HostStats) -> String {
    let percent = |value: f64| format!("{value:.2}%");
    let cores: Vec<String> = (stats.cpu.iter())
        .map(|c| {
            Pairs::new()
                .with("CPU", &c.cpu)
                .with("User", percent(c.user))
                .with("System", percent(c.system))
                .with("Idle", percent(c.idle))
                .render()
        })
        .collect();
    let memory = stats.memory.clone().unwrap_or_default();
    let memory = Pairs::new()
        .with("Total", bytes(memory.total))
        .with("Available", bytes(memory.available))
        .with("Used", bytes(memory.used))
        .with("Free", bytes(memory.free))
        .render();
    let disk = |d: &DiskStats| {
        Pairs::new()
            .with("Device", &d.device)
            .with("MountPoint", &d.mountpoint)
            .with("Size", bytes(d.size))
            .with("Used", bytes(d.used))
            .with("Available", bytes(d.available))
            .with("Used Percent", percent(d.used_percent))
            .with("Inodes Percent", percent(d.inodes_used_percent))
            .render()
    };
    let disks: Vec<String> = stats.disk_stats.iter().map(disk).collect();
    [
        section("CPU Stats", &cores.join("\n\n")),
        section("Memory Stats", &memory),
        section("Disk Stats", &disks.join("\n\n")),
    ]
    .join("\n")
}
