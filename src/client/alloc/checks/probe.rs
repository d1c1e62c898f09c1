//! Runs a health check once: connects to a port, or sends an HTTP request.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::http::CheckRequest;
use super::{RunningTasks, grpc, script};
use tumen_env::{Conn, Env, timeout};
use tumen_model::Timestamp;
use tumen_model::service::CheckKind;
use tumen_model::text::address::join_host_port;
use tumen_rpc::node::{CheckResult, CheckStatus};

use crate::alloc::service_registration::CheckTarget;

/// The service works, but is busy.
const TOO_MANY_REQUESTS: u16 = 429;

/// The result of a check that has not run yet.
pub fn pending(target: &CheckTarget, status: CheckStatus, now: Timestamp) -> CheckResult {
    result(target, status, 0, "nomad: waiting to run".to_string(), now)
}

/// Runs a check once, within its timeout. Scripts run in one of the tasks `running`.
pub async fn run(
    env: &Env,
    target: &CheckTarget,
    running: &watch::Receiver<Arc<RunningTasks>>,
) -> CheckResult {
    let limit = target.check.timeout;
    if let CheckKind::Script(check) = &target.check.kind {
        let ran = timeout(&*env.clock, limit, script::run(check, running)).await;
        let late = |_| {
            (
                CheckStatus::Failure,
                format!("still running after {limit:?}"),
            )
        };
        let (status, output) = ran.unwrap_or_else(late);
        return result(target, status, 0, output, Timestamp(env.clock.wall()));
    }
    let outcome = match &target.address {
        Err(reason) => Err(reason.clone()),
        Ok((host, port)) => {
            match timeout(&*env.clock, limit, probe(env, target, host, *port)).await {
                Ok(outcome) => outcome,
                Err(_) => Err(format!("no response within {limit:?}")),
            }
        }
    };
    let now = Timestamp(env.clock.wall());
    match outcome {
        Ok((status, output)) if status < 400 => {
            result(target, CheckStatus::Success, status, output, now)
        }
        Ok((TOO_MANY_REQUESTS, output)) => {
            result(target, CheckStatus::Warning, TOO_MANY_REQUESTS, output, now)
        }
        Ok((status, output)) => result(target, CheckStatus::Failure, status, output, now),
        Err(output) => result(target, CheckStatus::Failure, 0, output, now),
    }
}

/// Returns the HTTP status (0: none) and the output.
async fn probe(
    env: &Env,
    target: &CheckTarget,
    host: &str,
    port: u16,
) -> Result<(u16, String), String> {
    let timeout = target.check.timeout;
    match &target.check.kind {
        CheckKind::Tcp => {
            connect(env, host, port, timeout).await?;
            Ok((0, "nomad: tcp ok".to_string()))
        }
        CheckKind::Http {
            path,
            method,
            body,
            headers,
            tls,
            tls_skip_verify,
            tls_server_name,
        } => {
            let request = CheckRequest {
                tls: *tls,
                tls_skip_verify: *tls_skip_verify,
                tls_server_name,
                host: host.to_string(),
                port,
                path: path.clone(),
                method,
                headers,
                body,
                timeout,
            };
            request.send(env).await
        }
        CheckKind::Script(_) => Err("a script has no address".to_string()),
        CheckKind::Grpc(check) => {
            let output = grpc::check(env, check, host, port, timeout).await?;
            Ok((0, output))
        }
    }
}

/// Connects to the first address of `host`.
pub(super) async fn connect(
    env: &Env,
    host: &str,
    port: u16,
    limit: Duration,
) -> Result<Conn, String> {
    let target = join_host_port(host, port);
    let addr: SocketAddr = match target.parse() {
        Ok(addr) => addr,
        Err(_) => {
            let found = env.net.resolve(&target).await;
            let found = found.map_err(|e| format!("could not resolve `{host}`: {e}"))?;
            let first = found.first();
            *first.ok_or_else(|| format!("`{host}` does not resolve to an address"))?
        }
    };
    let conn = env.net.connect(addr, limit).await;
    conn.map_err(|e| format!("could not connect to {addr}: {e}"))
}

fn result(
    target: &CheckTarget,
    status: CheckStatus,
    status_code: u16,
    output: String,
    time: Timestamp,
) -> CheckResult {
    CheckResult {
        id: target.id.clone(),
        check: target.check.name.clone(),
        service: target.service.clone(),
        group: target.group.clone(),
        task: target.task.clone(),
        status,
        status_code,
        output,
        time,
    }
}
