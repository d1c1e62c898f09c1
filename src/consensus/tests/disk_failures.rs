//! Disks that are full, fail to sync, or return other data than was written.

use bytes::Bytes;

use super::*;
use crate::{
    messages::{PeerRequest, PeerResponse},
    network::RequestError,
};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Full,
    Sync,
}

impl Fault {
    const ALL: [Self; 2] = [Self::Full, Self::Sync];

    fn apply(self, disk: &SimDisk) {
        match self {
            Self::Full => disk.set_capacity(Some(0)),
            Self::Sync => disk.set_sync_error(Some(io::ErrorKind::Other)),
        }
    }

    fn repair(disk: &SimDisk) {
        disk.set_capacity(None);
        disk.set_sync_error(None);
    }
}

impl Server {
    /// Waits until the server has noticed its disk failure; returns the reported cause.
    async fn wait_for_failure(&self) -> String {
        let mut failure = self.consensus.inner.log.failure();
        let failed = failure.wait_for(Option::is_some);
        let failed = tokio::time::timeout(20 * SECOND, failed).await;
        failed.expect("a failure in time").unwrap();
        self.consensus.failed().unwrap()
    }

    /// Whether the server reports within a minute that its disk works again.
    async fn recovers(&self) -> bool {
        let recovered = self.consensus.disk_recovered();
        tokio::time::timeout(60 * SECOND, recovered).await.is_ok()
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_disk_stops_acknowledging_and_is_reported() {
    for fault in Fault::ALL {
        let world = SimWorld::new(4);
        let machine = Machine::new(&world, 1);
        let server = machine.start_leader().await;
        server.consensus.propose(command(0)).await.unwrap();
        fault.apply(&machine.disk);
        let mut acknowledged = 1;
        let error = loop {
            match server.consensus.propose(command(acknowledged)).await {
                Ok(_) => acknowledged += 1,
                Err(error) => break error,
            }
            assert!(
                acknowledged < 10_000,
                "writes are acknowledged on a broken disk"
            );
        };
        assert!(matches!(error, ProposeError::Storage(_)), "{error}");
        let again = server.consensus.propose(command(acknowledged)).await;
        let why = server.wait_for_failure().await;
        assert!(
            why.starts_with("server 10.0.0.1 has stopped taking part"),
            "{why}"
        );
        assert_eq!(again.unwrap_err(), ProposeError::Storage(why.clone()));
        let read = server.consensus.read_barrier().await.unwrap_err();
        assert_eq!(read, ReadError::Storage(why));
        let mut leadership = server.consensus.leadership();
        let deposed = leadership.wait_for(|now| !now.is_leader && now.leader.is_none());
        deposed.await.unwrap();
        let status = server.consensus.status();
        assert_eq!(status.role, Role::Stopped);
        assert!(!status.members[0].leader);

        assert!(!server.recovers().await, "{fault:?}: nothing has changed");
        Fault::repair(&machine.disk);
        assert!(server.recovers().await, "{fault:?}");
        machine.crash(&world, server, true).await;
        let server = machine.start_leader().await;
        server.consensus.read_barrier().await.unwrap();
        assert!((0..acknowledged).all(|n| has(&server.consensus.snapshot(), n)));
        server.stop().await;
    }
}

/// After a failed sync, the operating system returns data that it never wrote. A server that relies
/// on that data loses it in a power cut, with everything written after it.
#[tokio::test(start_paused = true)]
async fn data_of_a_failed_sync_is_written_again() {
    let world = SimWorld::new(5);
    let machine = Machine::new(&world, 1);
    let server = machine.start_leader().await;
    Fault::Sync.apply(&machine.disk);
    server.consensus.propose(command(0)).await.unwrap_err();
    Fault::repair(&machine.disk);
    machine.crash(&world, server, false).await;

    let server = machine.start_leader().await;
    server.consensus.propose(command(1)).await.unwrap();
    let seen = server.consensus.snapshot();
    machine.crash(&world, server, true).await;
    let server = machine.start_leader().await;
    server.consensus.read_barrier().await.unwrap();
    for n in [0, 1] {
        assert_eq!(has(&server.consensus.snapshot(), n), has(&seen, n));
    }
    assert!(has(&seen, 1));
    server.stop().await;
}

/// The other servers continue, whether the leader or a follower fails; once its disk works again,
/// the server catches up.
#[tokio::test(start_paused = true)]
async fn the_cluster_continues_without_a_server_whose_disk_fails() {
    for (fault, leads) in Fault::ALL.into_iter().flat_map(|f| [(f, true), (f, false)]) {
        let mut cluster = Cluster::new(30).await;
        let leader = cluster.leader().await;
        let victim = if leads { leader } else { (leader + 1) % 3 };
        fault.apply(&cluster.machines[victim].disk);
        let mut next = 0;
        while cluster.server(victim).consensus.failed().is_none() {
            next += 1;
            assert!(next < 10_000, "{fault:?}: the failure is not detected");
            let written = cluster.server(leader).consensus.propose(command(next));
            assert!(
                written.await.is_ok() || leads,
                "{fault:?}: a write failed because of a follower's disk"
            );
        }
        let now = cluster.leader().await;
        assert_ne!(now, victim);
        let leader = cluster.server(now);
        leader.consensus.propose(command(0)).await.unwrap();
        let refused = cluster.server(victim).consensus.propose(command(0)).await;
        assert!(matches!(refused, Err(ProposeError::Storage(_))));

        Fault::repair(&cluster.machines[victim].disk);
        assert!(cluster.server(victim).recovers().await);
        cluster.crash(victim, false).await;
        cluster.restart(victim).await;
        assert!(has(&cluster.converge().await, 0));
        cluster.stop().await;
    }
}

/// A leader finds that its log is damaged when it reads entries for a server that was down.
#[tokio::test(start_paused = true)]
async fn a_leader_with_a_damaged_log_steps_down() {
    let mut cluster = Cluster::new(31).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.crash(away, true).await;
    let written = cluster.server(leader).consensus.inner.log.written_bytes();
    for n in 0..60 {
        let written = cluster.server(leader).consensus.propose(command(n));
        written.await.unwrap();
    }
    let disk = cluster.machines[leader].disk.clone();
    let names = disk.files().into_keys();
    let log = |path: &PathBuf| path.display().to_string().contains("/log-");
    let first = names.into_iter().find(log).unwrap();
    // Most of the new entries: the first ones may have been read already, the last ones are cached.
    let start = written as usize;
    let end = cluster.server(leader).consensus.inner.log.written_bytes() as usize;
    disk.damage(&first, start + 500..end - (end - start) / 3);

    cluster.restart(away).await;
    let why = cluster.server(leader).wait_for_failure().await;
    assert!(why.contains("is damaged"), "{why}");
    assert_ne!(cluster.leader().await, leader);
    assert!(
        !cluster.server(leader).recovers().await,
        "a restart does not repair a damaged log"
    );
    cluster.crash(leader, false).await;
    let state = cluster.converge().await;
    assert!((0..60).all(|n| has(&state, n)));
    let refused = cluster.machines[leader].start_with(false, |_| ()).await;
    let refused = refused.err().unwrap();
    assert!(matches!(refused, StartError::Log(_)), "{refused}");
    cluster.stop().await;
}

/// However much is written, the directory holds only two snapshots and the end of the log.
#[tokio::test(start_paused = true)]
async fn the_size_of_the_directory_is_bounded() {
    const BYTES_MAX: u64 = 512 << 10;
    let few_entries = SnapshotPolicy {
        entries: 400,
        keep: 100,
        ..SnapshotPolicy::default()
    };
    let few_bytes = SnapshotPolicy {
        log_bytes: 32 << 10,
        ..SnapshotPolicy::default()
    };
    for policy in [few_entries, few_bytes] {
        let world = SimWorld::new(6);
        let machine = Machine::new(&world, 1);
        let started = machine.start_with(true, |config| config.snapshots = policy);
        let server = started.await.unwrap();
        server.becomes_leader().await;
        machine.disk.set_sync_delay(Duration::from_millis(100));
        while server.consensus.inner.log.written_bytes() < 3 * BYTES_MAX {
            // The same objects are written again and again: the state does not grow.
            let written = server
                .consensus
                .propose_many((0..50).map(command).collect());
            assert!(written.await.iter().all(Result::is_ok));
            let held: usize = machine.disk.files().values().map(Vec::len).sum();
            assert!(
                held as u64 <= BYTES_MAX,
                "{policy:?}: {held} bytes in the directory"
            );
        }
        server.stop().await;
    }
}

/// A stopped server cannot install a snapshot, so it refuses the chunks.
#[tokio::test(start_paused = true)]
async fn a_stopped_server_refuses_snapshots() {
    let mut cluster = Cluster::new(32).await;
    let leader = cluster.leader().await;
    let victim = (leader + 1) % 3;
    let stopped = &cluster.server(victim).consensus;
    let network = &cluster.server(leader).consensus.inner.network;
    let client = network.client(stopped.id(), &cluster.machines[victim].peer());
    let send = async || {
        let chunk = PeerRequest::SnapshotChunk {
            digest: [1; 32],
            offset: 0,
            total: 9,
            bytes: Bytes::from_static(b"piece"),
        };
        client.send(ConnKind::Snapshot, chunk, SECOND).await
    };
    assert!(matches!(send().await, Ok(PeerResponse::ChunkReceived(5))));

    Fault::Sync.apply(&cluster.machines[victim].disk);
    let written = cluster.server(leader).consensus.propose(command(0));
    written.await.unwrap();
    cluster.server(victim).wait_for_failure().await;
    let mut leadership = stopped.leadership();
    let ended = leadership.wait_for(|now| now.leader.is_none());
    ended.await.unwrap();
    assert!(matches!(send().await, Err(RequestError::Refused { .. })));

    Fault::repair(&cluster.machines[victim].disk);
    cluster.crash(victim, false).await;
    cluster.stop().await;
}

/// A disk may hang without an error. The others elect a leader, and the server joins them again once
/// its disk responds.
#[tokio::test(start_paused = true)]
async fn the_cluster_continues_without_a_server_whose_disk_hangs() {
    for (writes, leads) in [(true, true), (false, true), (true, false)] {
        let mut cluster = Cluster::new(33).await;
        let leader = cluster.leader().await;
        let victim = if leads { leader } else { (leader + 1) % 3 };
        cluster.machines[victim].disk.set_hanging(true);
        let clock = cluster.machines[0].env.clock.clone();
        let start = clock.now();
        let server = cluster.server(leader).consensus.clone();
        let writing = async {
            let mut next = 1;
            // Without further writes, openraft does not touch the disk again.
            while (next == 1 || writes) && cluster.server(victim).consensus.failed().is_none() {
                let written = server.propose(command(next));
                drop(tokio::time::timeout(SECOND / 10, written).await);
                next += 1;
            }
        };
        let other_leads = |n: usize| {
            let leadership = cluster.server(n).consensus.leadership();
            n != victim && leadership.borrow().is_leader
        };
        let replacing = async {
            while !(0..3).any(other_leads) {
                tokio::time::sleep(SECOND / 100).await;
            }
            clock.now() - start
        };
        let (took, ()) = tokio::join!(replacing, writing);
        assert!(
            took < 13 * SECOND / 2,
            "{took:?}: there was an election timeout"
        );
        let why = cluster.server(victim).wait_for_failure().await;
        assert!(
            why.ends_with("a write to the disk does not return"),
            "{why}"
        );
        let now = cluster.leader().await;
        assert_ne!(now, victim);
        let written = cluster.server(now).consensus.propose(command(0)).await;
        written.unwrap();
        let refused = cluster.server(victim).consensus.propose(command(0)).await;
        assert!(matches!(refused, Err(ProposeError::Storage(_))));

        assert!(!cluster.server(victim).recovers().await);
        cluster.machines[victim].disk.set_hanging(false);
        assert!(cluster.server(victim).recovers().await);
        cluster.crash(victim, false).await;
        cluster.restart(victim).await;
        assert!(has(&cluster.converge().await, 0));
        cluster.stop().await;
    }
}

/// Nobody could take over from a server that is alone: it continues when its disk responds.
#[tokio::test(start_paused = true)]
async fn a_single_server_waits_for_its_disk() {
    let world = SimWorld::new(7);
    let machine = Machine::new(&world, 1);
    let server = machine.start_leader().await;
    machine.disk.set_hanging(true);
    let writing = server.consensus.propose(command(0));
    let repairing = async {
        tokio::time::sleep(60 * SECOND).await;
        machine.disk.set_hanging(false);
    };
    let (written, ()) = tokio::join!(writing, repairing);
    written.unwrap();
    assert_eq!(server.consensus.failed(), None);
    server.stop().await;
}
