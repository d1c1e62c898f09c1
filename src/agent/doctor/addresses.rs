//! Whether the addresses in the configuration work: those to listen on, and those to join.

use std::io::ErrorKind;
use std::net::SocketAddr;

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::interface::Interface;
use super::list;
use super::peers::PROBE_MAX;
use super::ports::{ADVERTISE, PORTS, on};
use crate::config::{Config, RPC_PORT, SERF_PORT};
use crate::join;
use tumen_dto::doctor::{Finding, Status};
use tumen_env::{Conn, Env, timeout};

const EDIT: &str = "editor /etc/tumen.d/tumen.hcl";

/// What would keep the agent from starting, or from being reached. Nothing if all is well.
pub(super) async fn to_bind(env: &Env, config: &Config) -> Vec<Finding> {
    let (bind, ports) = (config.bind, config.ports);
    let addrs = [
        (bind.http, true),
        (bind.rpc, ports.rpc_required),
        (bind.serf, ports.serf_required),
    ];
    let mut findings = Vec::new();
    for (addr, is_required) in addrs {
        match env.net.listen(addr).await.map(drop).map_err(|e| e.kind()) {
            Err(ErrorKind::AddrInUse) if is_required && !may_be_running(config) => {
                let finding = PORTS.problem(format!("another program listens on {addr}"));
                findings.push(finding.fix(format!("ss -ltnp 'sport = {}'", addr.port())));
            }
            Err(ErrorKind::AddrNotAvailable) => {
                let text = format!("the agent cannot listen: no interface has {}", addr.ip());
                return vec![
                    PORTS
                        .problem(text)
                        .fix(format!("{EDIT}  # correct bind_addr")),
                ];
            }
            Ok(()) | Err(_) => {}
        }
    }
    let advertised = config.advertise.rpc.ip();
    if Interface::with(advertised).is_none() {
        let text = format!("the agent advertises {advertised}, which only NAT could lead to it");
        findings.push(PORTS.warning(text).fix(ADVERTISE));
    }
    findings
}

/// A running agent holds the lock of its data directory.
fn may_be_running(config: &Config) -> bool {
    let Some(data_dir) = &config.data_dir else {
        return true;
    };
    match std::fs::File::open(data_dir.join("lock")) {
        Ok(lock) => lock.try_lock_shared().is_err(),
        Err(error) => error.kind() != ErrorKind::NotFound,
    }
}

/// Whether the members to join accept connections.
pub(super) async fn to_join(env: &Env, config: &Config) -> Vec<Finding> {
    let given = config.join.once.iter().chain(&config.join.retry);
    let findings = join_all(given.map(|addr| member(env, config, addr))).await;
    let none = PORTS.skipped("the configuration names no other member to join");
    super::or(findings.into_iter().flatten().collect(), none)
}

/// `None` if it is the agent itself.
async fn member(env: &Env, config: &Config, given: &str) -> Option<Finding> {
    let addrs = match join::resolve(env, given).await {
        Ok(addrs) => addrs,
        Err(error) => return Some(PORTS.problem(tumen_model::error_chain(&error)).fix(EDIT)),
    };
    let own = [config.advertise.rpc, config.advertise.serf];
    if addrs.iter().any(|addr| own.contains(addr)) {
        return None;
    }
    let tries = join_all(addrs.iter().map(|addr| env.net.connect(*addr, PROBE_MAX))).await;
    let mut cause = "its machine is down, or a firewall drops the packets";
    for (addr, tried) in addrs.iter().zip(tries) {
        match tried {
            Ok(conn) => return Some(listener(env, given, *addr, conn).await),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                cause = "no agent listens there";
            }
            Err(_) => {}
        }
    }
    // One server has to start first.
    let status = config
        .server
        .as_ref()
        .map_or(Status::Problem, |_| Status::Warning);
    let text = format!("could not connect to {}, to join: {cause}", list(&addrs));
    let machine = addrs.first()?.ip().to_string();
    Some(
        PORTS
            .finding(status, text)
            .fix(on(&machine, "tumen doctor")),
    )
}

/// The address that people know of an agent is that of its API, which is none to join.
async fn listener(env: &Env, given: &str, addr: SocketAddr, mut conn: Conn) -> Finding {
    let speaks_http = async {
        let mut start = [0; 5];
        conn.write_all(b"HEAD / HTTP/1.0\r\n\r\n").await.ok()?;
        conn.read_exact(&mut start).await.ok()?;
        (start == *b"HTTP/").then_some(())
    };
    let is_usual = [RPC_PORT, SERF_PORT].contains(&addr.port());
    if !is_usual && timeout(&*env.clock, PROBE_MAX / 4, speaks_http).await == Ok(Some(())) {
        let text = format!("{given}, a member to join, is a port for HTTP");
        let fix = format!("{EDIT}  # name its rpc port, usually {RPC_PORT}");
        return PORTS.problem(text).fix(fix);
    }
    PORTS.ok(format!("{given}, a member to join, accepts connections"))
}
