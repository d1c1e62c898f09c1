//! Secure clusters with ACLs: every agent enforces them, and a client gets only what is its own.

use std::path::Path;

use serde_json::Value;

use super::*;
use tumen_env::tls::{self, Authority, Identity, Lifetime, Names, PemFile};
use tumen_model::failpoints::{self, Failpoint};
use tumen_rpc::{ClusterToken, ConnKind, Pool};
use tumen_sim::cluster::{controls_access, starts_old};
use tumen_sim::http::send_request_with;
use tumen_sim::intruder;
use tumen_sim::run::run;
use tumen_sim::secure::Security;

/// A seed of a secure cluster whose certificates outlive the test.
fn seed(with_acls: bool) -> u64 {
    let lasts = |seed| matches!(Security::of(seed), Security::Secure { ttl } if ttl > 120);
    let fits =
        |seed: &u64| lasts(*seed) && !starts_old(*seed) && controls_access(*seed) == with_acls;
    (0..).find(fits).unwrap()
}

/// The status of a request without a token.
async fn anonymous(cluster: &Cluster, agent: &str, method: Method, path: &str) -> u16 {
    let (agent, limit) = (cluster.machine(agent).http(), Duration::from_secs(30));
    let request = (method, path, Value::Null);
    let response = send_request_with("", &cluster.env, agent, request, limit).await;
    response.unwrap().status
}

async fn put_variable(cluster: &Cluster, path: &str, value: &str) {
    let (path, body) = (format!("/v1/var/{path}"), json!({"Items": {"n": value}}));
    cluster.call(Method::PUT, &path, body).await.unwrap();
}

/// Only `s1` has `acl.enabled`.
///
/// Threat: agent-without-acls
#[test]
fn agents_without_the_acl_block_enforce_acls() {
    sim(seed(true), (3, 1), async |cluster: &mut Cluster| {
        put_variable(cluster, "app/db", "1").await;
        let all_refuse = async |cluster: &Cluster, agents: &[&str]| {
            for agent in agents {
                for path in ["/v1/var/app/db?stale", "/v1/agent/keyring/list"] {
                    let status = anonymous(cluster, agent, Method::GET, path).await;
                    assert_eq!(status, 403, "{path} at {agent}");
                }
            }
        };
        all_refuse(cluster, &["s1", "s2", "s3", "c1"]).await;
        cluster.kill("s1").await;
        let limit = Duration::from_secs(60);
        cluster.next_leader("s1", limit).await.unwrap();
        all_refuse(cluster, &["s2", "s3", "c1"]).await;

        // A client remembers it, also without any server.
        cluster.isolate("c1");
        cluster.heal_link("c1", "op");
        cluster.kill("c1").await;
        cluster.start("c1").await;
        let status = anonymous(cluster, "c1", Method::GET, "/v1/agent/self").await;
        assert_ne!(status, 200);
        cluster.heal();
        cluster.start("s1").await;
        cluster.wait_until_ready().await;
        let disabled = cluster
            .call(Method::PUT, "/v1/acl/disable", Value::Null)
            .await;
        let refusal = disabled.err().unwrap();
        assert!(refusal.contains("server s1 has `acl.enabled`"), "{refusal}");
    });
}

#[test]
fn acls_are_enabled_and_disabled_while_templates_follow_their_values() {
    sim(seed(false), (3, 1), async |cluster: &mut Cluster| {
        put_variable(cluster, "nomad/jobs/web", "1").await;
        let web = with_template(service("web", 1, json!({})), "n");
        cluster.register(&web).await.unwrap();
        let alloc = cluster.wait_until_running("web", 1).await[0].id;
        let answer = async |cluster: &Cluster, expected| {
            for agent in ["s1", "s2", "s3", "c1"] {
                let until = cluster.env.clock.now() + Duration::from_secs(5);
                while anonymous(cluster, agent, Method::GET, "/v1/agent/self").await != expected {
                    assert!(cluster.env.clock.now() < until, "{agent}: not {expected}");
                    cluster.env.clock.sleep(Duration::from_millis(50)).await;
                }
            }
        };
        answer(cluster, 200).await;

        let put = async |path, body| cluster.call(Method::PUT, path, body).await.unwrap();
        put("/v1/acl/enable", Value::Null).await;
        let secret = json!({"BootstrapSecret": tumen_sim::tokens::MANAGEMENT});
        put("/v1/acl/bootstrap", secret).await;
        answer(cluster, 403).await;
        put_variable(cluster, "nomad/jobs/web", "2").await;
        let restarted = |_: &Snapshot| (cluster.starts(alloc) == 2).then_some(());
        cluster
            .wait_until("the task has the value", restarted)
            .await;

        let status = anonymous(cluster, "s2", Method::PUT, "/v1/acl/disable").await;
        assert_eq!(status, 403);
        put("/v1/acl/disable", Value::Null).await;
        answer(cluster, 200).await;
    });
}

