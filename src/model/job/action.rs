//! Commands that a task offers to operators.

use serde::{Deserialize, Serialize};

/// A command that `job action` runs in the task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    pub name: String,
    pub command: String,
    pub args: Vec<String>,
}

impl Action {
    /// The command with its arguments.
    pub fn words(&self) -> Vec<String> {
        let args = self.args.iter().cloned();
        std::iter::once(self.command.clone()).chain(args).collect()
    }
}
