//! How a testnet sets the faults of its agents: first by an environment variable, later through a
//! Unix socket in the data directory.
//!
//! A request is the complete [`Faults`] as JSON, up to the end of the stream; the response is `ok`
//! or an error message. Requests are handled one at a time. A paused agent handles them when it
//! resumes.

#![allow(
    clippy::disallowed_methods,
    reason = "the testnet's own socket must work whatever faults are set"
)]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

use super::{FaultInjector, Faults};

/// The environment variable with the initial faults. Only a testnet sets it.
pub const INITIAL_FAULTS: &str = "TUMEN_FAULTS";

const SOCKET: &str = "faults.sock";
const DONE: &str = "ok";
/// The largest request. It names each peer twice; this suffices for thousands.
const REQUEST_MAX: u64 = 4 << 20;
/// How long a client may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the faults of an agent could not be set.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    #[error("no agent listens for faults at `{}`", .path.display())]
    Connect {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the agent did not respond")]
    NoResponse(#[from] io::Error),
    #[error("the agent refused the faults: {0}")]
    Refused(String),
}

/// The fault injector of an agent that a testnet started; `None` for all others.
pub fn injector_from_env() -> Result<Option<FaultInjector>, String> {
    let Some(text) = std::env::var_os(INITIAL_FAULTS) else {
        return Ok(None);
    };
    let faults = serde_json::from_slice(text.as_encoded_bytes());
    let faults = faults.map_err(|e| format!("{INITIAL_FAULTS} cannot be read: {e}"))?;
    Ok(Some(FaultInjector::new(faults)))
}

/// Listens for requests in the data directory of an agent.
pub fn listen(data_dir: &Path) -> io::Result<UnixListener> {
    let (_dir, path) = socket_path(data_dir)?;
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {} // a killed agent leaves its socket
    }
    UnixListener::bind(path)
}

/// Handles requests until it is cancelled.
pub async fn serve(listener: UnixListener, injector: FaultInjector, stop: CancellationToken) {
    let requests = async {
        loop {
            let handled = match listener.accept().await {
                Ok((stream, _)) => {
                    tokio::time::timeout(REQUEST_TIMEOUT, handle(stream, &injector)).await
                }
                Err(error) => Ok(Err(error)),
            };
            match handled {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    tracing::warn!(target: "faults", %error, "handling a fault request failed")
                }
                Err(_) => tracing::warn!(target: "faults", "a fault request timed out"),
            }
        }
    };
    stop.run_until_cancelled(requests).await;
}

async fn handle(mut stream: UnixStream, injector: &FaultInjector) -> io::Result<()> {
    let mut request = Vec::new();
    let mut limited = (&mut stream).take(REQUEST_MAX);
    limited.read_to_end(&mut request).await?;
    let response = match serde_json::from_slice::<Faults>(&request) {
        Ok(faults) => {
            tracing::info!(target: "faults", ?faults, "faults set");
            injector.set(faults);
            DONE.to_owned()
        }
        Err(error) => error.to_string(),
    };
    match stream.write_all(response.as_bytes()).await {
        // A client does not wait for the response of a paused agent.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Replaces the faults of the agent with this data directory. Waits for its response only if
/// `wait`.
pub async fn set_faults(data_dir: &Path, faults: &Faults, wait: bool) -> Result<(), ControlError> {
    let failed = |source| ControlError::Connect {
        path: data_dir.join(SOCKET),
        source,
    };
    let (_dir, path) = socket_path(data_dir).map_err(failed)?;
    let mut stream = UnixStream::connect(path).await.map_err(failed)?;
    let request = serde_json::to_vec(faults).map_err(io::Error::other)?;
    stream.write_all(&request).await?;
    stream.shutdown().await?;
    if !wait {
        return Ok(());
    }
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    if response != DONE {
        return Err(ControlError::Refused(response));
    }
    Ok(())
}

/// The path of the socket through its open directory, since the paths of sockets must be short.
fn socket_path(data_dir: &Path) -> io::Result<(File, PathBuf)> {
    let dir = File::open(data_dir)?;
    let path = format!("/proc/self/fd/{}/{SOCKET}", dir.as_raw_fd());
    Ok((dir, path.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{DiskFault, Link};

    #[tokio::test]
    async fn a_valid_request_replaces_the_faults() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("long".repeat(50));
        std::fs::create_dir(&dir).unwrap();
        let nobody = set_faults(&dir, &Faults::default(), true)
            .await
            .unwrap_err();
        assert!(matches!(nobody, ControlError::Connect { .. }), "{nobody}");

        drop(listen(&dir).unwrap()); // a killed agent leaves its socket
        let listener = listen(&dir).unwrap();
        let (injector, stop) = (FaultInjector::default(), CancellationToken::new());
        let serving = serve(listener, injector.clone(), stop.clone());
        let serving = crate::spawn("faults", stop.clone(), serving);
        let mut faults = Faults {
            clock_ahead: 5,
            disk: DiskFault::Slow(Duration::from_millis(7)),
            ..Faults::default()
        };
        faults.from.insert([127, 0, 0, 1].into(), Link::default());
        set_faults(&dir, &faults, true).await.unwrap();
        injector.read(|now| assert_eq!(*now, faults));

        let (_dir, path) = socket_path(&dir).unwrap();
        let mut stream = UnixStream::connect(path).await.unwrap();
        stream.write_all(b"{\"clock\": 5}").await.unwrap();
        stream.shutdown().await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.contains("unknown field `clock`"), "{response}");
        injector.read(|now| assert_eq!(*now, faults));

        // Does not wait for the response. An older request that is received later is ignored.
        let good = Faults {
            revision: 2,
            ..Faults::default()
        };
        set_faults(&dir, &good, false).await.unwrap();
        injector.wait_for(|now| *now == good).await;
        set_faults(&dir, &faults, true).await.unwrap();
        injector.read(|now| assert_eq!(*now, good));
        serving.stop().await.unwrap();
    }
}
