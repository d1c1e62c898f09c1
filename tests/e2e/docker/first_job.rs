//! Runs the commands of `docs/guides/first-job.md`.

use tumen_test_support::require;

use crate::harness::{Agent, Role, commands_of, eventually};

#[test]
fn the_first_job_has_a_secret_data_and_a_backup() {
    require!(Docker);
    let agent = Agent::ready(Role::Both, "");
    let page = include_str!("../../../docs/guides/first-job.md");
    let commands = commands_of(page);
    let [start, prepare, run, back_up, change] = commands[..] else {
        panic!("{commands:?}");
    };
    assert_eq!(start.trim(), "tumen agent -dev");
    agent.link_examples();
    agent.shell(prepare);
    assert!(agent.shell(run).ends_with("OK\n"));
    agent.shell(back_up);

    let volumes = agent.api("/v1/volumes?type=host");
    let mut volumes = volumes.as_array().unwrap().iter();
    let backups = volumes.find(|volume| volume["Name"] == "notes-backups");
    let dir = backups.unwrap()["HostPath"].as_str().unwrap();
    eventually("there is a copy", || {
        let file = std::fs::read_dir(dir).unwrap().next()?.unwrap();
        let content = std::fs::read(file.path()).unwrap();
        let text = b"greeting";
        content.windows(text.len()).any(|w| w == text).then_some(())
    });

    agent.shell(change);
    let read = [
        "alloc",
        "exec",
        "-job",
        "notes",
        "redis-cli",
        "-a",
        "n3w",
        "get",
        "greeting",
    ];
    eventually("the server has the new password and its data", || {
        let read = String::from_utf8(agent.run(&read).stdout).unwrap();
        (read.trim() == "hello").then_some(())
    });
}
