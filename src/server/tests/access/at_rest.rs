//! Secrets in the log and in snapshots.

use super::*;
use tumen_model::acl::sign_in::{AuthConfig, AuthMethodRequest, SecretText, SignInWrite};

const CLIENT_SECRET: &str = "marker-of-the-client-secret";

fn contains(bytes: &[u8], wanted: &[u8]) -> bool {
    bytes.windows(wanted.len()).any(|window| window == wanted)
}

impl Cluster {
    async fn put_provider(&self, admin: &Caller) {
        let method = AuthMethodRequest {
            name: "sso".to_string(),
            kind: "OIDC".to_string(),
            locality: "local".to_string(),
            ttl: Duration::from_secs(3600),
            config: Some(AuthConfig {
                discovery_url: "https://id.example".to_string(),
                client_id: "tumen".to_string(),
                client_secret: SecretText(CLIENT_SECRET.to_string()),
                redirects: vec!["https://tumen.example/back".to_string()],
                ..AuthConfig::default()
            }),
            ..AuthMethodRequest::default()
        };
        let op = AclWrite::SignIn(SignInWrite::PutMethod(Box::new(method)));
        self.acl(admin, op).await.unwrap();
    }

    /// The token with this policy, as a manager reads it.
    async fn read_back(&self, admin: &Caller, name: &str) -> AclToken {
        let view = self.raft.store().snapshot();
        let token = view.acl().tokens().find(|token| token.policies == [name]);
        let read = Read::Acl(AclRead::Token(token.unwrap().accessor));
        match self.read_as(admin, read).await.unwrap() {
            Body::Acl(objects) => match *objects {
                AclObjects::Token(Some(token)) => token,
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }

    /// Waits until all secrets are encrypted with the active root key.
    async fn sealed(&self, count: usize) {
        let watcher = self.raft.store().watch([Key::Table(Table::Acl)]);
        let is_done = |view: Snapshot| {
            let active = view.active_root_key().map(|key| key.id);
            let keys = view.acl().sealing_keys();
            keys.filter(|key| Some(*key) == active).count() == count
        };
        let done = async {
            while !is_done(self.raft.store().snapshot()) {
                watcher.changed().await;
            }
        };
        tokio::time::timeout(WAIT, done).await.unwrap();
    }
}

/// Threat: stored-secrets
#[tokio::test(start_paused = true)]
async fn a_snapshot_has_no_secret_that_gives_access() {
    let mut cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let reader = cluster
        .token(&admin, "reader", READER, Duration::ZERO)
        .await;
    let one_time = cluster.acl(&admin, AclWrite::CreateOneTimeToken).await;
    let Ok(AclObjects::OneTimeToken(one_time)) = one_time else {
        panic!("{one_time:?}");
    };
    cluster.put_provider(&admin).await;
    cluster.client(1).await;

    let view = cluster.raft.store().snapshot();
    let dump = view.dump();
    let (Caller::Token(first), Caller::Token(second)) = (&admin, &reader) else {
        panic!("they have no tokens");
    };
    for secret in [first.0, second.0, one_time.secret.0, node(1).secret] {
        assert!(!contains(&dump, secret.as_bytes()), "{secret}");
    }
    assert!(!contains(&dump, CLIENT_SECRET.as_bytes()));

    // What it has instead opens nothing.
    let node = NodeCredentials {
        node: node(1).id,
        secret: Secret(node(1).secret).digest().0,
    };
    assert!(contains(&dump, node.secret.as_bytes()));
    let tokens = view.acl().tokens().map(|token| Caller::Token(token.secret));
    for caller in tokens.chain([Caller::Node(node)]) {
        let read = cluster.read_as(&caller, Read::Node(node.node)).await;
        assert_eq!(read, Err(ApiError::Denied));
    }
    let exchange = AclWrite::ExchangeOneTimeToken(one_time.secret.digest());
    let exchanged = cluster.acl(&Caller::Anonymous, exchange).await;
    assert_eq!(exchanged, Err(ApiError::Denied));
    assert_eq!(cluster.read_back(&admin, "reader").await.secret, *second);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn secrets_are_encrypted_after_an_upgrade_and_again_after_a_rotation() {
    let enabled = AclConfig {
        enabled: true,
        ..AclConfig::default()
    };
    let cluster = Cluster::boot_with(enabled).await;
    cluster.raise_level_to(Level::REGIONS).await;
    let admin = cluster.bootstrap().await;
    let reader = cluster
        .token(&admin, "reader", READER, Duration::ZERO)
        .await;
    cluster.put_provider(&admin).await;
    let before = cluster.read_back(&admin, "reader").await;

    cluster.raise_level().await;
    cluster
        .acl(&admin, AclWrite::SetEnabled(true))
        .await
        .unwrap();
    cluster.sealed(3).await;
    let rotate = Op::RotateRootKey(RotateRootKey {
        full: true,
        publish_time: Timestamp::UNSET,
    });
    cluster.call_as(&admin, rotate).await.unwrap();
    cluster.sealed(3).await;

    assert_eq!(cluster.read_back(&admin, "reader").await, before);
    cluster.read_as(&reader, Read::Nodes).await.unwrap();
    let view = cluster.raft.store().snapshot();
    let mut method = (**view.acl().auth_method("sso").unwrap()).clone();
    let opened = secrets::acl::open_method(&cluster.server.ctx, &mut method);
    opened.await.unwrap();
    assert_eq!(method.config.client_secret.0, CLIENT_SECRET);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn tokens_work_and_can_be_made_without_the_root_keys() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let lost = cluster.raft.store().snapshot().active_root_key().unwrap();
    cluster.server.ctx.secrets.keystore.remove(lost.id).await;
    let reader = cluster
        .token(&admin, "reader", READER, Duration::ZERO)
        .await;
    cluster.read_as(&reader, Read::Nodes).await.unwrap();
    assert!(cluster.read_back(&admin, "reader").await.sealed.is_some());

    // What cannot be encrypted again is not written again and again.
    let rotate = Op::RotateRootKey(RotateRootKey {
        full: true,
        publish_time: Timestamp::UNSET,
    });
    cluster.call_as(&admin, rotate).await.unwrap();
    let index = cluster.raft.store().snapshot().index();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(cluster.raft.store().snapshot().index(), index);
    cluster.read_as(&admin, Read::Nodes).await.unwrap();
    cluster.stop().await;
}
