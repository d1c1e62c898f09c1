//! Three servers replicate, transfer leadership, catch up, and lose nothing in crashes.

use sha2::{Digest, Sha256};

use super::*;
use crate::{
    messages::{PeerRequest, PeerResponse},
    network::RequestError,
    types::{LogId, SnapshotMeta, StoredMembership},
};
use tumen_state::State;

#[tokio::test(start_paused = true)]
async fn three_servers_replicate_and_followers_name_the_leader() {
    let cluster = Cluster::new(5).await;
    let leader = cluster.leader().await;
    for n in 0..20 {
        cluster
            .server(leader)
            .consensus
            .propose(command(n))
            .await
            .unwrap();
    }
    let state = cluster.converge().await;
    assert!((0..20).all(|n| has(&state, n)));
    let ids: BTreeSet<_> = cluster
        .running()
        .map(|(_, s)| s.consensus.cluster_id())
        .collect();
    assert_eq!(ids.len(), 1, "the others adopt the cluster's id");
    let follower = (leader + 1) % 3;
    let contact = |n: usize| cluster.server(n).consensus.last_contact();
    assert_eq!(contact(leader), Duration::ZERO);
    assert!(contact(follower) < SECOND, "{:?}", contact(follower));
    let error = cluster
        .server(follower)
        .consensus
        .propose(command(99))
        .await
        .unwrap_err();
    let ProposeError::NotLeader { hint: Some(hint) } = error else {
        panic!("{error}")
    };
    assert_eq!(hint.id, cluster.server(leader).consensus.id());
    assert_eq!(hint.rpc, cluster.machines[leader].address.to_string());
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn leadership_is_transferred_without_an_election_timeout() {
    let cluster = Cluster::new(6).await;
    let old = cluster.leader().await;
    let before = cluster.machines[0].env.clock.now();
    cluster
        .server(old)
        .consensus
        .transfer_leadership(None)
        .await
        .unwrap();
    let new = cluster.leader().await;
    assert_ne!(old, new);
    assert!(cluster.machines[0].env.clock.now() - before < Duration::from_millis(200));
    cluster
        .server(new)
        .consensus
        .propose(command(1))
        .await
        .unwrap();
    assert!(has(&cluster.converge().await, 1));
    let error = cluster
        .server(old)
        .consensus
        .transfer_leadership(None)
        .await
        .unwrap_err();
    assert_eq!(error, TransferError::NotLeader);
    cluster.stop().await;
}

/// A disconnected leader stops confirming reads, and the others elect a new one.
#[tokio::test(start_paused = true)]
async fn a_disconnected_leader_confirms_no_reads() {
    let cluster = Cluster::new(7).await;
    let old = cluster.leader().await;
    for n in (0..3).filter(|n| *n != old) {
        cluster
            .world
            .network()
            .cut(&cluster.machines[old].name, &cluster.machines[n].name);
    }
    let read = cluster.server(old).consensus.read_barrier();
    if let Ok(Ok(index)) = tokio::time::timeout(10 * SECOND, read).await {
        panic!("a disconnected leader confirmed index {index}");
    }
    let new = async {
        loop {
            for n in (0..3).filter(|n| *n != old) {
                if cluster.server(n).consensus.read_barrier().await.is_ok() {
                    return n;
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let new = tokio::time::timeout(10 * SECOND, new)
        .await
        .expect("a new leader");
    cluster
        .server(new)
        .consensus
        .propose(command(5))
        .await
        .unwrap();
    cluster.world.network().heal_all();
    assert!(has(&cluster.converge().await, 5));
    cluster.stop().await;
}

/// Found by the simulator with seed 688: the others went silent right after they had voted for the
/// leader, which then marked every node down that could not reach it.
#[tokio::test(start_paused = true)]
async fn a_leader_that_was_never_confirmed_reports_no_contact() {
    let cluster = Cluster::new(14).await;
    let old = cluster.leader().await;
    let new = (old + 1) % 3;
    let network = cluster.world.network();
    network.slow(Duration::from_millis(50), Duration::ZERO);
    let [old, chosen] = [old, new].map(|n| &cluster.server(n).consensus);
    let mut leadership = chosen.leadership();
    let silence = async {
        drop(leadership.wait_for(|l| l.is_leader).await.unwrap());
        for n in (0..3).filter(|n| *n != new) {
            let [a, b] = [new, n].map(|n| &cluster.machines[n].name);
            network.cut(a, b);
        }
    };
    let (_, ()) = tokio::join!(old.transfer_leadership(Some(chosen.id())), silence);
    tokio::time::sleep(10 * SECOND).await;
    assert!(chosen.leadership().borrow().is_leader);
    let reported = chosen.last_contact();
    assert!(reported >= 10 * SECOND, "{reported:?}");
    cluster.stop().await;
}

/// A disconnected server, leader or not, reports how old its state may be; so does one that has
/// just started and has not heard from a leader.
#[tokio::test(start_paused = true)]
async fn a_disconnected_server_reports_its_last_contact() {
    let mut cluster = Cluster::new(11).await;
    let leader = cluster.leader().await;
    let contact = |cluster: &Cluster, n: usize| cluster.server(n).consensus.last_contact();
    assert_eq!(contact(&cluster, leader), Duration::ZERO);
    for n in (0..3).filter(|n| *n != leader) {
        assert!(contact(&cluster, n) < SECOND);
        let [a, b] = [leader, n].map(|n| &cluster.machines[n].name);
        cluster.world.network().cut(a, b);
    }
    let cut = cluster.machines[0].env.clock.now();
    tokio::time::sleep(10 * SECOND).await;
    let silence = cluster.machines[0].env.clock.now() - cut;
    let reported = contact(&cluster, leader);
    assert!(reported + SECOND >= silence, "{reported:?} of {silence:?}");
    cluster.world.network().heal_all();
    cluster.leader().await;

    let last = (leader + 1) % 3;
    cluster.crash(last, false).await;
    for n in (0..3).filter(|n| *n != last) {
        cluster.crash(n, false).await;
    }
    tokio::time::sleep(10 * SECOND).await;
    cluster.restart(last).await;
    assert!(contact(&cluster, last) > 10 * SECOND);
    cluster.stop().await;
}

/// A server that missed more than the log keeps receives a snapshot.
#[tokio::test(start_paused = true)]
async fn a_server_far_behind_gets_a_snapshot() {
    let mut cluster = Cluster::new(8).await;
    let leader = cluster.leader().await;
    let behind = (leader + 1) % 3;
    cluster.crash(behind, true).await;
    let mut commands = 0..;
    for _ in 0..30 {
        let batch = commands.by_ref().take(1000).map(command).collect();
        let results = cluster.server(leader).consensus.propose_many(batch).await;
        assert!(results.iter().all(Result::is_ok));
    }
    cluster.server(leader).consensus.take_snapshot().await;
    let purged = async {
        let log = &cluster.server(leader).consensus.inner.log;
        while log.bounds().0.is_none_or(|id| id.index < 15_000) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let purged = tokio::time::timeout(30 * SECOND, purged).await;
    purged.expect("the log is purged behind the snapshot");
    cluster.restart(behind).await;
    let state = cluster.converge().await;
    assert!((0..30_000).step_by(997).all(|n| has(&state, n)));
    let status = cluster.server(behind).consensus.status();
    assert!(status.last_snapshot_index > 25_000, "{status:?}");
    cluster.stop().await;
}

/// During an upgrade, the leader may send a snapshot that an older server cannot read.
#[tokio::test(start_paused = true)]
async fn a_snapshot_of_a_newer_version_is_refused_without_harm() {
    let cluster = Cluster::new(12).await;
    let leader = cluster.leader().await;
    let older = (leader + 1) % 3;
    let sender = &cluster.server(leader).consensus.inner;
    let vote = sender.raft.metrics().borrow_watched().vote;
    let at = LogId {
        leader_id: vote.leader_id,
        index: 9999,
    };
    let meta = SnapshotMeta {
        last_log_id: Some(at),
        last_membership: StoredMembership::default(),
    };
    let mut state = State::new().dump();
    state[4..6].fill(0xff); // its version
    let file = snapshot::encode(&meta, &state).unwrap();
    let digest: [u8; 32] = Sha256::digest(&file).into();

    let id = cluster.server(older).consensus.id();
    let client = sender.network.client(id, &cluster.machines[older].peer());
    let chunk = || PeerRequest::SnapshotChunk {
        digest,
        offset: 0,
        total: file.len() as u64,
        bytes: file.clone(),
    };
    let install = PeerRequest::InstallSnapshot {
        vote: vote.into(),
        digest,
    };
    let sent = client.send(ConnKind::Snapshot, chunk(), SECOND).await;
    assert!(matches!(sent, Ok(PeerResponse::ChunkReceived(_))));
    let refused = client.send(ConnKind::Snapshot, install, SECOND).await;
    let refused = refused.err().unwrap().to_string();
    assert!(refused.contains("newer version (65535)"), "{refused}");
    let again = client.send(ConnKind::Snapshot, chunk(), SECOND).await;
    assert!(matches!(again, Err(RequestError::Refused { .. })));
    cluster.converge().await;
    cluster.stop().await;
}

/// Servers crash and restart at random while one client writes: every acknowledged write is there
/// afterwards.
///
/// This finds a leader that resumes its term after a restart (`enable_leader_restore`): entries
/// that it had sent before they were synced, and lost, are then written anew under the same log
/// ids, and the servers differ.
#[tokio::test(start_paused = true)]
async fn three_servers_lose_nothing_acknowledged() {
    for seed in 0..seeds(12) {
        let mut cluster = Cluster::new(100 + seed).await;
        for machine in &cluster.machines {
            machine.disk.set_sync_delay(Duration::from_millis(3));
        }
        let mut acknowledged = Vec::new();
        let mut next = 0;
        for round in 0..6 {
            let leader = cluster.leader().await;
            let until = Duration::from_millis(50 + (seed * 37 + round * 91) % 300);
            let server = cluster.server(leader).consensus.clone();
            let work = async {
                loop {
                    next += 1;
                    if server.propose(command(next)).await.is_ok() {
                        acknowledged.push(next);
                    }
                }
            };
            drop(tokio::time::timeout(until, work).await);
            let victim = if round % 2 == 0 {
                leader
            } else {
                (leader + 1) % 3
            };
            cluster.crash(victim, true).await;
            if round % 3 == 1 {
                cluster.leader().await;
            }
            cluster.restart(victim).await;
        }
        let state = cluster.converge().await;
        for n in &acknowledged {
            assert!(has(&state, *n), "seed {seed}: write {n} is lost");
        }
        assert!(
            acknowledged.len() > 30,
            "seed {seed}: {} writes",
            acknowledged.len()
        );
        cluster.stop().await;
    }
}

/// A server with a wiped disk is a new server: requests for the old one are refused.
#[tokio::test(start_paused = true)]
async fn a_wiped_server_is_a_new_one() {
    let mut cluster = Cluster::new(9).await;
    let leader = cluster.leader().await;
    let wiped = (leader + 1) % 3;
    let old_id = cluster.server(wiped).consensus.id();
    cluster.crash(wiped, true).await;
    for path in cluster.machines[wiped].disk.files().into_keys() {
        cluster.machines[wiped].disk.put(&path, None);
    }
    cluster.restart(wiped).await;
    let server = cluster.server(wiped);
    assert_ne!(server.consensus.id(), old_id);
    for n in 0..5 {
        cluster
            .server(leader)
            .consensus
            .propose(command(n))
            .await
            .unwrap();
    }
    tokio::time::sleep(5 * SECOND).await;
    assert!(
        server.consensus.cluster_id().is_nil(),
        "it accepted requests for the old server"
    );
    assert_eq!(server.consensus.status().last_log_index, 0);
    cluster.stop().await;
}

/// openraft's leader would repeat its append requests to that server without a pause.
#[tokio::test(start_paused = true)]
async fn a_server_with_an_older_copy_of_its_directory_does_not_keep_the_leader_busy() {
    let mut cluster = Cluster::new(15).await;
    let leader = cluster.leader().await;
    let victim = (leader + 1) % 3;
    cluster.converge().await;
    cluster.crash(victim, false).await;
    let disk = cluster.machines[victim].disk.clone();
    let old = disk.files();
    cluster.restart(victim).await;
    for n in 0..20 {
        let leader = &cluster.server(leader).consensus;
        leader.propose(command(n)).await.unwrap();
    }
    cluster.converge().await;

    cluster.crash(victim, false).await;
    for path in disk.files().keys() {
        disk.put(path, None);
    }
    for (path, content) in old {
        disk.put(&path, Some(content));
    }
    cluster.restart(victim).await;
    let calls = || {
        let snapshot = cluster.machines[leader].env.metrics.snapshot();
        let calls = snapshot
            .samples
            .iter()
            .filter(|s| s.key.name == "tumen.rpc.call");
        calls.map(|s| s.total.count).sum::<u64>()
    };
    let before = calls();
    tokio::time::sleep(10 * SECOND).await;
    let (sent, other) = (calls() - before, (leader + 2) % 3);
    assert!(sent < 1_000, "{sent} requests in 10 s");
    assert!(
        cluster
            .server(leader)
            .consensus
            .leadership()
            .borrow()
            .is_leader
    );
    let leader = &cluster.server(leader).consensus;
    let written = leader.propose(command(99)).await.unwrap();
    assert!(
        cluster
            .server(other)
            .consensus
            .wait_applied(written.index)
            .await
    );
    cluster.stop().await;
}
