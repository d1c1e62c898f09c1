//! Tests an agent with other people's clients, whose programs are in `tests/clients`, and with requests
//! that were recorded from Nomad's own commands.

mod captures;
mod consul;
mod discovery;
mod libraries;

use std::process::Command;

use tumen_test_support::root;

/// A command in a folder of `tests/clients`.
fn client(folder: &str, program: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root().join("tests/clients").join(folder));
    command
}
