//! Counts the connections to and from each other service, as metrics and in a file for the agent.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fs, io};

use tokio_util::io::{InspectReader, InspectWriter};

use tumen_env::telemetry::metrics::Snapshot;
use tumen_env::{Conn, Env, Metrics};
use tumen_model::job::connect::MeshService;
pub(super) use tumen_model::traffic::Direction;
use tumen_model::traffic::{PeerCounts, PeerTraffic};

const CONNECTIONS: &str = "tumen.connect.connections";
pub(super) const FAILURES: &str = "tumen.connect.failures";
pub(super) const CONNECT_MS: &str = "tumen.connect.connect_ms";
const SENT: &str = "tumen.connect.sent_bytes";
const RECEIVED: &str = "tumen.connect.received_bytes";
/// How often the file is written while its figures change.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

pub(super) fn labels(direction: Direction, peer: &MeshService) -> [(&'static str, &str); 3] {
    let direction = match direction {
        Direction::In => "in",
        Direction::Out => "out",
    };
    [
        ("direction", direction),
        ("service", &peer.name),
        ("service_namespace", &peer.namespace),
    ]
}

/// Counts a connection that leads towards the called service, and its bytes as they pass.
pub(super) fn counted(
    metrics: &Metrics,
    direction: Direction,
    peer: &MeshService,
    conn: Conn,
) -> Conn {
    metrics.incr(CONNECTIONS, &labels(direction, peer));
    let count = |name| {
        let (metrics, peer) = (metrics.clone(), peer.clone());
        move |bytes: &[u8]| metrics.count(name, &labels(direction, &peer), bytes.len() as f64)
    };
    Box::new(InspectWriter::new(
        InspectReader::new(conn, count(RECEIVED)),
        count(SENT),
    ))
}

/// Keeps the file in the working directory up to date.
pub(super) async fn report(env: Env) {
    let mut written = None;
    loop {
        let peers = summary(&env.metrics.snapshot());
        if written.as_ref() != Some(&peers)
            && let Err(error) = write(&peers)
        {
            tracing::warn!(target: "connect_proxy", %error, "could not report the traffic");
        }
        written = Some(peers);
        env.clock.sleep(REPORT_INTERVAL).await;
    }
}

fn write(peers: &[PeerTraffic]) -> io::Result<()> {
    let new = format!("{}.new", PeerTraffic::FILE);
    fs::write(&new, serde_json::to_vec(peers)?)?;
    fs::rename(new, PeerTraffic::FILE)
}

pub(super) fn summary(snapshot: &Snapshot) -> Vec<PeerTraffic> {
    let mut peers: BTreeMap<_, PeerCounts> = BTreeMap::new();
    for series in snapshot.counters.iter().chain(&snapshot.samples) {
        let (key, sum) = (&series.key, series.total.sum);
        let direction = match key.label("direction") {
            "in" => Direction::In,
            "out" => Direction::Out,
            _ => continue,
        };
        let peer = MeshService {
            namespace: key.label("service_namespace").to_string(),
            name: key.label("service").to_string(),
        };
        let counts = peers.entry((direction, peer)).or_default();
        match key.name {
            CONNECTIONS => counts.connections = sum as u64,
            FAILURES => counts.failures = sum as u64,
            SENT => counts.sent_bytes = sum as u64,
            RECEIVED => counts.received_bytes = sum as u64,
            CONNECT_MS => counts.connect_ms = sum,
            _ => {}
        }
    }
    let peers = peers.into_iter();
    peers
        .map(|((direction, peer), counts)| PeerTraffic {
            direction,
            peer,
            counts,
        })
        .collect()
}
