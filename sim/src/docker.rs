//! A fake Docker engine that sends the same bytes as response to every request, to test that the
//! driver handles malformed responses.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use tumen_drivers::docker::{DockerDriver, DockerOptions};
use tumen_drivers::{Driver, DriverState, LogTarget, NodeFacts, TaskHandle};
use tumen_env::Clock;
use tumen_model::{AllocId, NodeId};

/// Timeout of all driver calls together.
const LIMIT: Duration = Duration::from_secs(30);

/// The fake engine. It listens on a free loopback port.
pub struct FakeDocker {
    runtime: Runtime,
    listener: TcpListener,
    address: SocketAddr,
    /// Directory for the driver's files and the task's log.
    dir: PathBuf,
}

impl FakeDocker {
    /// # Panics
    /// If no loopback port or temporary directory is available.
    pub fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let name = format!("tumen-garbage-{}-{}", std::process::id(), address.port());
        let dir = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&dir).unwrap();
        Self {
            runtime,
            listener,
            address,
            dir,
        }
    }

    /// Calls every driver method that reads responses. They may fail, but must return.
    pub fn check_driver(&self, bytes: &[u8]) {
        let facts = NodeFacts {
            id: NodeId(Default::default()),
            name: "n1".into(),
            core_mhz: 1000.0,
            state_dir: self.dir.clone(),
        };
        let options = DockerOptions {
            endpoint: format!("tcp://{}", self.address),
            ..DockerOptions::default()
        };
        let handle = self.handle();
        self.runtime.block_on(async {
            let token = CancellationToken::new();
            let driver = DockerDriver::new(Arc::new(FastClock), options, facts, None, token);
            let calls = async {
                drop(driver.fingerprint().await);
                drop(driver.recover(&handle).await);
                drop(driver.stats(&handle).await);
                drop(driver.remove_orphans(&[]).await);
                drop(driver.destroy(&handle).await);
                driver.detach().await;
            };
            tokio::select! {
                calls = tokio::time::timeout(LIMIT, calls) => calls.expect("the driver returns"),
                () = self.serve(bytes) => {}
            }
        });
    }

    fn handle(&self) -> TaskHandle {
        TaskHandle {
            alloc: AllocId(Default::default()),
            task: "web".into(),
            started_at: 0,
            logs: LogTarget {
                dir: self.dir.display().to_string(),
                prefix: "web".into(),
                max_files: 1,
                max_file_bytes: 1 << 20,
                disabled: false,
            },
            state: DriverState::Docker {
                container: "c1".into(),
                image: "local/busybox:1".into(),
                tty: false,
            },
        }
    }

    /// Responds on all connections until it is cancelled.
    async fn serve(&self, bytes: &[u8]) {
        let mut open = FuturesUnordered::new();
        loop {
            tokio::select! {
                conn = self.listener.accept() => open.push(respond(conn.unwrap().0, bytes)),
                Some(()) = open.next() => {}
            }
        }
    }
}

impl Default for FakeDocker {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for FakeDocker {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.dir) {
            eprintln!("could not remove {}: {error}", self.dir.display());
        }
    }
}

/// Reads a request, responds and closes the connection. Errors are ignored: the driver may close it
/// first.
async fn respond(mut conn: TcpStream, bytes: &[u8]) {
    if conn.read(&mut [0; 4096]).await.is_ok() {
        drop(conn.write_all(bytes).await);
        drop(conn.shutdown().await);
    }
}

/// Real time, but sleeps take a thousandth of their duration.
struct FastClock;

impl Clock for FastClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn wall(&self) -> i64 {
        0
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let wait = deadline.saturating_duration_since(Instant::now());
        Box::pin(tokio::time::sleep(wait / 1000))
    }
}
