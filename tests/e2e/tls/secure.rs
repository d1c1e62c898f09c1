//! A cluster that makes its own certificates, and that agents join with a token.

use crate::harness::{Agent, Role, User, eventually};
use crate::mocks::relay;

/// Certificates are renewed after 20 s.
const FIRST: &str = "secure = true\ncertificate_ttl = \"30s\"";

pub fn token(user: &User, flags: &[&str]) -> String {
    let create = [&["operator", "join-token", "create"], flags].concat();
    user.ok(&create).trim().to_owned()
}

#[test]
fn agents_join_a_secure_cluster_with_tokens_alone() {
    let mut first = Agent::new(Role::Server);
    first.start(FIRST);
    let user = User::plain(&first);
    eventually("there is a leader", || user.try_api("/v1/status/leader"));
    eventually("variables can be written", || {
        let list = ["operator", "join-token", "list"];
        user.run(&list).status.success().then_some(())
    });

    let for_client = token(&user, &[]);
    let mut client = Agent::new(Role::Unset);
    client.start(&format!("join_token = \"{for_client}\""));
    eventually("the node is ready", || user.has_ready_node());
    let for_server = token(&user, &["-role=server"]);
    let mut second = Agent::new(Role::Unset);
    second.start(&format!("join_token = \"{for_server}\""));
    eventually("there are two servers", || {
        let servers = user.try_api("/v1/operator/raft/configuration")?;
        (servers["Servers"].as_array()?.len() == 2).then_some(())
    });

    // A token is used up, revoked, or for another role.
    let check = |token: &str, more: &str, reason: &str| {
        let mut stranger = Agent::new(Role::Unset);
        stranger.start(&format!("join_token = \"{token}\"\n{more}"));
        let refused = || stranger.log().contains(reason).then_some(());
        eventually(reason, refused);
    };
    check(&for_client, "", "was used or was revoked");
    let unused = token(&user, &["-uses=3"]);
    check(
        &unused,
        "server {\n enabled = true\n}",
        "the join token is for clients",
    );
    let listed = user.ok(&["operator", "join-token", "list"]);
    let id = listed.lines().nth(1).unwrap().split(' ').next().unwrap();
    user.ok(&["operator", "join-token", "revoke", id]);
    check(&unused, "", "was used or was revoked");
    check("tumen-join-x", "", "it is not a join token");

    // Agents that are members need no token, and renew their certificates.
    client.role = Role::Client(vec![first.serf]);
    client.start("secure = true");
    for agent in [&first, &client] {
        eventually("the certificate is renewed", || {
            agent
                .log()
                .contains("renewed the agent's certificate")
                .then_some(())
        });
    }
    eventually("the node is ready", || user.has_ready_node());
}

#[test]
fn an_agent_joins_although_the_first_response_is_lost() {
    let mut first = Agent::new(Role::Server);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let to = first.rpc;
    relay::carry(
        listener,
        to,
        first.path("agent.log"),
        "a new agent has joined",
    );
    first.start(&format!(
        "secure = true\nadvertise {{\n rpc = \"{address}\"\n}}"
    ));
    let user = User::plain(&first);
    eventually("variables can be written", || {
        let list = ["operator", "join-token", "list"];
        user.run(&list).status.success().then_some(())
    });
    let mut client = Agent::new(Role::Unset);
    client.start(&format!("join_token = \"{}\"", token(&user, &[])));
    eventually("the node is ready", || user.has_ready_node());
    let joined = first.log().matches("a new agent has joined").count();
    assert_eq!(joined, 2, "no response was lost");
}

#[test]
fn commands_find_the_certificates_of_the_agent_on_their_machine() {
    let mut agent = Agent::new(Role::Server);
    agent.start("secure = true\ntls {\n http = true\n verify_https_client = true\n}");
    let user = User::plain(&agent);
    eventually("there is a leader", || user.try_api("/v1/status/leader"));
    assert!(user.ok(&["server", "members"]).contains("alive"));

    // As for users who may not read the files.
    let ca = agent.path("data/tls/ca.pem");
    std::fs::remove_file(&ca).unwrap();
    let refused = user.refused(&["server", "members"]);
    let path = ca.display().to_string();
    assert!(
        refused.contains(&format!("could not read `{path}`")),
        "{refused}"
    );
    assert!(
        refused.contains(&format!("sudo cat {path} > ca.pem")),
        "{refused}"
    );
}

