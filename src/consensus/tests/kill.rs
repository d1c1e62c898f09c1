//! Kills a server that writes to real files, and checks that no acknowledged write is lost.

use std::{
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, Command as Process, Stdio},
    sync::Arc,
    time::Duration,
};

use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{Bootstrap, Config, Consensus, LogConfig, Peer, SnapshotPolicy};
use tumen_env::Env;
use tumen_model::{RequestId, Timestamp};
use tumen_rpc::{ClusterToken, Pool};
use tumen_state::{Change, Command, Store};

/// Environment variable with the data directory of the process that is killed.
const DIR: &str = "TUMEN_TEST_RAFT_DIR";
const ROUNDS: u64 = 12;

/// An idempotent write: a request id is applied once.
fn command(n: u64) -> Command {
    let request = RequestId(Uuid::from_u128(u128::from(n) + 1));
    Command::once(request, Timestamp(1), Change::Barrier)
}

async fn start(dir: &Path) -> Consensus {
    let env = Env::real();
    let pool = Pool::new(
        env.clone(),
        ClusterToken::default(),
        CancellationToken::new(),
    );
    let log = LogConfig {
        segment_bytes: 64 << 10,
        preallocate_bytes: 16 << 10,
        ..LogConfig::default()
    };
    let config = Config {
        env,
        dir: dir.to_owned(),
        me: Peer {
            name: "a".into(),
            rpc: "127.0.0.1:4647".into(),
            build: "1".into(),
        },
        store: Store::new(),
        pool,
        addresses: Arc::new(|_| None),
        bootstrap: Bootstrap::SingleServer,
        log,
        timers: None,
        raft_multiplier: 1,
        snapshots: SnapshotPolicy {
            entries: 500,
            keep: 100,
            ..SnapshotPolicy::default()
        },
    };
    let consensus = Consensus::start(config).await.expect("the directory opens");
    let mut leadership = consensus.leadership();
    let led = leadership.wait_for(|leadership| leadership.is_leader);
    tokio::time::timeout(Duration::from_secs(60), led)
        .await
        .expect("a leader")
        .expect("running");
    consensus
}

/// The process that is killed. Prints each number after its write is acknowledged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the process that `a_killed_server_loses_no_acknowledged_write` starts and kills"]
async fn writer() {
    let dir = PathBuf::from(std::env::var_os(DIR).expect("started by the test"));
    let consensus = start(&dir).await;
    let first = consensus.status().last_log_index * 1000;
    let mut out = std::io::stdout();
    for n in first.. {
        consensus.propose(command(n)).await.expect("a healthy disk");
        writeln!(out, "ack {n}")
            .and_then(|()| out.flush())
            .expect("the test reads");
    }
}

fn spawn_writer(dir: &Path) -> Child {
    let test = std::env::current_exe().expect("a test has a path");
    Process::new(test)
        .args(["--exact", "tests::kill::writer", "--ignored", "--nocapture"])
        .env(DIR, dir)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("the test can start itself")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_server_loses_no_acknowledged_write() {
    let root = tempfile::tempdir().expect("a temporary directory");
    let dir = root.path().join("raft");
    let mut acknowledged = Vec::new();
    for round in 0..ROUNDS {
        let mut child = spawn_writer(&dir);
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let enough = 30 + usize::try_from(round * 53 % 200).expect("it is small");
        let before = acknowledged.len();
        let output = lines.map_while(Result::ok);
        let mut numbers = output.filter_map(|line| line.strip_prefix("ack ")?.parse::<u64>().ok());
        acknowledged.extend(numbers.by_ref().take(enough));
        child.kill().expect("it runs");
        // Includes numbers that were printed just before the kill.
        acknowledged.extend(numbers);
        child.wait().expect("it was killed");
        assert!(
            acknowledged.len() >= before + enough,
            "round {round}: the writer exited early"
        );
    }

    let consensus = start(&dir).await;
    let last = consensus.status().last_log_index;
    for n in &acknowledged {
        let applied = consensus
            .propose(command(*n))
            .await
            .expect("a healthy disk");
        assert!(applied.index <= last, "the acknowledged write {n} is lost");
    }
    consensus.shutdown().await.expect("a healthy disk");
}
