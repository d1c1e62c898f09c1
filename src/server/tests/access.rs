//! Access control.

mod admission;
mod at_rest;
mod catalog;
mod nodes;
mod provider;
mod sign_in;
mod status;

use super::*;
use tumen_model::acl::access::{Secret, TaskCaller};
use tumen_model::acl::*;
use tumen_model::job::connect::MeshService;
use tumen_model::testing::uuid;
use tumen_model::variable::Items;
use tumen_model::{Access, Capability, Purpose};

impl Cluster {
    pub(super) async fn secure() -> Self {
        Self::secure_with(AclConfig::default()).await
    }

    async fn secure_with(config: AclConfig) -> Self {
        let cluster = Self::boot_with(AclConfig {
            enabled: true,
            ..config
        })
        .await;
        cluster.raise_level().await;
        cluster
    }

    pub(super) async fn call_as(&self, caller: &Caller, op: Op) -> Result<CallResponse, ApiError> {
        let call = Call {
            request: RequestId(self.server.ctx.env.entropy.uuid()),
            timeout: WAIT,
            op,
            caller: caller.clone(),
        };
        self.server.call(call).await
    }

    pub(super) async fn acl(&self, caller: &Caller, op: AclWrite) -> Result<AclObjects, ApiError> {
        match self.call_as(caller, Op::ChangeAcl(Box::new(op))).await? {
            CallResponse::Acl { objects, .. } => Ok(*objects),
            other => panic!("{other:?}"),
        }
    }

    pub(super) async fn read_as(&self, caller: &Caller, read: Read) -> Result<Body, ApiError> {
        let query = Query {
            caller: caller.clone(),
            ..Query::now(read)
        };
        self.server.read(query).await.map(|response| response.body)
    }

    /// Creates the first token.
    pub(super) async fn bootstrap(&self) -> Caller {
        let nobody = Caller::Anonymous;
        caller(self.acl(&nobody, AclWrite::Bootstrap(None)).await.unwrap())
    }

    /// Creates a token with one policy that has these rules.
    async fn token(&self, admin: &Caller, name: &str, rules: &str, ttl: Duration) -> Caller {
        let policy = policy(name, rules);
        self.acl(admin, AclWrite::PutPolicy(policy)).await.unwrap();
        let request = TokenRequest {
            kind: "client".to_string(),
            policies: vec![name.to_string()],
            ttl,
            ..TokenRequest::default()
        };
        caller(self.acl(admin, AclWrite::PutToken(request)).await.unwrap())
    }
}

pub(super) fn policy(name: &str, rules: &str) -> AclPolicy {
    AclPolicy {
        name: name.to_string(),
        rules: rules.to_string(),
        ..AclPolicy::default()
    }
}

/// Who has a token.
fn caller(token: AclObjects) -> Caller {
    match token {
        AclObjects::Token(Some(token)) => Caller::Token(token.secret),
        other => panic!("{other:?}"),
    }
}

const READER: &str = "namespace \"default\" { policy = \"read\" }\nnode { policy = \"read\" }";

#[tokio::test(start_paused = true)]
async fn without_access_control_there_are_no_tokens() {
    let cluster = Cluster::boot().await;
    let disabled = ApiError::BadRequest("ACL support disabled".to_string());
    let created = cluster
        .acl(&Caller::Anonymous, AclWrite::Bootstrap(None))
        .await;
    assert_eq!(created, Err(disabled.clone()));
    let read = cluster
        .read_as(&Caller::Anonymous, Read::Acl(AclRead::OwnToken))
        .await;
    assert_eq!(read, Err(disabled));
    cluster
        .read_as(&Caller::Unknown, Read::Snapshot)
        .await
        .unwrap();
    cluster.stop().await;
}

