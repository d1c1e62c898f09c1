//! Turns TLS on in a running cluster, one agent after the other.

use super::certificates::Certificates;
use crate::harness::{Agent, Role, User, eventually};

#[test]
fn tls_between_agents_is_turned_on_without_a_gap() {
    let made = Certificates::new();
    let mut all = Agent::cluster(3);
    for agent in &mut all {
        agent.start("");
    }
    let user = User::plain(&all[0]);
    eventually("the node is ready", || user.has_ready_node());
    let upgrading = "rpc = true\n verify_server_hostname = true\n rpc_upgrade_mode = true";
    for settings in [upgrading, "rpc = true\n verify_server_hostname = true"] {
        for index in 0..all.len() {
            let role = if index < 3 { "server" } else { "client" };
            all[index].start(&made.block(role, settings));
            // Another agent takes writes while this one restarts, and this one is back after it.
            let other = User::plain(&all[(index + 1) % 3]);
            let path = format!("upgrade/{index}");
            let put = ["var", "put", "-force", &path, "a=1"];
            eventually("a write succeeds", || {
                other.run(&put).status.success().then_some(())
            });
            let restarted = User::plain(&all[index]);
            let path = format!("/v1/var/{path}");
            eventually("the agent is back", || restarted.try_api(&path));
        }
    }
    eventually("the node is ready", || user.has_ready_node());

    // From now on, agents without TLS are refused.
    let mut plain = Agent::new(Role::Client(vec![all[0].serf]));
    plain.start("");
    let text = "it does not serve unencrypted requests";
    eventually("the plain agent was refused", || {
        plain.log().contains(text).then_some(())
    });
}

/// The lines for the configuration that `operator secure` prints for an agent.
pub fn lines_for(said: &str, agent: &str) -> String {
    let parts = said.split("Add this to the configuration of ").skip(1);
    let part = parts.filter_map(|part| part.split_once("restart"));
    let mut part = part.filter(|(names, _)| names.contains(agent));
    let (_, part) = part.next().unwrap_or_else(|| panic!("{agent}: {said}"));
    let lines = part.lines().skip(1);
    let lines = lines.take_while(|line| line.is_empty() || line.starts_with(' '));
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
fn an_open_cluster_becomes_a_secure_one_without_a_gap() {
    let mut all = Agent::cluster(3);
    for agent in &mut all {
        agent.start("");
    }
    let anybody = User::plain(&all[0]);
    eventually("the node is ready", || anybody.has_ready_node());
    eventually("variables can be written", || {
        let put = ["var", "put", "-force", "before", "a=1"];
        anybody.run(&put).status.success().then_some(())
    });

    // What is printed is followed for each agent.
    let said = anybody.ok(&["operator", "secure"]);
    let (_, rest) = said
        .split_once("The management token of this cluster is")
        .unwrap();
    let token = rest.split_whitespace().next().unwrap().to_owned();
    let mut first = said.clone();
    let start = (0..3).find(|n| said.contains(&format!("of {},", all[*n].name)));
    let start = start.unwrap_or_else(|| panic!("{said}"));
    let admin = User::plain(&all[start]).and("NOMAD_TOKEN", &token);
    for step in 0..all.len() {
        let index = match step {
            0 => start,
            3 => 3,
            _ => (start + step) % 3,
        };
        let name = all[index].name.clone();
        all[index].start(&lines_for(&first, &name));
        // Users without a token go on working, through this agent and through others.
        for at in [(index + 1) % 3, index] {
            let user = User::plain(&all[at]);
            let put = ["var", "put", "-force", "during", "a=1"];
            eventually("a write succeeds", || {
                user.run(&put).status.success().then_some(())
            });
        }
        if step == 0 {
            first = admin.ok(&["operator", "secure"]);
            let early = admin.refused(&["operator", "tls", "require"]);
            assert!(
                early.contains("not all agents are ready for TLS"),
                "{early}"
            );
        }
    }
    eventually("the node is ready", || anybody.has_ready_node());
    eventually("all agents have a certificate", || {
        let done = admin.run(&["operator", "secure", "-yes"]);
        let out = String::from_utf8(done.stdout).unwrap();
        out.contains("The cluster is secure").then_some(())
    });

    let denied = anybody.refused(&["var", "put", "-force", "after", "a=1"]);
    assert!(denied.contains("Permission denied"), "{denied}");
    admin.ok(&["var", "put", "-force", "after", "a=1"]);
    eventually("the node is ready", || admin.has_ready_node());
    for agent in &all {
        eventually("agents need a certificate", || {
            let text = "agents need a certificate from now on";
            agent.log().contains(text).then_some(())
        });
    }
    // The lines for the time of the change can stay in the configuration.
    let lines = lines_for(&first, &all[3].name);
    all[3].start(&lines);
    eventually("the node is back", || {
        let user = User::plain(&all[3]).and("NOMAD_TOKEN", &token);
        user.has_ready_node()
    });
    // Programs with the addresses of before go on working, and others can use TLS there.
    let ca = all[0].path("data/tls/ca.pem");
    let https = format!("https://{}", all[0].http);
    let https = admin.and("NOMAD_ADDR", &https).and("NOMAD_CACERT", &ca);
    https.ok(&["var", "get", "after"]);
    let mut plain = Agent::new(Role::Client(vec![all[0].serf]));
    plain.start("");
    let text = "keys of that agent and this one differ";
    eventually("the plain agent is refused", || {
        plain.log().contains(text).then_some(())
    });
}
