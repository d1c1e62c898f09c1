//! Clusters with TLS: certificates are renewed, and agents without a valid one are refused.

use super::*;
use tumen_model::ConfigValue;
use tumen_sim::machine::text;
use tumen_sim::secure::{Security, secure_all};

/// A seed whose cluster is secure, with certificates that are valid for a minute or two.
fn secure_seed() -> u64 {
    let short = |security| matches!(security, Security::Secure { ttl } if ttl < 120);
    (0..).find(|seed| short(Security::of(*seed))).unwrap()
}

async fn is_absent(cluster: &Cluster, name: &str) {
    let ready = |view: &Snapshot| {
        let nodes = view.nodes();
        let mut ready = nodes.iter().filter(|n| n.status == NodeStatus::Ready);
        ready.any(|n| n.name == name).then_some(())
    };
    let while_it_tries = Duration::from_secs(10);
    let seen = cluster.wait_until_within(while_it_tries, ready).await;
    assert_eq!(seen, None, "{name} is accepted");
}

#[test]
fn certificates_are_renewed_while_the_cluster_works() {
    sim(secure_seed(), (3, 2), async |cluster: &mut Cluster| {
        let web = service("web", 3, json!({}));
        cluster.register(&web).await.unwrap();
        cluster.wait_until_running("web", 3).await;
        let expiries = |cluster: &Cluster| {
            let all = cluster.machines().map(|m| m.certificate_expiry().unwrap());
            all.collect::<Vec<_>>()
        };
        for _ in 0..2 {
            let before = expiries(cluster);
            cluster.env.clock.sleep(Duration::from_secs(100)).await;
            let after = expiries(cluster);
            assert!(before.iter().zip(&after).all(|(old, new)| old < new));
            // New connections need the new certificates.
            fault::inject(cluster, &Fault::Transfer { to: None }).await;
            cluster.kill("c1").await;
            cluster.start("c1").await;
        }
        let after = cluster.wait_until_running("web", 3).await;
        assert!(after.iter().all(|a| cluster.starts(a.id) == 1));
    });
}

/// Its certificate has expired meanwhile.
#[test]
fn a_client_that_was_off_for_too_long_needs_a_new_token() {
    sim(secure_seed(), (1, 2), async |cluster: &mut Cluster| {
        cluster.kill("c1").await;
        cluster.env.clock.sleep(Duration::from_secs(150)).await;
        assert!(cluster.machine("c1").is_refused());
        cluster.machine_mut("c1").set("join_token", None);
        cluster.machine_mut("c1").start().await;
        is_absent(cluster, "c1").await;
        cluster.kill("c1").await;
        cluster.start("c1").await;
        cluster.wait_until_ready().await;
    });
}

/// Only a valid token brings it back. Its tasks were replaced.
#[test]
fn a_removed_client_needs_a_new_token() {
    sim(secure_seed(), (3, 2), async |cluster: &mut Cluster| {
        let web = service("web", 2, json!({}));
        cluster.register(&web).await.unwrap();
        cluster.wait_until_running("web", 2).await;
        let remove = Fault::RemoveClient {
            client: "c1".to_owned(),
        };
        fault::inject(cluster, &remove).await;
        cluster.wait_until_moved_from("c1", "web", 2).await;

        let revoked = cluster.join_token(false, 1).await.unwrap();
        let id = revoked.parse::<tumen_model::JoinToken>().unwrap().id();
        let path = format!("/v1/operator/join-token/{id}");
        let gone = cluster
            .call(Method::DELETE, &path, serde_json::Value::Null)
            .await;
        gone.unwrap();
        let machine = cluster.machine_mut("c1");
        machine.set("join_token", Some(text(&revoked)));
        machine.start().await;
        is_absent(cluster, "c1").await;

        cluster.kill("c1").await;
        cluster.start("c1").await;
        cluster.wait_until_ready().await;
        cluster.wait_until_settled().await;
    });
}

/// Until then it is on the list of removed agents. It does not know the new gossip key.
#[test]
fn a_removed_agent_is_forgotten_when_its_certificate_has_expired() {
    sim(secure_seed(), (1, 2), async |cluster: &mut Cluster| {
        let removed = async |cluster: &Cluster| {
            let list = ask(
                cluster,
                Method::GET,
                "/v1/vars?prefix=nomad/removed-agents/",
            )
            .await;
            list.unwrap().as_array().unwrap().len()
        };
        let [_, old_key] = new_secrets(cluster, 3, &[]).await;
        let client = "c1".to_owned();
        fault::inject(cluster, &Fault::RemoveClient { client }).await;
        assert_eq!(removed(cluster).await, 1);
        new_secrets(cluster, 2, &[old_key]).await;
        let mut seconds = 0;
        while removed(cluster).await > 0 {
            seconds += 1;
            assert!(seconds < 300, "it is not forgotten");
            cluster.env.clock.sleep(Duration::from_secs(1)).await;
        }
        let nodes = ask(cluster, Method::GET, "/v1/nodes").await.unwrap();
        assert_eq!(nodes.as_array().unwrap().len(), 1);
    });
}

