//! Reads what the nodes, jobs and allocations of a cluster use.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use serde_json::Value;

use crate::error::{CommandError, ErrorContext};
use crate::http_client::Client;

/// How many allocations or nodes are measured: each needs a request.
pub const MEASURED_MAX: usize = 500;
const CONCURRENT: usize = 16;
const MEASURE_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub cpu_mhz: u64,
    pub memory_bytes: u64,
}

impl std::ops::AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        self.cpu_mhz += other.cpu_mhz;
        self.memory_bytes += other.memory_bytes;
    }
}

/// A node, a job or an allocation.
#[derive(Clone, Debug, Default)]
pub struct Row {
    /// For a job, that of one of its allocations.
    pub id: String,
    pub name: String,
    /// The node of an allocation, the namespace of a job, the datacenter of a node.
    pub place: String,
    /// Namespace and id; empty for a node.
    pub job: (String, String),
    /// The running task with the most memory; empty for a node.
    pub task: String,
    /// `None`: it was not measured.
    pub used: Option<Amount>,
    pub limit: Amount,
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .unwrap_or_default()
        .replace(char::is_control, " ")
}

fn number(value: &Value) -> u64 {
    value.as_f64().unwrap_or_default() as u64
}

fn limit(resources: &Value) -> Amount {
    Amount {
        cpu_mhz: number(&resources["Cpu"]["CpuShares"]),
        memory_bytes: number(&resources["Memory"]["MemoryMB"]) << 20,
    }
}

pub fn nodes(client: &Client) -> Result<Vec<Row>, CommandError> {
    let call = client
        .get("/v1/nodes")
        .query("resources", true)
        .query("filter", r#"Status == "ready""#);
    let listed: Vec<Value> = call.read().context("Error querying nodes")?;
    let rows = listed.iter().map(|node| Row {
        id: text(&node["ID"]),
        name: text(&node["Name"]),
        place: text(&node["Datacenter"]),
        limit: limit(&node["NodeResources"]),
        ..Row::default()
    });
    Ok(measured(client, rows.collect(), async |id| {
        let call = client
            .get("/v1/client/stats")
            .query("node_id", id)
            .timeout(MEASURE_MAX);
        let stats: Value = call.send_async().await.ok()?.json().ok()?;
        Some(Amount {
            cpu_mhz: number(&stats["CPUTicksConsumed"]),
            memory_bytes: number(&stats["Memory"]["Used"]),
        })
    }))
}

pub fn allocs(client: &Client) -> Result<Vec<Row>, CommandError> {
    let call = client
        .get("/v1/allocations")
        .query("resources", true)
        .query("filter", r#"ClientStatus == "running""#);
    let listed: Vec<Value> = call.read().context("Error querying allocations")?;
    Ok(measured(
        client,
        listed.iter().map(alloc_row).collect(),
        async |id| {
            let call = client
                .get(format!("/v1/client/allocation/{id}/stats"))
                .timeout(MEASURE_MAX);
            let stats: Value = call.send_async().await.ok()?.json().ok()?;
            let (cpu, memory) = (
                &stats["ResourceUsage"]["CpuStats"],
                &stats["ResourceUsage"]["MemoryStats"],
            );
            Some(Amount {
                cpu_mhz: number(&cpu["TotalTicks"]),
                memory_bytes: number(&memory["Usage"]).max(number(&memory["RSS"])),
            })
        },
    ))
}

fn alloc_row(alloc: &Value) -> Row {
    let mut row = Row {
        id: text(&alloc["ID"]),
        name: text(&alloc["Name"]),
        place: text(&alloc["NodeName"]),
        job: (text(&alloc["Namespace"]), text(&alloc["JobID"])),
        ..Row::default()
    };
    let tasks = alloc["AllocatedResources"]["Tasks"]
        .as_object()
        .into_iter()
        .flatten();
    let mut largest = 0;
    for (name, resources) in
        tasks.filter(|(name, _)| alloc["TaskStates"][name]["State"] == "running")
    {
        let limit = limit(resources);
        row.limit += limit;
        if limit.memory_bytes > largest && !name.starts_with("connect-proxy-") {
            (largest, row.task) = (limit.memory_bytes, name.clone());
        }
    }
    row
}

/// Adds up the allocations of each job.
pub fn jobs(allocs: &[Row]) -> Vec<Row> {
    let mut jobs: BTreeMap<_, Row> = BTreeMap::new();
    for alloc in allocs {
        let (place, name) = alloc.job.clone();
        let job = jobs.entry(&alloc.job).or_insert_with(|| Row {
            name,
            place,
            used: None,
            limit: Amount::default(),
            ..alloc.clone()
        });
        job.limit += alloc.limit;
        if let Some(used) = alloc.used {
            *job.used.get_or_insert_default() += used;
        }
    }
    jobs.into_values().collect()
}

fn measured(
    client: &Client,
    mut rows: Vec<Row>,
    measure: impl AsyncFn(&str) -> Option<Amount>,
) -> Vec<Row> {
    let some = stream::iter(rows.iter_mut().take(MEASURED_MAX));
    client.block_on(some.for_each_concurrent(CONCURRENT, |row| async {
        row.used = measure(&row.id).await;
    }));
    rows
}
