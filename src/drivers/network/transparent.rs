//! The packet filter in the network of a group with a transparent proxy.
//!
//! It redirects connections to virtual addresses to the proxy, and closes the TCP ports by which others
//! could get around the proxy's intentions.

use std::io;
use std::net::IpAddr;
use std::path::Path;

use super::program::Programs;
use super::rules::{delete, family};
use tumen_model::job::connect::{self, VIRTUAL_RANGE};
use tumen_model::job::driver_config::TransparentConfig;
use tumen_model::{AllocatedPort, Allocation, TaskGroup};

const TABLE: &str = "transparent_proxy";

/// Installs the filter, if the allocation has such a proxy.
pub(super) async fn install(
    programs: &Programs,
    alloc: &Allocation,
    namespace: &Path,
) -> io::Result<()> {
    let group = alloc.task_group();
    let Some((group, config)) = group.zip(group.and_then(connect::transparent)) else {
        return Ok(());
    };
    let routes = programs.routes(Some(namespace)).await?;
    let gateway = routes.iter().find_map(|route| route.gateway);
    let open = inbound(&config, group, &alloc.resources.ports, gateway);
    let (direct, port) = (outbound(&config), config.outbound_port);
    let table = format!(
        "table inet {TABLE} {{
            chain output {{
                type nat hook output priority -100
                {direct}
                ip daddr {VIRTUAL_RANGE} meta l4proto tcp redirect to :{port}
            }}
            chain input {{
                type filter hook input priority 0
                iifname lo accept
                {open}
                meta l4proto tcp ct state new reject with tcp reset
            }}
        }}"
    );
    programs
        .nft(Some(namespace), &(delete(TABLE) + &table))
        .await
}

/// The rules for connections that are not redirected.
fn outbound(config: &TransparentConfig) -> String {
    let ports = config
        .exclude_outbound_ports
        .iter()
        .map(|port| format!("tcp dport {port}"));
    let ranges = config
        .exclude_outbound_cidrs
        .iter()
        .map(|range| format!("{} daddr {range}", family(range)));
    let users = config
        .exclude_uids
        .iter()
        .map(|user| format!("meta skuid {user}"));
    ports
        .chain(ranges)
        .chain(users)
        .map(|condition| condition + " return\n")
        .collect()
}

/// The rules for ports that stay open: excluded and static ones, and for the node those that it checks
/// inside of the network.
fn inbound(
    config: &TransparentConfig,
    group: &TaskGroup,
    ports: &[AllocatedPort],
    gateway: Option<IpAddr>,
) -> String {
    let accept = |label: &String| {
        let known = ports.iter().find(|port| port.label == *label);
        let port = known.map(AllocatedPort::inside).or(label.parse().ok())?;
        Some(format!("tcp dport {port} accept\n"))
    };
    let requested = group.networks.iter().flat_map(|network| &network.ports);
    let fixed = requested
        .filter(|port| port.fixed.is_some())
        .map(|port| &port.label);
    let open = fixed
        .chain(&config.exclude_inbound_ports)
        .filter_map(accept);
    let checked = group.all_services().flat_map(|service| {
        let checks = service.checks.iter().filter(|check| check.is_inside());
        checks.map(|check| {
            if check.port.is_empty() {
                &service.port
            } else {
                &check.port
            }
        })
    });
    let checked =
        checked.filter_map(|label| Some(format!("ip saddr {} {}", gateway?, accept(label)?)));
    open.chain(checked).collect()
}
