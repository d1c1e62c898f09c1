//! Interrupts the change of an open cluster to a secure one at each of its steps.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use super::upgrade::lines_for;
use crate::harness::{Agent, User, eventually};

const SECURE: [&str; 2] = ["operator", "secure"];

/// The management token, if the command shows one.
fn token_in(said: &str) -> Option<String> {
    let (_, rest) = said.split_once("The management token of this cluster is")?;
    Some(rest.split_whitespace().next()?.to_owned())
}

/// Kills the command as soon as it has shown the token.
fn kill_command(user: &User) -> String {
    let mut process = user
        .command(&SECURE)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = String::new();
    for line in BufReader::new(process.stdout.take().unwrap()).lines() {
        said += &format!("{}\n", line.unwrap());
        if token_in(&said).is_some() {
            break;
        }
    }
    process.kill().unwrap();
    process.wait().unwrap();
    token_in(&said).unwrap_or_else(|| panic!("{said}"))
}

fn writes(user: &User) {
    let put = ["var", "put", "-force", "during", "a=1"];
    eventually("a write succeeds", || {
        user.run(&put).status.success().then_some(())
    });
}

#[test]
fn the_change_to_a_secure_cluster_can_be_interrupted_everywhere() {
    let mut all = Agent::cluster(3);
    for agent in &mut all {
        agent.start("");
    }
    let anybody = User::plain(&all[0]);
    eventually("the node is ready", || anybody.has_ready_node());
    writes(&anybody);
    anybody.ok(&["var", "put", "-force", "before", "a=1"]);

    let shown = kill_command(&anybody);
    let said = anybody.ok(&SECURE);
    let token = token_in(&said).unwrap_or(shown);
    let admin = |agent: &Agent| User::plain(agent).and("NOMAD_TOKEN", &token);

    // The first server fails before it is configured: no other one makes a second cluster.
    let named = |agent: &Agent| said.contains(&format!("of {},", agent.name));
    let start = (0..3)
        .find(|n| named(&all[*n]))
        .unwrap_or_else(|| panic!("{said}"));
    let others = [(start + 1) % 3, (start + 2) % 3];
    let first = all[start].name.clone();
    let lines = lines_for(&said, &first);
    all[start].kill();
    eventually("the failure is known", || {
        let ran = admin(&all[others[0]]).run(&SECURE);
        let said = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
        for other in others {
            assert!(
                !said.contains(&format!("of {},", all[other].name)),
                "{said}"
            );
        }
        let text =
            format!("{first} is to make the certificates of the cluster, but does not respond");
        said.contains(&text).then_some(())
    });
    // It fails again while it makes the CA.
    all[start].start(&lines);
    all[start].kill();
    all[start].start(&lines);
    writes(&User::plain(&all[start]));
    let admin_of_first = admin(&all[start]);
    let said = eventually("the others get tokens", || {
        let said = String::from_utf8(admin_of_first.run(&SECURE).stdout).unwrap();
        said.contains("join_token").then_some(said)
    });

    for index in [others[0], others[1], 3] {
        let lines = lines_for(&said, &all[index].name);
        all[index].start(&lines);
        all[index].kill();
        all[index].start(&lines);
        writes(&User::plain(&all[index]));
    }
    // The leader fails, and another one continues.
    let leader = admin_of_first.try_api("/v1/status/leader").unwrap();
    let leader = leader.as_str().unwrap().to_owned();
    let at = (0..3).find(|n| all[*n].rpc.to_string() == leader).unwrap();
    let with = if at == start {
        lines.clone()
    } else {
        lines_for(&said, &all[at].name)
    };
    all[at].kill();
    let next = admin(&all[(at + 1) % 3]);
    writes(&next);
    all[at].start(&with);

    // The last command is interrupted between its two changes.
    eventually("all agents have a certificate", || {
        let require = next.run(&["operator", "tls", "require"]);
        require.status.success().then_some(())
    });
    eventually("the cluster is secure", || {
        let done = next.run(&["operator", "secure", "-yes"]);
        let out = String::from_utf8(done.stdout).unwrap();
        out.contains("The cluster is secure").then_some(())
    });
    next.ok(&["var", "get", "before"]);
    for agent in &all {
        let denied = User::plain(agent).refused(&["var", "get", "before"]);
        assert!(denied.contains("Permission denied"), "{denied}");
    }
    eventually("the node is ready", || next.has_ready_node());
}
