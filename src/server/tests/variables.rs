//! Variables: encrypted in the state, watched one by one.

use super::*;
use tumen_model::cluster::root_key::RootKeyState;
use tumen_model::variable::Items;
use tumen_model::{Level, Variable};

fn items(pairs: &[(&str, &str)]) -> Items {
    let owned = |(key, value): &(&str, &str)| (key.to_string(), value.to_string());
    Items(pairs.iter().map(owned).collect())
}

fn put(path: &str, cas: Option<Index>, content: &[(&str, &str)]) -> Op {
    change(
        path,
        cas,
        VariableWrite::Put {
            items: items(content),
            lock: None,
        },
    )
}

fn change(path: &str, cas: Option<Index>, change: VariableWrite) -> Op {
    Op::WriteVariable(Box::new(WriteVariable {
        namespace: "default".into(),
        path: path.to_string(),
        cas,
        change,
    }))
}

fn variable(path: &str) -> Read {
    Read::Variable {
        namespace: "default".into(),
        path: path.to_string(),
    }
}

fn below(prefix: &str) -> Read {
    Read::Variables {
        namespace: Some("default".into()),
        prefix: prefix.to_string(),
    }
}

impl Cluster {
    /// A cluster that supports variables.
    async fn with_variables() -> Self {
        let cluster = Self::boot().await;
        cluster.raise_level().await;
        cluster
    }

    pub(super) async fn raise_level(&self) {
        self.raise_level_to(Level::NEWEST).await;
    }

    pub(super) async fn raise_level_to(&self, level: Level) {
        let raise = Command {
            level,
            ..Command::new(Timestamp(1), Change::RaiseLevel(uuid::Uuid::from_u128(1)))
        };
        self.raft.propose(raise).await.unwrap();
    }

    async fn write(&self, op: Op) -> Arc<Variable> {
        match self.op(op).await.unwrap() {
            CallResponse::Variable { variable, .. } => variable,
            other => panic!("{other:?}"),
        }
    }

    async fn conflict(&self, op: Op) -> (Index, Arc<Variable>) {
        match self.op(op).await.unwrap() {
            CallResponse::VariableConflict { index, variable } => (index, variable),
            other => panic!("{other:?}"),
        }
    }

    async fn get(&self, path: &str) -> Option<Arc<Variable>> {
        match self.read(variable(path)).await.body {
            Body::Variable(found) => found,
            other => panic!("{other:?}"),
        }
    }