#[test]
fn removed_agents_are_cut_off() {
    let mut first = Agent::new(Role::Server);
    first.start("secure = true");
    let user = User::plain(&first);
    eventually("there is a leader", || user.try_api("/v1/status/leader"));
    eventually("variables can be written", || {
        let list = ["operator", "join-token", "list"];
        user.run(&list).status.success().then_some(())
    });
    let mut client = Agent::new(Role::Unset);
    let join = |client: &mut Agent| {
        client.start(&format!("join_token = \"{}\"", token(&user, &[])));
        eventually("the node is ready", || user.has_ready_node());
        user.try_api("/v1/nodes").unwrap()[0]["ID"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let id = join(&mut client);
    let refused = |client: &Agent| {
        let reason = "the agent was removed from the cluster";
        eventually(reason, || client.log().contains(reason).then_some(()));
    };

    user.ok(&["node", "remove", "-force", &id]);
    refused(&client);
    assert_eq!(user.try_api("/v1/nodes").unwrap(), serde_json::json!([]));
    // Its certificate is not accepted later either.
    client.role = Role::Client(vec![first.serf]);
    std::fs::remove_file(client.path("agent.log")).unwrap();
    client.start("secure = true");
    refused(&client);
    assert_eq!(user.try_api("/v1/nodes").unwrap(), serde_json::json!([]));

    // With a new token it can join again, until that is revoked with its agents.
    std::fs::remove_dir_all(client.path("data/tls")).unwrap();
    std::fs::remove_file(client.path("agent.log")).unwrap();
    client.role = Role::Unset;
    let id = join(&mut client);
    let node = user.try_api(&format!("/v1/node/{id}")).unwrap();
    let member = node["Attributes"]["unique.tumen.member"].as_str().unwrap();
    let token = member.split('-').next().unwrap();
    let revoke = ["operator", "join-token", "revoke"];
    let unknown = user.refused(&[&revoke[..], &[token]].concat());
    assert!(unknown.contains("join token not found"), "{unknown}");
    user.ok(&[&revoke[..], &["-agents", token]].concat());
    refused(&client);
}

/// Threat: agent-without-acls
#[test]
fn a_secure_cluster_without_acls_says_so_and_one_command_closes_it() {
    let mut first = Agent::new(Role::Server);
    first.start("secure = true");
    let user = User::plain(&first);
    let warning = "this secure cluster asks for no ACL token";
    eventually(warning, || first.log().contains(warning).then_some(()));
    let mut client = Agent::new(Role::Unset);
    client.start(&format!("join_token = \"{}\"", token(&user, &[])));
    eventually("the node is ready", || user.has_ready_node());
    eventually(warning, || client.log().contains(warning).then_some(()));

    let said = user.ok(&["operator", "secure", "-yes"]);
    assert!(said.contains("The cluster is secure"), "{said}");
    let (_, rest) = said.split_once("token of this cluster is").unwrap();
    let secret = rest.split_whitespace().next().unwrap();
    for agent in [&first, &client] {
        let (anybody, list) = (
            User::plain(agent),
            ["operator", "gossip", "keyring", "list"],
        );
        eventually("the keyring needs a token", || {
            let error = String::from_utf8(anybody.run(&list).stderr).unwrap();
            error.contains("Permission denied").then_some(())
        });
        let admin = anybody.and("NOMAD_TOKEN", secret);
        eventually("a token gets it", || {
            admin.run(&list).status.success().then_some(())
        });
    }
}

#[test]
fn a_cluster_that_operator_secure_has_left_open_says_so() {
    let mut agent = Agent::new(Role::Server);
    agent.start("secure = true");
    let warning = "this secure cluster asks for no ACL token";
    let warned = |agent: &Agent, times| {
        let seen = || (agent.log().matches(warning).count() == times).then_some(());
        eventually(warning, seen);
    };
    warned(&agent, 1);
    let said = agent.shell("echo n | tumen operator secure");
    assert!(said.contains("The cluster stays open"), "{said}");
    let error = agent.refused(&["acl", "enable"]);
    assert!(error.contains("may still do everything"), "{error}");
    agent.start("secure = true\nacl {\n enabled = true\n}");
    warned(&agent, 2);
}
