//! Opens connections to an agent.

use std::collections::BTreeSet;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::time::timeout;

use super::ApiError;
use crate::api_config::{ApiConfig, Endpoint};
use tumen_env::Conn;
use tumen_env::net::outgoing::{
    ConnectError, DialError, Dialer, DirectFirst, Route, Scheme, Target,
};
use tumen_env::real::{RealClock, RealNet};

/// The longest path of a Unix socket, in bytes.
const SOCKET_PATH_MAX: usize = 107;

/// The connection timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Opens a connection to the agent for a WebSocket; `call` describes the request in errors.
pub async fn connect(config: &ApiConfig, call: &str) -> Result<Conn, ApiError> {
    Ok(open(config, call, Scheme::WebSocket).await?.0)
}

/// Opens a connection to the agent. `plain`: what is spoken if the address has no TLS.
pub(super) async fn open(
    config: &ApiConfig,
    call: &str,
    plain: Scheme,
) -> Result<(Conn, Route), ApiError> {
    let unreachable = |target, cause| ApiError::Unreachable {
        call: call.to_owned(),
        target,
        address: config.address.clone(),
        cause,
    };
    let (conn, route) = match &config.endpoint {
        Endpoint::Tcp { host, port, https } => {
            let target = Target {
                scheme: if *https { Scheme::Https } else { plain },
                host,
                port: *port,
            };
            let dialer = Dialer {
                net: &RealNet::default(),
                clock: &RealClock,
                proxies: &config.proxies,
                direct_first: DirectFirst::Always,
            };
            let opened = dialer.connect(target, CONNECT_TIMEOUT).await;
            opened.map_err(|error| unreachable(format!("tcp {target}"), cause(&error)))?
        }
        Endpoint::Unix(path) => {
            let opened = timeout(CONNECT_TIMEOUT, connect_unix(path)).await;
            let opened = opened.unwrap_or_else(|elapsed| Err(elapsed.into()));
            let stream = opened.map_err(|e| unreachable(format!("unix {path}"), reason(&e)))?;
            (Box::new(stream) as Conn, Route::default())
        }
        Endpoint::Other(scheme) => {
            return Err(ApiError::Scheme {
                call: call.to_owned(),
                scheme: scheme.clone(),
            });
        }
    };
    Ok((secure(config, call, conn).await?, route))
}

/// Connects to a Unix socket. A path of more than 107 bytes, as tasks have them, must be shortened
/// for the system.
async fn connect_unix(path: &str) -> std::io::Result<UnixStream> {
    let full = Path::new(path);
    let (Some(dir), Some(name)) = (full.parent(), full.file_name()) else {
        return UnixStream::connect(path).await;
    };
    if path.len() <= SOCKET_PATH_MAX {
        return UnixStream::connect(path).await;
    }
    let dir = std::fs::File::open(dir)?;
    let short = format!("/proc/self/fd/{}", dir.as_raw_fd());
    UnixStream::connect(Path::new(&short).join(name)).await
}

/// Starts TLS if the address needs it.
async fn secure(config: &ApiConfig, call: &str, conn: Conn) -> Result<Conn, ApiError> {
    let Some(tls) = config.tls() else {
        return Ok(conn);
    };
    match timeout(CONNECT_TIMEOUT, tls.connect(conn)).await {
        Ok(Ok(conn)) => Ok(conn),
        Ok(Err(error)) => Err(ApiError::tls(config, call, &error)),
        Err(_) => Err(ApiError::Timeout {
            call: call.to_owned(),
            after: CONNECT_TIMEOUT,
        }),
    }
}

fn reason(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::ConnectionRefused => "connect: connection refused".to_owned(),
        std::io::ErrorKind::NotFound => "connect: no such file or directory".to_owned(),
        std::io::ErrorKind::PermissionDenied => "connect: permission denied".to_owned(),
        std::io::ErrorKind::TimedOut => {
            format!("no connection within {}s", CONNECT_TIMEOUT.as_secs())
        }
        _ => error.to_string(),
    }
}

/// In the words of Nomad's command where those say it all.
fn cause(error: &ConnectError) -> String {
    match error {
        ConnectError::Direct(DialError::Connect(failures)) => {
            let reasons = failures.iter().map(|(_, error)| reason(error));
            Vec::from_iter(BTreeSet::from_iter(reasons)).join(", ")
        }
        other => other.to_string(),
    }
}
