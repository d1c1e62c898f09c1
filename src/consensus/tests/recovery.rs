//! A cluster that has lost its majority for good is recovered from one survivor, and the old
//! servers are excluded.

use std::collections::BTreeMap;

use super::*;

async fn recover_third(cluster: &Cluster) -> RecoveryReport {
    let env = &cluster.machines[2].env;
    let dir = PathBuf::from(DIR);
    recover(env, &dir, BTreeMap::new()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_survivor_continues_alone_and_old_servers_are_excluded() {
    let mut cluster = Cluster::new(40).await;
    let leader = cluster.leader().await;
    for n in 0..20 {
        let write = cluster.server(leader).consensus.propose(command(n));
        write.await.unwrap();
    }
    let state = cluster.converge().await;
    let (env, dir) = (cluster.machines[2].env.clone(), PathBuf::from(DIR));
    let busy = recover(&env, &dir, BTreeMap::new()).await.unwrap_err();
    assert_eq!(
        busy.to_string(),
        "the Raft directory `/raft` is used by another process"
    );
    for n in 0..3 {
        cluster.crash(n, true).await;
    }
    let stranger = BTreeMap::from([(ServerId::from(9), Peer::default())]);
    let wrong = recover(&env, &dir, stranger).await.unwrap_err();
    assert!(matches!(wrong, RecoveryError::NotVoter(_)), "{wrong}");

    let done = recover_third(&cluster).await;
    assert_eq!((done.generation, done.voters.len()), (1, 1));
    assert!(done.index > done.last && done.last >= 20);
    let kept = env.disk.list(&done.backup).await.unwrap();
    assert!(kept.iter().any(|name| name == "identity"), "{kept:?}");
    cluster.restart(2).await;
    let survivor = &cluster.server(2).consensus;
    cluster.server(2).becomes_leader().await;
    let found = survivor.snapshot();
    assert!((0..20).all(|n| has(&found, n)));
    // Every index that a client may have seen in the old cluster is lower than all in the new one.
    let key = tumen_state::Key::Eval(EvalId(testing::uuid(3)));
    assert!(found.index_of(&key) > state.index_of(&key) + 1_000);
    survivor.propose(command(20)).await.unwrap();

    // The two old servers together would be a majority of the old cluster.
    cluster.restart(0).await;
    cluster.restart(1).await;
    let survivor = &cluster.server(2).consensus;
    for n in 0..2 {
        let id = cluster.server(n).consensus.id();
        let peer = cluster.machines[n].peer();
        survivor.add_learner(id, peer).await.unwrap();
    }
    tokio::time::sleep(10 * SECOND).await;
    for n in 0..2 {
        let old = &cluster.server(n).consensus;
        let written = old.propose(command(99));
        let written = tokio::time::timeout(5 * SECOND, written).await;
        assert!(!matches!(written, Ok(Ok(_))), "server {n} still writes");
        assert!(!has(&old.snapshot(), 20), "server {n} follows");
    }
    for n in 0..2 {
        let id = cluster.server(n).consensus.id();
        cluster.server(2).consensus.remove(id).await.unwrap();
        cluster.crash(n, true).await;
    }

    // New servers can join.
    let fourth = Machine::new(&cluster.world, 4);
    let joins = fourth.start(false).await;
    let id = joins.consensus.id();
    let survivor = &cluster.server(2).consensus;
    survivor.add_learner(id, fourth.peer()).await.unwrap();
    survivor.promote(BTreeSet::from([id])).await.unwrap();
    cluster.machines.push(fourth);
    cluster.servers.push(Some(joins));
    assert!(has(&cluster.converge().await, 20));
    cluster.stop().await;
}

/// A survivor whose log was purged behind a snapshot has the complete state, and can be recovered
/// twice.
#[tokio::test(start_paused = true)]
async fn a_recovery_reads_snapshot_and_log() {
    let mut cluster = Cluster::new(41).await;
    let leader = cluster.leader().await;
    for n in 0..40 {
        let write = cluster.server(leader).consensus.propose(command(n));
        write.await.unwrap();
        if n == 25 {
            let third = &cluster.server(2).consensus;
            third.take_snapshot().await;
            let mut progress = third.progress();
            let written = progress.wait_for(|p| p.snapshot > 0);
            written.await.unwrap();
        }
    }
    cluster.converge().await;
    for n in 0..3 {
        cluster.crash(n, false).await;
    }
    let first = recover_third(&cluster).await;
    let second = recover_third(&cluster).await;
    assert_eq!((first.generation, second.generation), (1, 2));
    assert_eq!(second.last, first.index);
    cluster.restart(2).await;
    cluster.server(2).becomes_leader().await;
    let found = cluster.server(2).consensus.snapshot();
    assert!((0..40).all(|n| has(&found, n)));
    cluster.stop().await;
}
