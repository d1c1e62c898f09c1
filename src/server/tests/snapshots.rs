//! Saving a snapshot of the state and restoring it while the cluster runs.

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::*;
use tumen_env::files::archive::Archive;

pub(super) async fn save(cluster: &Cluster) -> Archive {
    match cluster.read(Read::Snapshot).await.body {
        Body::Snapshot(file) => Archive::unpack(&file).unwrap(),
        other => panic!("{other:?}"),
    }
}

pub(super) async fn restore(cluster: &Cluster, state: &[u8]) -> Result<CallResponse, ApiError> {
    let digest: [u8; 32] = Sha256::digest(state).into();
    for (n, piece) in state.chunks(1_000).enumerate() {
        let piece = Op::SnapshotChunk(SnapshotChunk {
            digest,
            offset: n as u64 * 1_000,
            bytes: Bytes::copy_from_slice(piece),
        });
        cluster.op(piece).await?;
    }
    cluster.op(Op::Restore(digest)).await
}

/// A purged job runs again, on a client that stayed connected.
#[tokio::test(start_paused = true)]
async fn jobs_of_a_restored_snapshot_run_again() {
    let mut cluster = Cluster::boot().await;
    cluster.client(1).await;
    cluster.register(&job("web", 2)).await.unwrap();
    cluster.running(2).await;
    cluster.deployment(DeploymentStatus::Successful).await;
    let saved = save(&cluster).await;
    assert_eq!(saved.meta.size, saved.state.len() as u64);
    assert!(saved.meta.index > 0 && saved.meta.version == 1);

    let purge = Op::DeregisterJob {
        op: DeregisterJob {
            key: key(),
            purge: true,
            no_shutdown_delay: false,
        },
        eval_priority: 0,
    };
    cluster.op(purge).await.unwrap();
    let ended = |view: &Snapshot| view.allocs().all(|a| a.is_client_terminal()).then_some(());
    cluster.until("all has ended", ended).await;
    cluster.register(&job("late", 1)).await.unwrap();

    let CallResponse::Done { index } = restore(&cluster, &saved.state).await.unwrap() else {
        panic!("no index");
    };
    cluster.running(2).await;
    let view = cluster.server.ctx.snapshot();
    assert!(view.job(&JobKey::new("default", "late")).is_none());
    assert!(view.job(&key()).unwrap().modify_index >= index);

    let foreign = restore(&cluster, b"another program's state").await;
    let error = foreign.unwrap_err();
    assert!(matches!(error, ApiError::BadRequest(_)), "{error}");
    cluster.stop().await;
}
