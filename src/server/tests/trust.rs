//! What the agents of a secure cluster trust.

use super::snapshots::{restore, save};
use super::*;
use tumen_model::cluster::member_name::REMOVED;
use tumen_model::cluster::trust::{AUTHORITIES, GOSSIP_KEYS, Trust};
use tumen_model::variable::Items;

fn change(path: &str, change: VariableWrite, cas: Option<Index>) -> Op {
    Op::WriteVariable(Box::new(WriteVariable {
        namespace: "default".into(),
        path: path.to_string(),
        cas,
        change,
    }))
}

fn put(path: &str, cas: Option<Index>) -> Op {
    let items = Items([("key".to_string(), "secret".to_string())].into());
    change(path, VariableWrite::Put { items, lock: None }, cas)
}

impl Cluster {
    async fn trust(&self) -> Trust {
        match self.read(Read::Trust).await.body {
            Body::Trust(trust) => trust,
            other => panic!("{other:?}"),
        }
    }

    async fn put_as_agent(&self, path: &str) {
        self.call_as(&Caller::Agent, put(path, None)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn only_servers_read_the_keys_of_the_cluster() {
    let cluster = Cluster::boot().await;
    cluster.raise_level().await;
    let path = format!("{AUTHORITIES}1");
    cluster.put_as_agent(&path).await;
    let read = Read::Variable {
        namespace: "default".into(),
        path: path.clone(),
    };
    // Although access is not controlled here.
    let nobody = Caller::Anonymous;
    let refused = cluster.read_as(&nobody, read.clone()).await;
    assert_eq!(refused, Err(ApiError::Denied));
    // The response to a write that expects another index contains the items.
    for op in [
        put(&path, Some(1)),
        change(&path, VariableWrite::Delete, Some(1)),
    ] {
        let refused = cluster.call_as(&nobody, op).await;
        assert_eq!(refused.unwrap_err(), ApiError::Denied);
    }
    let found = cluster.read_as(&Caller::Agent, read).await.unwrap();
    assert!(matches!(found, Body::Variable(Some(_))));
    let delete = change(&path, VariableWrite::Delete, None);
    cluster.call_as(&nobody, delete).await.unwrap();
    assert_eq!(cluster.trust().await, Trust::default());
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_snapshot_does_not_change_what_is_trusted() {
    let cluster = Cluster::boot().await;
    cluster.raise_level().await;
    cluster.put_as_agent(&format!("{AUTHORITIES}old")).await;
    cluster.put_as_agent(&format!("{GOSSIP_KEYS}first")).await;
    let saved = save(&cluster).await;

    cluster.put_as_agent(&format!("{REMOVED}0a1b-2")).await;
    cluster.put_as_agent(&format!("{AUTHORITIES}new")).await;
    cluster.put_as_agent(&format!("{GOSSIP_KEYS}second")).await;
    let trust = cluster.trust().await;
    assert_eq!(trust.authorities, ["new", "old"]);
    assert_eq!(trust.gossip_keys, ["first", "second"]);
    assert_eq!(trust.removed, ["0a1b-2"]);
    // The first key is not in use any more.
    cluster.put_as_agent(&format!("{GOSSIP_KEYS}first")).await;
    let trust = cluster.trust().await;
    assert_eq!(trust.gossip_keys, ["second", "first"]);

    restore(&cluster, &saved.state).await.unwrap();
    assert_eq!(cluster.trust().await, trust);
    cluster.stop().await;
}