    async fn paths(&self, read: Read) -> Vec<String> {
        match self.read(read).await.body {
            Body::Variables(found) => found.into_iter().map(|v| v.path).collect(),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_variable_is_written_read_and_deleted() {
    let cluster = Cluster::with_variables().await;
    assert_eq!(cluster.get("app/db").await, None);
    let first = cluster
        .write(put("app/db", Some(0), &[("user", "a")]))
        .await;
    assert_eq!(first.meta.create_index, first.meta.modify_index);
    assert_eq!(cluster.get("app/db").await.as_ref(), Some(&first));

    let (index, found) = cluster
        .conflict(put("app/db", Some(0), &[("user", "b")]))
        .await;
    assert_eq!((index, &found), (first.meta.modify_index, &first));
    let second = cluster
        .write(put("app/db", Some(index), &[("user", "b")]))
        .await;
    assert_eq!(second.meta.create_index, first.meta.create_index);
    assert!(second.meta.modify_index > index && second.items["user"] == "b");

    let deleted = cluster
        .op(change("app/db", None, VariableWrite::Delete))
        .await;
    assert!(
        matches!(deleted, Ok(CallResponse::Done { .. })),
        "{deleted:?}"
    );
    assert_eq!(cluster.get("app/db").await, None);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn secrets_are_not_in_the_state_in_plain() {
    let cluster = Cluster::with_variables().await;
    cluster
        .write(put("app/db", None, &[("password", "s3cret-w0rd")]))
        .await;
    let dump = cluster.server.ctx.snapshot().dump();
    let contains = |text: &[u8]| dump.windows(text.len()).any(|part| part == text);
    assert!(contains(b"app/db") && !contains(b"s3cret-w0rd"));
    let key = cluster.server.ctx.snapshot().active_root_key().unwrap();
    let secret = cluster
        .server
        .ctx
        .secrets
        .keystore
        .get(key.id)
        .await
        .unwrap();
    assert!(!contains(&secret.secret));

    cluster.server.ctx.secrets.keystore.remove(key.id).await;
    let missing = cluster.server.read(Query::now(variable("app/db"))).await;
    let error = missing.unwrap_err().to_string();
    assert!(
        error.contains(&format!("no server that responds has root key {}", key.id)),
        "{error}"
    );
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn blocking_reads_wake_only_for_their_own_variables() {
    let cluster = Cluster::with_variables().await;
    cluster.write(put("app/db", None, &[("a", "1")])).await;
    cluster.write(put("web/db", None, &[("a", "1")])).await;
    assert_eq!(cluster.paths(below("app")).await, ["app/db"]);
    assert_eq!(cluster.paths(below("")).await, ["app/db", "web/db"]);
    let wait = async |read: Read| {
        let now = cluster.read(read.clone()).await.index;
        let query = Query {
            min_index: now,
            wait: WAIT,
            ..Query::now(read)
        };
        cluster.server.read(query).await.unwrap().index > now
    };
    let later = async |path: &str| {
        cluster.server.ctx.env.clock.sleep(WAIT / 2).await;
        cluster.write(put(path, None, &[("a", "2")])).await;
    };
    let (one, all, other, none, ()) = tokio::join!(
        wait(variable("app/db")),
        wait(below("app/")),
        wait(below("web/")),
        wait(variable("app/dbx")),
        later("app/db"),
    );
    assert_eq!((one, all, other, none), (true, true, false, false));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn invalid_variables_are_refused() {
    let cluster = Cluster::with_variables().await;
    let large = "x".repeat(64 << 10);
    for (op, expected) in [
        (put("a b", None, &[("a", "1")]), "invalid path \"a b\""),
        (put("a", None, &[]), "empty variables are invalid"),
        (
            put("a", None, &[("a", &large)]),
            "variables are limited to 64KiB in total size",
        ),
    ] {
        let error = cluster.op(op).await.unwrap_err();
        assert_eq!(error, ApiError::BadRequest(expected.to_string()));
    }
    cluster.stop().await;
}

fn lock(path: &str, id: Option<uuid::Uuid>) -> Op {
    change(
        path,
        None,
        VariableWrite::Lock {
            id,
            ttl: Duration::from_secs(15),
            delay: Duration::from_secs(20),
            items: None,
        },
    )
}

#[tokio::test(start_paused = true)]
async fn a_lock_keeps_others_from_writing_until_it_expires() {
    let cluster = Cluster::with_variables().await;
    cluster.write(put("app/l", None, &[("a", "1")])).await;
    let held = cluster.write(lock("app/l", None)).await;
    let id = held.meta.lock.unwrap().id;
    for write in [
        put("app/l", None, &[("a", "2")]),
        change("app/l", None, VariableWrite::Delete),
        lock("app/l", None),
    ] {
        let (_, found) = cluster.conflict(write).await;
        assert_eq!(found.meta.lock, None, "the lock's id is a secret");
    }
    let by_holder = VariableWrite::Put {
        items: items(&[("a", "3")]),
        lock: Some(id),
    };
    cluster.write(change("app/l", None, by_holder)).await;

    let sleep = async |s| {
        cluster
            .server
            .ctx
            .env
            .clock
            .sleep(Duration::from_secs(s))
            .await
    };
    sleep(10).await;
    cluster
        .write(change("app/l", None, VariableWrite::RenewLock(id)))
        .await;
    sleep(10).await;
    cluster.conflict(lock("app/l", None)).await;
    let unlocked = |view: &Snapshot| {
        let stored = view.variable(&"default".into(), "app/l")?;
        stored.meta.lock.is_none().then_some(())
    };
    cluster.until("expired", unlocked).await;
    cluster.conflict(lock("app/l", None)).await;
    sleep(21).await;
    let again = cluster
        .write(lock("app/l", None))
        .await
        .meta
        .lock
        .unwrap()
        .id;
    let release = || change("app/l", None, VariableWrite::ReleaseLock(again));
    cluster.write(release()).await;
    cluster.conflict(release()).await;
    assert_eq!(cluster.get("app/l").await.unwrap().items["a"], "3");
    cluster.write(lock("app/l", None)).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_full_rotation_encrypts_everything_again() {
    let cluster = Cluster::with_variables().await;
    for n in 0..5 {
        let large = "x".repeat(60 << 10);
        cluster
            .write(put(&format!("v/{n}"), None, &[("a", &large)]))
            .await;
    }
    let before = cluster.get("v/1").await.unwrap();
    let old = cluster.server.ctx.snapshot().active_root_key().unwrap().id;
    let refused = async |id, force| {
        let remove = Op::RemoveRootKey(RemoveRootKey { id, force });
        cluster.op(remove).await.unwrap_err().to_string()
    };
    assert!(refused(old, true).await.contains("active root key"));
    let rotate = |full| {
        Op::RotateRootKey(RotateRootKey {
            full,
            publish_time: Timestamp::UNSET,
        })
    };
    cluster.op(rotate(false)).await.unwrap();
    assert!(
        refused(old, false)
            .await
            .starts_with("5 variables are encrypted")
    );
    cluster.retried(rotate(true)).await;
    let keys = cluster.server.ctx.snapshot().root_keys().count();
    assert_eq!(keys, 3, "a retried request creates one key");
    let done = |view: &Snapshot| {
        let active = view.active_root_key()?.id;
        let all = view.variables().all(|v| v.items.key == active);
        let mut keys = view.root_keys();
        (all && keys.all(|key| key.state != RootKeyState::Rekeying)).then_some(())
    };
    cluster.until("encrypted again", done).await;
    assert_eq!(
        cluster.get("v/1").await.unwrap(),
        before,
        "readers see no change"
    );
    let remove = Op::RemoveRootKey(RemoveRootKey {
        id: old,
        force: false,
    });
    cluster.op(remove).await.unwrap();
    let gone = async || cluster.server.ctx.secrets.keystore.get(old).await.is_none();
    while !gone().await {
        cluster
            .server
            .ctx
            .env
            .clock
            .sleep(Duration::from_millis(10))
            .await;
    }
    cluster.stop().await;
}
