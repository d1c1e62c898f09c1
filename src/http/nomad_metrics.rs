//! Gauges under the names of Nomad's, for dashboards and alerts that were made for it.
//!
//! They are read from the client and the cluster for each request of `/v1/metrics`: an agent whose
//! metrics nobody requests does no work for them, and nothing remains of what has ended.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};

use tumen_env::telemetry::metrics::Key;
use tumen_env::timeout;
use tumen_model::{AllocClientStatus, Allocation, Node, NodeId};
use tumen_rpc::node::{AllocStats, HostStats, TaskStats};
use tumen_rpc::{AgentInfo, NodeApi, NodeRequest, NodeResponse, Query, TypedRead, read};

use super::App;

mod cluster;

/// The timeout of each read: without its servers, an agent still has its other metrics.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// How many allocations are measured at once.
const STATS_MAX: usize = 32;

/// All gauges, sorted by name and labels.
pub(super) async fn gauges(app: &App) -> Vec<(Key, f64)> {
    let info = app.agent.info();
    let mut gauges = Gauges::new(&info);
    if let Some(node) = info.node_id {
        let client = app.nodes.node(node, info.rpc_addr);
        gauges.add_node(app, node).await;
        if info.publish_allocation_metrics {
            gauges.add_allocs(app, node, &*client).await;
        }
        if info.publish_node_metrics
            && let Some(NodeResponse::Host(host)) = request(app, &*client, NodeRequest::Host).await
        {
            gauges.add_host(&info, node, &host);
        }
    }
    if info.server {
        gauges.add_cluster(app, &info).await;
    }
    gauges.all.sort_by(|a, b| a.0.cmp(&b.0));
    gauges.all
}

/// The response to a read from the state of this agent or any server.
async fn read_stale<T>(app: &App, read: TypedRead<T>) -> Option<T> {
    let response = within_timeout(app, read.send(&*app.own_api, Query::stale)).await;
    response.map(|response| response.value)
}

async fn request(app: &App, client: &dyn NodeApi, request: NodeRequest) -> Option<NodeResponse> {
    within_timeout(app, client.request(request)).await
}

/// The result of a read. Its metrics are left out if it fails; the log has the reason.
async fn within_timeout<T, E: Display>(
    app: &App,
    read: impl Future<Output = Result<T, E>>,
) -> Option<T> {
    let reason = match timeout(&*app.env.clock, READ_TIMEOUT, read).await {
        Ok(Ok(value)) => return Some(value),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no response within {READ_TIMEOUT:?}"),
    };
    tracing::debug!(target: "http", reason, "some metrics are missing");
    None
}

struct Gauges {
    host: String,
    all: Vec<(Key, f64)>,
}

impl Gauges {
    fn new(info: &AgentInfo) -> Self {
        Self {
            host: info.name.clone(),
            all: Vec::new(),
        }
    }

    fn add(&mut self, labels: &[(&'static str, &str)], values: &[(&'static str, Option<f64>)]) {
        let mut labels: Vec<_> = labels.iter().map(|(k, v)| (*k, (*v).to_string())).collect();
        labels.push(("host", self.host.clone()));
        labels.sort();
        for (name, value) in values {
            let key = Key {
                name,
                labels: labels.clone(),
            };
            self.all.extend(value.map(|value| (key, value)));
        }
    }

    /// The allocations of this node, and the resources that they leave.
    async fn add_node(&mut self, app: &App, id: NodeId) {
        let Some(Some(node)) = read_stale(app, read::node(id)).await else {
            return;
        };
        let Some(allocs) = read_stale(app, read::node_allocs(id)).await else {
            return;
        };
        self.add_node_usage(&node, &allocs);
    }

    fn add_node_usage(&mut self, node: &Node, allocs: &[Arc<Allocation>]) {
        let (id, class) = (node.id.to_string(), class_label(&node.node_class));
        let labels = [
            ("datacenter", &*node.datacenter),
            ("node_class", class),
            ("node_id", &id),
            ("node_pool", &node.node_pool),
            ("node_scheduling_eligibility", node.eligibility.as_str()),
            ("node_status", node.status.as_str()),
        ];
        let held = || allocs.iter().filter(|a| !a.is_terminal());
        let sum = |part: fn(&Allocation) -> u64| held().map(|a| part(a)).sum::<u64>() as f64;
        let cpu = sum(|a| a.resources.usage().cpu_mhz);
        let memory = sum(|a| a.resources.usage().memory_mb);
        let disk = sum(|a| a.resources.usage().disk_mb);
        let max_memory = sum(|a| {
            let tasks = a.resources.tasks.values();
            tasks
                .map(|t| u64::from(t.memory_mb.max(t.memory_max_mb)))
                .sum()
        });
        let (all, reserved) = (node.resources.amounts, node.reserved.amounts);
        let free = |all: u64, reserved: u64, held: f64| Some(all as f64 - reserved as f64 - held);
        let count = |status| {
            let of_status = allocs.iter().filter(|a| a.client_status == status);
            Some(of_status.count() as f64)
        };
        let terminal = allocs.iter().filter(|a| a.client_status.is_terminal());
        let values = [
            ("nomad.client.allocated.cpu", Some(cpu)),
            ("nomad.client.allocated.disk", Some(disk)),
            ("nomad.client.allocated.max_memory", Some(max_memory)),
            ("nomad.client.allocated.memory", Some(memory)),
            (
                "nomad.client.allocations.pending",
                count(AllocClientStatus::Pending),
            ),
            (
                "nomad.client.allocations.running",
                count(AllocClientStatus::Running),
            ),
            (
                "nomad.client.allocations.terminal",
                Some(terminal.count() as f64),
            ),
            (
                "nomad.client.unallocated.cpu",
                free(all.cpu_mhz, reserved.cpu_mhz, cpu),
            ),
            (
                "nomad.client.unallocated.disk",
                free(all.disk_mb, reserved.disk_mb, disk),
            ),
            (
                "nomad.client.unallocated.memory",
                free(all.memory_mb, reserved.memory_mb, memory),
            ),
        ];
        self.add(&labels, &values);
    }

