//! Tests data that follows an allocation to its replacement.

use crate::agent::Agent;

#[test]
fn the_data_of_a_sticky_disk_outlives_an_update() {
    let agent = Agent::start("");
    let example = include_str!("../../examples/sticky-disk.nomad.hcl");
    let log = |agent: &Agent| {
        let ran = agent.run(&["alloc", "fs", "-job", "visitors", "alloc/data/log"]);
        String::from_utf8(ran.stdout).unwrap()
    };
    for (message, expected) in [("first", "first\n"), ("second", "first\nsecond\n")] {
        agent.submit(example, &[&format!("message={message}")]);
        agent.eventually("the log has every message", |agent| {
            (log(agent) == expected).then_some(())
        });
    }
}
