//! Describes the machine of an agent.

use std::collections::BTreeMap;
use std::path::Path;

use super::{Inspector, REDACTED, failed};
use tumen_dto::agent::{HostData, HostDataResponse, HostDiskUsage};
use tumen_env::blocking;
use tumen_rpc::NodeError;

/// The environment variables whose values are shown. Any other one may be a secret.
const SHOWN_VARIABLES: [&str; 12] = [
    "HOME", "HOSTNAME", "LANG", "LC_ALL", "LOGNAME", "NO_PROXY", "PATH", "PWD", "SHELL", "TMPDIR",
    "TZ", "USER",
];

/// The JSON of `/v1/agent/host`.
pub(super) async fn describe(agent: &Inspector) -> Result<Vec<u8>, NodeError> {
    let host = &agent.env.host;
    let facts = host.facts(&agent.data_dir).await;
    let mut disk = BTreeMap::new();
    for dir in [Path::new("/"), &agent.data_dir] {
        let found = host.usage(dir).await.disk;
        let usage = HostDiskUsage {
            disk_mb: found.bytes_total >> 20,
            used_mb: found.bytes_total.saturating_sub(found.bytes_free) >> 20,
        };
        disk.insert(dir.display().to_string(), usage);
    }
    let read = || (std::fs::read_to_string("/etc/hosts"), network());
    let read = blocking("host-data", read).await;
    let (hosts, network) = read.map_err(|error| failed("describe the host", error))?;
    let os = [
        facts.kernel_arch,
        facts.hostname,
        facts.kernel_version,
        // As `uname` writes it.
        facts.kernel_name.replace("linux", "Linux"),
        facts.os_name,
        facts.os_version,
    ];
    let response = HostDataResponse {
        agent_id: agent.id.clone(),
        host_data: HostData {
            disk,
            environment: environment(),
            hosts: hosts.unwrap_or_default(),
            network,
            os: os.join(" "),
            resolv_conf: host.resolv_conf().await,
        },
    };
    serde_json::to_vec(&response).map_err(|error| failed("describe the host", error))
}

fn environment() -> BTreeMap<String, String> {
    let variables = std::env::vars_os().map(|(name, value)| {
        let name = name.to_string_lossy().into_owned();
        if SHOWN_VARIABLES.contains(&name.as_str()) {
            (name, value.to_string_lossy().into_owned())
        } else {
            (name, REDACTED.to_owned())
        }
    });
    variables.collect()
}

/// One entry for each address of an interface.
fn network() -> Vec<BTreeMap<String, String>> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let describe = |interface: if_addrs::Interface| {
        let (kind, netmask) = match &interface.addr {
            if_addrs::IfAddr::V4(addr) => ("IPv4", addr.netmask.to_string()),
            if_addrs::IfAddr::V6(addr) => ("IPv6", addr.netmask.to_string()),
        };
        BTreeMap::from([
            ("address".to_owned(), interface.ip().to_string()),
            ("name".to_owned(), interface.name),
            ("netmask".to_owned(), netmask),
            ("type".to_owned(), kind.to_owned()),
        ])
    };
    interfaces.into_iter().map(describe).collect()
}
