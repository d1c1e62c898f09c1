//! `/v1/agent/doctor`: what an agent finds on its machine, and in the cluster from there.

use serde::{Deserialize, Serialize};

/// All findings of one examination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Report {
    /// The name of the agent.
    pub agent: String,
    pub findings: Vec<Finding>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Finding {
    /// Its subject, such as `disk`.
    pub check: String,
    pub status: Status,
    pub message: String,
    /// Commands for a shell on the machine that the message names, or else on the agent's.
    pub fix: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Ok,
    /// It could not be checked, or there is nothing to check.
    Skipped,
    /// The cluster works, but worse, or not for long.
    Warning,
    /// Something does not work.
    Problem,
}

impl Status {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Skipped => "skipped",
            Self::Warning => "warning",
            Self::Problem => "problem",
        }
    }

    /// Whether somebody should act.
    pub fn is_bad(self) -> bool {
        matches!(self, Self::Warning | Self::Problem)
    }
}

impl Finding {
    /// Adds a command that fixes it.
    pub fn fix(mut self, command: impl Into<String>) -> Self {
        self.fix.push(command.into());
        self
    }

    /// Adds several.
    pub fn fixes(mut self, commands: impl IntoIterator<Item = String>) -> Self {
        self.fix.extend(commands);
        self
    }
}
