//! Whether ACLs are enabled, after a restore and on a server that catches up.

use super::*;

/// Threat: restore-disables-acls
#[tokio::test(start_paused = true)]
async fn no_snapshot_disables_acls() {
    let cluster = Cluster::boot().await;
    cluster.raise_level().await;
    let open = cluster.raft.store().snapshot().dump();
    let nobody = Caller::Anonymous;
    cluster
        .acl(&nobody, AclWrite::SetEnabled(true))
        .await
        .unwrap();
    let digest = ring::digest::digest(&ring::digest::SHA256, &open);
    let digest = digest.as_ref().try_into().unwrap();
    let chunk = SnapshotChunk {
        digest,
        offset: 0,
        bytes: open.into(),
    };
    for op in [Op::SnapshotChunk(chunk), Op::Restore(digest)] {
        cluster.call_as(&Caller::Agent, op).await.unwrap();
    }
    let read = cluster.read_as(&nobody, Read::Nodes).await;
    assert_eq!(read, Err(ApiError::Denied));
    cluster.stop().await;
}

/// Threat: agent-without-acls
#[tokio::test(start_paused = true)]
async fn a_server_that_catches_up_leaves_requests_to_the_leader() {
    let raft = Arc::new(SingleNodeLog::leading());
    raft.lead(false);
    let env = Env::sim(7);
    let keystore = Keystore::open(&env, Path::new("/keystore")).await.unwrap();
    let acl = AclConfig {
        starts_closed: true,
        ..AclConfig::default()
    };
    let server = Server::new(
        env,
        raft,
        None,
        None,
        keystore,
        acl,
        IdentityConfig::default(),
    );
    let read = server
        .read(Query::stale(Read::Authorize(Access::ChangeAgent)))
        .await;
    assert_eq!(read, Err(ApiError::NotLeader { hint: None }));
}