    async fn add_allocs(&mut self, app: &App, node: NodeId, client: &dyn NodeApi) {
        let Some(mut allocs) = read_stale(app, read::node_allocs(node)).await else {
            return;
        };
        allocs.retain(|alloc| alloc.client_status == AllocClientStatus::Running);
        let measure = |alloc: Arc<Allocation>| async move {
            let stats = NodeRequest::Stats { alloc: alloc.id };
            (request(app, client, stats).await, alloc)
        };
        let measured: Vec<_> = allocs.into_iter().map(measure).collect();
        let mut measured = stream::iter(measured).buffer_unordered(STATS_MAX);
        while let Some((response, alloc)) = measured.next().await {
            if let Some(NodeResponse::Stats(stats)) = response {
                self.add_alloc(&alloc, &stats);
            }
        }
    }

    fn add_alloc(&mut self, alloc: &Allocation, stats: &AllocStats) {
        let id = alloc.id.to_string();
        for (name, task) in &stats.tasks {
            let labels = [
                ("alloc_id", &*id),
                ("job", alloc.job_id.as_str()),
                ("namespace", alloc.namespace.as_str()),
                ("task", name),
                ("task_group", &alloc.group),
            ];
            let resources = alloc.resources.tasks.get(name);
            self.add(&labels, &usage(task));
            let allocated = [
                (
                    "nomad.client.allocs.cpu.allocated",
                    resources.map(|r| r.cpu_mhz.into()),
                ),
                (
                    "nomad.client.allocs.memory.allocated",
                    resources.map(|r| f64::from(r.memory_mb) * 1_048_576.0),
                ),
            ];
            self.add(&labels, &allocated);
        }
    }

    fn add_host(&mut self, info: &AgentInfo, node: NodeId, host: &HostStats) {
        let id = node.to_string();
        let class = class_label(&info.node_class);
        let node = [
            ("datacenter", &*info.datacenter),
            ("node_class", class),
            ("node_id", &id),
            ("node_pool", &info.node_pool),
        ];
        let bytes = |value: u64| Some(value as f64);
        let values = [
            ("nomad.client.host.cpu.total_ticks", Some(host.cpu_ticks)),
            (
                "nomad.client.host.memory.available",
                bytes(host.memory_available),
            ),
            ("nomad.client.host.memory.free", bytes(host.memory_free)),
            ("nomad.client.host.memory.total", bytes(host.memory_total)),
            ("nomad.client.host.memory.used", bytes(host.memory_used)),
            ("nomad.client.uptime", Some(host.uptime.as_secs_f64())),
        ];
        self.add(&node, &values);
        for cpu in &host.cpus {
            let labels = [&node[..], &[("cpu", &*cpu.name)]].concat();
            let values = [
                ("nomad.client.host.cpu.idle", Some(cpu.idle)),
                ("nomad.client.host.cpu.system", Some(cpu.system)),
                ("nomad.client.host.cpu.total", Some(cpu.total)),
                ("nomad.client.host.cpu.total_percent", Some(cpu.total)),
                ("nomad.client.host.cpu.user", Some(cpu.user)),
            ];
            self.add(&labels, &values);
        }
        for disk in &host.disks {
            let labels = [&node[..], &[("disk", &*disk.device)]].concat();
            let inodes = Some(disk.inodes_used_percent);
            let values = [
                ("nomad.client.host.disk.available", bytes(disk.available)),
                ("nomad.client.host.disk.inodes_percent", inodes),
                ("nomad.client.host.disk.size", bytes(disk.size)),
                ("nomad.client.host.disk.used", bytes(disk.used)),
                (
                    "nomad.client.host.disk.used_percent",
                    Some(disk.used_percent),
                ),
            ];
            self.add(&labels, &values);
        }
    }
}

/// The label of a node's class.
fn class_label(class: &str) -> &str {
    if class.is_empty() { "none" } else { class }
}

fn usage(task: &TaskStats) -> [(&'static str, Option<f64>); 11] {
    let bytes = |value: Option<u64>| value.map(|value| value as f64);
    let throttled = task.throttled_time.map(|time| time.as_nanos() as f64);
    [
        ("nomad.client.allocs.cpu.system", task.cpu_system_percent),
        (
            "nomad.client.allocs.cpu.throttled_periods",
            bytes(task.throttled_periods),
        ),
        ("nomad.client.allocs.cpu.throttled_time", throttled),
        ("nomad.client.allocs.cpu.total_percent", task.cpu_percent),
        ("nomad.client.allocs.cpu.total_ticks", task.cpu_ticks),
        ("nomad.client.allocs.cpu.user", task.cpu_user_percent),
        ("nomad.client.allocs.memory.cache", bytes(task.memory_cache)),
        (
            "nomad.client.allocs.memory.max_usage",
            bytes(task.memory_max_usage),
        ),
        ("nomad.client.allocs.memory.rss", bytes(task.memory_rss)),
        ("nomad.client.allocs.memory.swap", bytes(task.memory_swap)),
        ("nomad.client.allocs.memory.usage", bytes(task.memory_usage)),
    ]
}