/// Threat: token-outlives-limit
#[tokio::test(start_paused = true)]
async fn the_lifetime_of_a_token_cannot_be_changed() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let put = async |request| cluster.acl(&admin, AclWrite::PutToken(request)).await;
    let hour = Duration::from_secs(3600);
    for ttl in [Duration::ZERO, hour] {
        let request = TokenRequest {
            kind: "management".to_string(),
            ttl,
            ..TokenRequest::default()
        };
        let Ok(AclObjects::Token(Some(token))) = put(request.clone()).await else {
            panic!("no token");
        };
        let update = |ttl, expires| TokenRequest {
            accessor: Some(token.accessor),
            ttl,
            expires,
            ..request.clone()
        };
        put(update(ttl, token.expires)).await.unwrap();
        put(update(Duration::ZERO, Timestamp::UNSET)).await.unwrap();
        let later = token.create_time.plus(hour * 2);
        for changed in [
            update(hour * 2, Timestamp::UNSET),
            update(Duration::ZERO, later),
        ] {
            let error = put(changed).await.unwrap_err().to_string();
            assert!(error.contains("cannot update expiration"), "{error}");
        }
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_first_token_is_created_once_or_after_a_reset() {
    let path = std::path::PathBuf::from("/server/reset");
    let cluster = Cluster::secure_with(AclConfig {
        reset_file: Some(path.clone()),
        ..AclConfig::default()
    })
    .await;
    let nobody = Caller::Anonymous;
    let secret = Secret(uuid(77));
    let first = cluster
        .acl(&nobody, AclWrite::Bootstrap(Some(secret)))
        .await;
    assert_eq!(caller(first.unwrap()), Caller::Token(secret));
    let again = cluster.acl(&nobody, AclWrite::Bootstrap(None)).await;
    let Err(ApiError::BadRequest(text)) = again else {
        panic!("{again:?}");
    };
    let index = text.strip_prefix("ACL bootstrap already done (reset index: ");
    let index = index.unwrap().trim_end_matches(')').to_string();

    let disk = &cluster.server.ctx.env.disk;
    disk.create_dir_all(path.parent().unwrap()).await.unwrap();
    let written =
        tumen_env::files::disk::replace(&**disk, &path, format!("{index}\n").into()).await;
    written.unwrap();
    let second = cluster
        .acl(&nobody, AclWrite::Bootstrap(None))
        .await
        .unwrap();
    assert_ne!(caller(second), Caller::Token(secret));
    let third = cluster.acl(&nobody, AclWrite::Bootstrap(None)).await;
    assert!(matches!(third, Err(ApiError::BadRequest(_))), "{third:?}");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_token_permits_what_its_policies_permit() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let register = || Op::RegisterJob(Box::new(registration(&job("web", 1))));
    cluster.call_as(&admin, register()).await.unwrap();
    let reader = cluster
        .token(&admin, "reader", READER, Duration::ZERO)
        .await;
    let web = Read::Job(JobKey::new("default", "web"));
    assert!(cluster.read_as(&reader, web.clone()).await.is_ok());
    for denied in [
        cluster.call_as(&reader, register()).await.map(drop),
        cluster.call_as(&reader, Op::SystemGc).await.map(drop),
        cluster.read_as(&reader, Read::Snapshot).await.map(drop),
        cluster
            .read_as(&reader, Read::Job(JobKey::new("other", "web")))
            .await
            .map(drop),
        cluster
            .read_as(&Caller::Anonymous, web.clone())
            .await
            .map(drop),
        cluster
            .read_as(&Caller::Unknown, Read::Pools)
            .await
            .map(drop),
        cluster
            .read_as(&Caller::Token(Secret(uuid(5))), Read::Pools)
            .await
            .map(drop),
    ] {
        assert_eq!(denied, Err(ApiError::Denied));
    }

    // The policy `anonymous` is for everybody without a token.
    let anonymous = AclWrite::PutPolicy(policy("anonymous", READER));
    cluster.acl(&admin, anonymous).await.unwrap();
    assert!(
        cluster
            .read_as(&Caller::Anonymous, web.clone())
            .await
            .is_ok()
    );
    let delete = AclWrite::DeletePolicy("reader".to_string());
    cluster.acl(&admin, delete).await.unwrap();
    assert_eq!(cluster.read_as(&reader, web).await, Err(ApiError::Denied));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn lists_contain_only_what_a_token_may_see() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let register = Op::RegisterJob(Box::new(registration(&job("web", 1))));
    cluster.call_as(&admin, register).await.unwrap();
    let other = "namespace \"other\" { policy = \"write\" }";
    let other = cluster.token(&admin, "other", other, Duration::ZERO).await;
    for (caller, seen) in [(&admin, 1), (&other, 0), (&Caller::Anonymous, 0)] {
        let all = Read::Jobs { namespace: None };
        let Body::Jobs(jobs) = cluster.read_as(caller, all).await.unwrap() else {
            panic!("no jobs");
        };
        assert_eq!(jobs.len(), seen);
        let all = Read::Evals { namespace: None };
        let Body::Evals(evals) = cluster.read_as(caller, all).await.unwrap() else {
            panic!("no evaluations");
        };
        assert_eq!(evals.len(), seen);
        let Body::Pools(pools) = cluster.read_as(caller, Read::Pools).await.unwrap() else {
            panic!("no pools");
        };
        assert_eq!(pools.is_empty(), seen == 0);
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn tokens_expire_and_are_deleted_later() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let hour = Duration::from_secs(3600);
    let reader = cluster.token(&admin, "reader", READER, hour).await;
    assert!(cluster.read_as(&reader, Read::Nodes).await.is_ok());
    let clock = cluster.server.ctx.env.clock.clone();
    clock.sleep(hour).await;
    assert_eq!(
        cluster.read_as(&reader, Read::Nodes).await,
        Err(ApiError::Denied)
    );
    let tokens = |view: &Snapshot| view.acl().tokens().count();
    assert_eq!(tokens(&cluster.server.ctx.snapshot()), 2);
    clock.sleep(hour + Duration::from_secs(600)).await;
    cluster
        .until("the token is deleted", |view| {
            (tokens(view) == 1).then_some(())
        })
        .await;
    for ttl in [Duration::from_secs(1), 25 * hour] {
        let request = TokenRequest {
            kind: "management".to_string(),
            ttl,
            ..TokenRequest::default()
        };
        let error = cluster
            .acl(&admin, AclWrite::PutToken(request))
            .await
            .unwrap_err();
        assert!(
            error.to_string().contains("expiration time cannot be"),
            "{error}"
        );
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_blocking_read_ends_with_its_token() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let reader = cluster
        .token(&admin, "reader", READER, Duration::ZERO)
        .await;
    let query = Query {
        min_index: 1_000,
        wait: Duration::from_secs(60),
        caller: reader.clone(),
        ..Query::now(Read::Nodes)
    };
    let revoke = async {
        let AclObjects::Token(Some(token)) = own_token(&cluster, &reader).await else {
            panic!("no token");
        };
        let delete = AclWrite::DeleteToken(token.accessor);
        cluster.acl(&admin, delete).await.unwrap();
    };
    let (read, ()) = tokio::join!(cluster.server.read(query), revoke);
    assert_eq!(read, Err(ApiError::Denied));
    cluster.stop().await;
}

async fn own_token(cluster: &Cluster, caller: &Caller) -> AclObjects {
    let read = Read::Acl(AclRead::OwnToken);
    match cluster.read_as(caller, read).await.unwrap() {
        Body::Acl(objects) => *objects,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_one_time_token_is_exchanged_once() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let created = cluster
        .acl(&admin, AclWrite::CreateOneTimeToken)
        .await
        .unwrap();
    let AclObjects::OneTimeToken(one_time) = created else {
        panic!("{created:?}");
    };
    let exchange = || AclWrite::ExchangeOneTimeToken(one_time.secret);
    let nobody = Caller::Anonymous;
    assert_eq!(
        caller(cluster.acl(&nobody, exchange()).await.unwrap()),
        admin
    );
    assert_eq!(
        cluster.acl(&nobody, exchange()).await,
        Err(ApiError::Denied)
    );
    let created = cluster.acl(&nobody, AclWrite::CreateOneTimeToken).await;
    assert_eq!(created, Err(ApiError::Denied));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn roles_give_tokens_their_policies() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let put = AclWrite::PutPolicy(policy("reader", READER));
    cluster.acl(&admin, put).await.unwrap();
    let role = |name: &str, policy: &str| {
        AclWrite::PutRole(AclRole {
            name: name.to_string(),
            policies: vec![policy.to_string()],
            ..AclRole::default()
        })
    };
    cluster.acl(&admin, role("ops", "reader")).await.unwrap();
    for (write, error) in [
        (role("ops", "reader"), "role with name ops already exists"),
        (role("z", "nope"), "cannot find policy nope"),
    ] {
        let refused = cluster.acl(&admin, write).await;
        assert_eq!(refused, Err(ApiError::BadRequest(error.to_string())));
    }
    let request = TokenRequest {
        kind: "client".to_string(),
        roles: vec![RoleLink {
            id: uuid::Uuid::nil(),
            name: "ops".to_string(),
        }],
        ..TokenRequest::default()
    };
    let token = cluster
        .acl(&admin, AclWrite::PutToken(request))
        .await
        .unwrap();
    let token = caller(token);
    assert!(cluster.read_as(&token, Read::Nodes).await.is_ok());
    let Body::Acl(seen) = cluster
        .read_as(&token, Read::Acl(AclRead::Policies))
        .await
        .unwrap()
    else {
        panic!("no policies");
    };
    assert!(
        matches!(&*seen, AclObjects::Policies(seen) if seen.len() == 1),
        "{seen:?}"
    );
    let all = cluster.read_as(&token, Read::Acl(AclRead::Tokens)).await;
    assert_eq!(all, Err(ApiError::Denied));
    cluster.stop().await;
}

/// The work of clients needs no token, but the secret of their node.
#[tokio::test(start_paused = true)]
async fn a_client_works_for_its_own_node() {
    let mut cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    cluster.client(1).await;
    let register = Op::RegisterJob(Box::new(registration(&job("web", 1))));
    cluster.call_as(&admin, register).await.unwrap();
    let alloc = cluster
        .until("the allocation runs", |view| {
            let running = |a: &&Arc<Allocation>| a.client_status == AllocClientStatus::Running;
            view.allocs().find(running).cloned()
        })
        .await;
    let credentials = |secret| NodeCredentials {
        node: node(1).id,
        secret,
    };
    let client = Caller::Node(credentials(node(1).secret));
    let stranger = Caller::Node(credentials(uuid(99)));
    let own = || Read::NodeAllocs(node(1).id);
    assert!(cluster.read_as(&client, own()).await.is_ok());
    assert_eq!(
        cluster.read_as(&stranger, own()).await,
        Err(ApiError::Denied)
    );
    let others = Read::NodeAllocs(NodeId(uuid(2)));
    assert_eq!(
        cluster.read_as(&client, others).await,
        Err(ApiError::Denied)
    );
    assert_eq!(
        cluster.call_as(&client, Op::SystemGc).await,
        Err(ApiError::Denied)
    );

    // A task reads its own variables.
    let put = |path: &str| {
        Op::WriteVariable(Box::new(WriteVariable {
            namespace: "default".into(),
            path: path.to_string(),
            cas: None,
            change: VariableWrite::Put {
                items: Items([("a".to_string(), "b".to_string())].into()),
                lock: None,
            },
        }))
    };
    cluster
        .call_as(&admin, put("nomad/jobs/web"))
        .await
        .unwrap();
    cluster.call_as(&admin, put("app")).await.unwrap();
    let variable = |path: &str| Read::Variable {
        namespace: "default".into(),
        path: path.to_string(),
    };
    let task = |alloc, secret| {
        Caller::Task(Box::new(TaskCaller {
            node: credentials(secret),
            alloc,
            task: "web".to_string(),
        }))
    };
    let own_task = task(alloc.id, node(1).secret);
    let read = cluster.read_as(&own_task, variable("nomad/jobs/web")).await;
    assert!(matches!(read, Ok(Body::Variable(Some(_)))), "{read:?}");
    for (caller, path) in [
        (&own_task, "app"),
        (&client, "nomad/jobs/web"),
        (&task(alloc.id, uuid(99)), "nomad/jobs/web"),
        (
            &task(tumen_model::AllocId(uuid(98)), node(1).secret),
            "nomad/jobs/web",
        ),
    ] {
        let read = cluster.read_as(caller, variable(path)).await;
        assert_eq!(read, Err(ApiError::Denied), "{caller:?} {path}");
    }
    cluster.stop().await;
}

/// Who may read an object does not have the right to everything that can be done with it.
#[tokio::test(start_paused = true)]
async fn a_purpose_needs_its_own_right() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let reader = cluster
        .token(&admin, "reader", READER, Duration::ZERO)
        .await;
    let read = async |purpose| {
        let query = Query {
            caller: reader.clone(),
            purpose,
            ..Query::now(Read::Node(node(1).id))
        };
        cluster.server.read(query).await.map(drop)
    };
    assert_eq!(read(None).await, Ok(()));
    for purpose in [
        Purpose::ChangeNode,
        Purpose::UseIn("default".into(), Capability::AllocExec),
        Purpose::UseIn("other".into(), Capability::ReadJob),
    ] {
        assert_eq!(read(Some(purpose)).await, Err(ApiError::Denied));
    }
    let logs = Access::Namespace("default".into(), Capability::ReadLogs);
    let authorized = cluster.read_as(&reader, Read::Authorize(logs)).await;
    assert_eq!(authorized, Err(ApiError::Denied));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn intentions_of_all_policies_say_who_may_connect() {
    let cluster = Cluster::secure().await;
    let admin = cluster.bootstrap().await;
    let sources = async |name: &str| {
        let service = MeshService {
            namespace: "default".to_string(),
            name: name.to_string(),
        };
        match cluster.read_as(&admin, Read::Sources(service)).await {
            Ok(Body::Sources(found)) => found,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(sources("db").await, None);
    for (name, rules) in [
        (
            "one",
            "namespace \"default\" {\n intentions \"db\" { sources = [\"api\"] }\n}",
        ),
        (
            "two",
            "namespace \"*\" {\n intentions \"d*\" { sources = [\"ops/*\"] }\n}",
        ),
        (
            "other",
            "namespace \"shop\" {\n intentions \"db\" { sources = [\"web\"] }\n}",
        ),
    ] {
        let put = AclWrite::PutPolicy(policy(name, rules));
        cluster.acl(&admin, put).await.unwrap();
    }
    let both = ["api".to_string(), "ops/*".to_string()];
    assert_eq!(sources("db").await, Some(both.to_vec()));
    assert_eq!(sources("web").await, None);
    let broken = policy(
        "broken",
        "namespace \"default\" {\n intentions \"db\" {}\n}",
    );
    let refused = cluster.acl(&admin, AclWrite::PutPolicy(broken)).await;
    let text = refused.unwrap_err().to_string();
    assert!(text.contains("\"db\" needs a list of sources"), "{text}");
    cluster.stop().await;
}