async fn intrude(cluster: &mut Cluster) -> usize {
    let web = tumen_sim::jobs::on_port(service("web", 2, json!({})), 80);
    cluster.register(&web).await.unwrap();
    cluster.wait_until_running("web", 2).await;
    let registered = |view: &Snapshot| (view.services().count() == 2).then_some(());
    cluster.wait_until("both are registered", registered).await;
    intruder::check(cluster).await
}

/// Threat: other-nodes, other-agents
#[test]
fn root_on_a_client_gets_nothing_of_other_nodes() {
    sim(seed(true), (1, 2), async |cluster: &mut Cluster| {
        // At the servers, at the other client, and for its allocation.
        assert_eq!(intrude(cluster).await, 12 + 12 + 14);
    });
    let unguarded = run(seed(true), (1, 2), async |cluster: &mut Cluster| {
        failpoints::activate(Some(Failpoint::PermitNotNeeded));
        intrude(cluster).await;
    });
    let is_noticed = |failure: &String| failure.starts_with("root got Meta");
    assert!(
        unguarded.failures.iter().any(is_noticed),
        "{:?}",
        unguarded.failures
    );
}

/// Through a client, which needs a permit from the servers for it.
#[test]
fn a_token_reaches_the_files_of_other_clients_as_far_as_it_permits() {
    sim(seed(true), (1, 2), async |cluster: &mut Cluster| {
        let web = service("web", 1, json!({}));
        cluster.register(&web).await.unwrap();
        let alloc = cluster.wait_until_running("web", 1).await.remove(0);
        let other = if alloc.node_name == "c1" { "c2" } else { "c1" };
        let rules = json!({"Name": "files", "Rules": r#"namespace "default" { capabilities = ["read-fs"] }"#});
        let put = async |path, body| cluster.call(Method::PUT, path, body).await.unwrap().body;
        put("/v1/acl/policy/files", rules).await;
        let token = put(
            "/v1/acl/token",
            json!({"Type": "client", "Policies": ["files"]}),
        )
        .await;
        let send = async |method, path: String| {
            let (secret, agent) = (
                token["SecretID"].as_str().unwrap(),
                cluster.machine(other).http(),
            );
            let request = (method, path.as_str(), json!({}));
            let limit = Duration::from_secs(30);
            let response = send_request_with(secret, &cluster.env, agent, request, limit);
            response.await.unwrap().status
        };
        let id = alloc.id;
        assert_eq!(
            send(Method::GET, format!("/v1/client/fs/ls/{id}?path=/")).await,
            200
        );
        assert_eq!(
            send(Method::PUT, format!("/v1/client/allocation/{id}/restart")).await,
            403
        );
    });
}

#[test]
fn an_ephemeral_disk_migrates_with_the_permit_of_its_new_node() {
    sim(seed(true), (1, 2), async |cluster: &mut Cluster| {
        let mut web = service("web", 1, json!({}));
        web["TaskGroups"][0]["EphemeralDisk"] = json!({"Migrate": true, "Sticky": true});
        cluster.register(&web).await.unwrap();
        let first = cluster.wait_until_running("web", 1).await.remove(0);
        let drain = json!({"DrainSpec": {"Deadline": 60_000_000_000_i64}});
        let path = format!("/v1/node/{}/drain", first.node_id);
        cluster.call(Method::PUT, &path, drain).await.unwrap();
        let moved = cluster
            .wait_until_moved_from(&first.node_name, "web", 1)
            .await;
        let events = format!("{:?}", moved[0].task_states);
        assert!(events.contains("Copied "), "{events}");
    });
}

/// Every kind of connection with every kind of certificate, at a server and at a client.
///
/// Threat: wrong-certificate
#[test]
fn a_certificate_opens_only_the_connections_of_its_role() {
    use ConnKind::{Agent, Api, Node, Ping, Raft, Region, Snapshot, Stream, Tunnel};
    const KINDS: [ConnKind; 9] = [
        Ping, Raft, Snapshot, Api, Node, Agent, Stream, Region, Tunnel,
    ];
    const AT_CLIENT: &[ConnKind] = &[Ping, Node, Agent, Stream];

    sim(seed(true), (1, 1), async |cluster: &mut Cluster| {
        let file = Path::new("/data/tls/authority.pem");
        let file = PemFile::read_in(&cluster.machine("s1").env, file).unwrap();
        let own = Authority::of(&file, &file).unwrap();
        let now = jiff::Timestamp::from_nanosecond(cluster.env.clock.wall().into()).unwrap();
        let day = Lifetime::days(now, 1);
        let (foreign, _) = Authority::from_seed(&[7; 32], "another cluster", day).unwrap();
        let with = |authority: &Authority, name: &str| {
            let names = Names {
                common: name.to_owned(),
                dns: vec![name.to_owned(), "x.member.global.nomad".to_owned()],
                ..Names::default()
            };
            let issued = authority.issue(&names, true, day).unwrap();
            let identity: Identity =
                tls::Identity::from_pem(&issued.certificate, &issued.key).unwrap();
            intruder::pool(&cluster.env, &identity, &file)
        };
        let stop = tokio_util::sync::CancellationToken::new();
        let plain = Pool::new(cluster.env.clone(), ClusterToken::default(), stop);
        let of_server = [Ping, Raft, Snapshot, Api, Agent, Stream, Region, Tunnel];
        let of_client = [Ping, Api, Agent, Stream, Region, Tunnel];
        let rows: [(&str, Pool, &[ConnKind], &[ConnKind]); 7] = [
            (
                "server",
                with(&own, "server.global.nomad"),
                &of_server,
                AT_CLIENT,
            ),
            (
                "client",
                with(&own, "client.global.nomad"),
                &of_client,
                AT_CLIENT,
            ),
            ("user", with(&own, "cli.global.nomad"), &[], &[]),
            (
                "server of mars",
                with(&own, "server.mars.nomad"),
                &[Region, Tunnel],
                &[],
            ),
            ("client of mars", with(&own, "client.mars.nomad"), &[], &[]),
            (
                "another CA",
                with(&foreign, "server.global.nomad"),
                &[],
                &[],
            ),
            ("none", plain, &[], &[]),
        ];
        for (certificate, pool, at_server, at_client) in rows {
            for (agent, expected) in [("s1", at_server), ("c1", at_client)] {
                let mut opened = Vec::new();
                for kind in KINDS {
                    let connected = pool.connect(cluster.machine(agent).rpc(), kind).await;
                    opened.extend(connected.is_ok().then_some(kind));
                }
                assert_eq!(opened, expected, "{certificate} at {agent}");
            }
        }
    });
}

/// Threat: removed-agent
#[test]
fn a_removed_agent_stays_refused_by_a_client_that_restarts_without_servers() {
    sim(seed(false), (1, 2), async |cluster: &mut Cluster| {
        let env = cluster.machine("c1").env.clone();
        let read = |path| PemFile::read_in(&env, Path::new(path)).unwrap();
        let (agent, authority) = (read("/data/tls/agent.pem"), read("/data/tls/ca.pem"));
        let pool = intruder::pool(
            &cluster.env,
            &Identity::of(&agent, &agent).unwrap(),
            &authority,
        );
        let other = cluster.machine("c2").rpc();
        assert!(pool.connect(other, ConnKind::Node).await.is_ok());
        let client = "c1".to_owned();
        fault::inject(cluster, &Fault::RemoveClient { client }).await;
        cluster.cut("c2", "s1");
        cluster.kill("c2").await;
        cluster.start("c2").await;
        let refusal = pool.connect(other, ConnKind::Node).await.err().unwrap();
        assert!(refusal.to_string().contains("was removed"), "{refusal}");
        cluster.heal();
    });
}
