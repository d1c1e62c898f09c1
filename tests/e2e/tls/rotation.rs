//! Replaces the secrets of a secure cluster while it runs.

use serde_json::Value;

use super::secure::token;
use crate::harness::{Agent, Role, User, eventually};

/// A secure cluster of servers and a client, which joined with tokens.
fn cluster(servers: usize, settings: &str) -> (Vec<Agent>, User) {
    let mut first = Agent::new(Role::Server);
    first.start(&format!("secure = true\n{settings}"));
    let user = User::plain(&first);
    eventually("variables can be written", || {
        let list = ["operator", "join-token", "list"];
        user.run(&list).status.success().then_some(())
    });
    let mut all = vec![first];
    for _ in 1..servers {
        let mut server = Agent::new(Role::Unset);
        server.start(&format!(
            "join_token = \"{}\"",
            token(&user, &["-role=server"])
        ));
        all.push(server);
        let count = all.len();
        eventually("the server is a voter", || {
            let raft = user.try_api("/v1/operator/raft/configuration")?;
            let voters = raft["Servers"].as_array()?.iter();
            (voters.filter(|server| server["Voter"] == true).count() == count).then_some(())
        });
    }
    let mut client = Agent::new(Role::Unset);
    client.start(&format!("join_token = \"{}\"", token(&user, &[])));
    eventually("the node is ready", || user.has_ready_node());
    client.role = Role::Client(vec![all[0].serf]);
    all.push(client);
    (all, user)
}

fn authorities(user: &User) -> Option<Vec<Value>> {
    user.try_api("/v1/operator/tls/authorities")?
        .as_array()
        .cloned()
}

/// The only gossip key that all members have.
fn gossip_key(user: &User) -> Option<String> {
    let found = user.try_api("/v1/agent/keyring/list")?;
    let keys = found["Keys"].as_object()?;
    let complete = keys.values().all(|count| *count == found["NumNodes"]);
    let key = keys.keys().next().filter(|_| keys.len() == 1 && complete);
    key.cloned()
}

#[test]
fn authority_and_gossip_key_are_replaced_without_a_gap() {
    let (mut all, user) = cluster(2, "");
    let file = all[1].path("data/tls/ca.pem");
    let before = std::fs::read(&file).unwrap();
    let key = gossip_key(&user).unwrap();
    // With a copy of the old CA, users verify the new certificates until it is removed.
    let copy = all[0].path("copy.pem");
    std::fs::copy(&file, &copy).unwrap();
    let https = format!("https://{}", all[0].http);
    let https = User::plain(&all[0])
        .and("NOMAD_ADDR", &https)
        .and("NOMAD_CACERT", &copy);
    https.ok(&["server", "members"]);

    let client = all.len() - 1;
    all[client].kill();
    user.ok(&["operator", "tls", "rotate", "-detach"]);
    user.ok(&["operator", "gossip", "keyring", "rotate"]);
    eventually("the servers have new certificates", || {
        let found = authorities(&user)?;
        let is_new = found.len() == 2 && found[0]["Agents"].as_array()?.len() == 2;
        is_new.then_some(())
    });
    https.ok(&["server", "members"]);
    eventually("the servers have a new gossip key", || {
        gossip_key(&user).filter(|new| *new != key)
    });
    // The old CA is trusted until the client is back, which also gets the new key.
    assert_eq!(authorities(&user).unwrap().len(), 2);
    all[client].start("secure = true");
    eventually("the node is ready", || user.has_ready_node());
    eventually("nobody needs the old CA", || {
        (authorities(&user)?.len() == 1).then_some(())
    });
    eventually("the client has the new gossip key", || {
        let members = user.try_api("/v1/agent/keyring/list")?;
        (members["NumNodes"] == 3 && gossip_key(&user)? != key).then_some(())
    });
    eventually("the old CA is forgotten", || {
        let now = std::fs::read(&file).ok()?;
        let old = String::from_utf8(before.clone()).unwrap();
        (!String::from_utf8(now).ok()?.contains(old.trim())).then_some(())
    });
    // What used the old CA survives restarts.
    for index in [0, client] {
        all[index].start("secure = true");
    }
    eventually("the node is ready", || user.has_ready_node());
    let reason = "was removed from the cluster";
    assert!(all.iter().all(|agent| !agent.log().contains(reason)));
}

#[test]
fn a_removed_server_knows_no_secret_any_more() {
    let (all, user) = cluster(3, "");
    let gone = &all[2];
    let name = gone.name.clone();
    let key = gossip_key(&user).unwrap();
    let root_key = || {
        user.try_api("/v1/operator/keyring/keys")
            .unwrap()
            .to_string()
    };
    let (old_ca, old_root) = (authorities(&user).unwrap()[0]["ID"].clone(), root_key());
    let own = all[0].name.clone();
    let refused = user.refused(&["server", "remove", "-yes", &own]);
    assert!(
        refused.contains("send the request to another server"),
        "{refused}"
    );

    let said = user.ok(&["server", "remove", "-yes", &name]);
    assert!(said.contains("certificates of a new authority"), "{said}");
    let now = authorities(&user).unwrap();
    assert!(now.len() == 1 && now[0]["ID"] != old_ca, "{now:?}");
    eventually("it is refused", || {
        let reason = "the agent was removed from the cluster";
        gone.log().contains(reason).then_some(())
    });
    eventually("the gossip key is another one", || {
        gossip_key(&user).filter(|new| *new != key)
    });
    assert_ne!(root_key(), old_root);
    let servers = user.try_api("/v1/operator/raft/configuration").unwrap();
    assert_eq!(servers["Servers"].as_array().unwrap().len(), 2, "{servers}");
    let known = std::fs::read_to_string(gone.path("data/tls/authority.pem")).unwrap();
    let current = std::fs::read_to_string(all[0].path("data/tls/authority.pem")).unwrap();
    assert!(!known.contains(current.split("PRIVATE KEY").nth(1).unwrap()));
}
