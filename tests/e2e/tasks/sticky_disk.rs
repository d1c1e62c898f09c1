//! Tests data that follows an allocation to its replacement.

use crate::harness::{Agent, eventually};

#[test]
fn the_data_of_a_sticky_disk_outlives_an_update() {
    let agent = Agent::dev("");
    let example = include_str!("../../../examples/sticky-disk.nomad.hcl");
    let log = |agent: &Agent| {
        let ran = agent.run(&["alloc", "fs", "-job", "visitors", "alloc/data/log"]);
        String::from_utf8(ran.stdout).unwrap()
    };
    for (message, expected) in [("first", "first\n"), ("second", "first\nsecond\n")] {
        agent.submit_with(example, &format!("message={message}"));
        eventually("the log has every message", || {
            (log(&agent) == expected).then_some(())
        });
    }
}