/// One agent after the other gets a certificate, and in the end all need one. No task is affected.
#[test]
fn an_open_cluster_becomes_a_secure_one() {
    let becomes_secure = |seed: &u64| Security::of(*seed) == Security::BecomesSecure;
    let seed = (0..).find(becomes_secure).unwrap();
    sim(seed, (3, 2), async |cluster: &mut Cluster| {
        let web = service("web", 2, json!({}));
        cluster.register(&web).await.unwrap();
        let before = cluster.wait_until_running("web", 2).await;
        for machine in ["s2", "c1", "s3"] {
            let machine = machine.to_owned();
            fault::inject(cluster, &Fault::Secure { machine }).await;
            cluster.wait_until_ready().await;
        }
        secure_all(cluster).await;
        cluster.wait_until_ready().await;
        let after = cluster.wait_until_running("web", 2).await;
        assert!(before.iter().zip(&after).all(|(old, new)| old.id == new.id));
        assert!(after.iter().all(|a| cluster.starts(a.id) == 1));

        // Without its certificate, an agent is refused.
        cluster.power_cut("c1").await;
        node_is(cluster, "c1", NodeStatus::Down).await;
        let data = tumen_env::files::alloc_fs::RootedPath::new("/data/tls", "").unwrap();
        let machine = cluster.machine_mut("c1");
        machine.env.files.remove_all(&data).await.unwrap();
        for key in ["secure", "join_token"] {
            machine.set(key, None::<ConfigValue>);
        }
        machine.start().await;
        is_absent(cluster, "c1").await;
        let machine = cluster.machine_mut("c1");
        machine.set("secure", Some(text("true")));
        cluster.kill("c1").await;
        cluster.start("c1").await;
        cluster.wait_until_ready().await;
    });
}

/// A seed whose cluster is secure, with certificates that are not renewed during a run.
fn long_lived_seed() -> u64 {
    let long = |security| matches!(security, Security::Secure { ttl } if ttl >= 120);
    (0..).find(|seed| long(Security::of(*seed))).unwrap()
}

/// Sends a request to `s1`, which no scenario removes. `None`: it failed.
async fn ask(cluster: &Cluster, method: Method, path: &str) -> Option<serde_json::Value> {
    let request = (method, path, serde_json::Value::Null);
    let (agent, limit) = (cluster.machine("s1").http(), Duration::from_secs(10));
    let response = send_request(&cluster.env, agent, request, limit).await;
    let response = response.ok().filter(|response| response.status == 200);
    response.map(|response| response.body)
}

/// The only authority and the only gossip key, if exactly so many agents gossip and all have the key.
async fn secrets(cluster: &Cluster, agents: u64) -> Option<[String; 2]> {
    let authorities = ask(cluster, Method::GET, "/v1/operator/tls/authorities").await?;
    let [authority] = authorities.as_array()?.as_slice() else {
        return None;
    };
    let keyring = ask(cluster, Method::GET, "/v1/agent/keyring/list").await?;
    let keys = keyring["Keys"].as_object()?;
    let (key, count) = keys.iter().next().filter(|_| keys.len() == 1)?;
    let complete = *count == agents && keyring["NumNodes"] == agents;
    complete.then(|| [authority["ID"].to_string(), key.clone()])
}

/// Waits until all of so many agents have [`secrets`] that differ from the `old` ones.
async fn new_secrets(cluster: &Cluster, agents: u64, old: &[String]) -> [String; 2] {
    for _ in 0..90 {
        cluster.env.clock.sleep(Duration::from_secs(1)).await;
        let found = secrets(cluster, agents).await;
        if let Some(new) = found.filter(|new| new.iter().all(|secret| !old.contains(secret))) {
            return new;
        }
    }
    panic!("{agents} agents do not agree on new secrets");
}

/// The removed server keeps running. Clients that waited there for changes or for a certificate would get
/// the new gossip key too late.
#[test]
fn clients_leave_a_removed_server() {
    let run = sim(long_lived_seed(), (3, 6), async |cluster: &mut Cluster| {
        let old = new_secrets(cluster, 9, &[]).await;
        let removed = ask(cluster, Method::PUT, "/v1/operator/server/s3/remove").await;
        removed.unwrap();
        new_secrets(cluster, 8, &old).await;
        cluster.kill("s3").await;
    });
    // Only the removed server loses sight of others.
    for name in ["s1", "s2", "c1", "c2", "c3", "c4", "c5", "c6"] {
        let failure = format!("member failed name={name} ");
        let reports = run.events.iter().filter(|line| line.contains(&failure));
        assert!(reports.count() <= 1, "{name} seemed to have failed");
    }
}

/// Only the removed server still understands its gossip, and at first it reaches no other one.
#[test]
fn a_client_that_was_off_while_a_server_was_removed_finds_the_others() {
    sim(long_lived_seed(), (3, 1), async |cluster: &mut Cluster| {
        let old = new_secrets(cluster, 4, &[]).await;
        cluster.machine_mut("c1").stop().await;
        let removed = ask(cluster, Method::PUT, "/v1/operator/server/s3/remove").await;
        removed.unwrap();
        cluster.env.clock.sleep(Duration::from_secs(60)).await;
        cluster.cut("c1", "s1");
        cluster.cut("c1", "s2");
        cluster.start("c1").await;
        cluster.env.clock.sleep(Duration::from_secs(20)).await;
        cluster.heal();
        new_secrets(cluster, 3, &old).await;
        node_is(cluster, "c1", NodeStatus::Ready).await;
        cluster.kill("s3").await;
    });
}

/// The leader's certificate is of an authority that it can learn of only from the leader.
#[test]
fn a_server_that_was_off_while_the_secrets_were_replaced_catches_up() {
    sim(long_lived_seed(), (3, 1), async |cluster: &mut Cluster| {
        let old = new_secrets(cluster, 4, &[]).await;
        cluster.kill("s3").await;
        for path in ["/v1/operator/tls/rotate", "/v1/agent/keyring/rotate"] {
            let ordered = cluster.call(Method::PUT, path, serde_json::Value::Null);
            ordered.await.unwrap();
        }
        cluster.env.clock.sleep(Duration::from_secs(30)).await;
        cluster.start("s3").await;
        new_secrets(cluster, 4, &old).await;
        cluster.wait_until_ready().await;
    });
}
