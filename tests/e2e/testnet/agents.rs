//! Starts single agents with a configuration of the test's own.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::nets::get;

/// An agent that is killed when dropped.
pub struct Agent(Child);

impl Agent {
    /// Starts an agent whose data is in `<dir>/<name>`.
    pub fn start(dir: &Path, name: &str, config: &str) -> Self {
        Self::start_with(Command::new(env!("CARGO_BIN_EXE_tumen")), dir, name, config)
    }

    /// The same with another program, or with one that runs the agent.
    pub fn start_with(mut command: Command, dir: &Path, name: &str, config: &str) -> Self {
        let file = dir.join(format!("{name}.hcl"));
        let data = dir.join(name);
        let text = format!(
            "name = \"{name}\"\ndata_dir = \"{}\"\nbind_addr = \"127.0.0.1\"\n{config}",
            data.display()
        );
        fs::write(&file, text).unwrap();
        command.arg("agent").arg("-config").arg(&file);
        let log = fs::File::create(dir.join(format!("{name}.log"))).unwrap();
        Self(command.stdout(log).stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// The JSON of a successful response.
pub fn get_json(url: &str) -> Option<Value> {
    serde_json::from_str(get(url)?.split_once("\r\n\r\n")?.1).ok()
}
