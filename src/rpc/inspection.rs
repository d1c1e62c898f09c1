//! Requests for what helps to find a problem of an agent: profiles, data of its host, stored logs.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::agent::AgentApi;
use super::agent_log::{LogFrames, authorize};
use super::api::{Api, ApiError};
use super::node::NodeError;
use tumen_model::level::UnitSince;
use tumen_model::{Access, Caller};

/// What an agent is asked for. The response is a stream of bytes. Append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Inspection {
    /// Facts about its machine, as JSON.
    Host,
    /// Its arguments, separated by zeros.
    CommandLine,
    /// The CPU time of its tasks during this time, for `pprof`.
    Cpu(Duration),
    /// The number of its tasks by kind, for `pprof`.
    TaskCounts,
    /// Its threads and tasks, as text.
    Tasks,
    /// The content of its log file.
    LogFile,
    /// The entries of a unit in the journal of systemd.
    Journal {
        unit: String,
        /// The age of the oldest entry.
        since: Duration,
        follow: bool,
    },
    /// The findings of `tumen doctor`, as JSON.
    #[serde(with = "UnitSince::<6>")]
    Doctor,
}

impl Inspection {
    /// The right that it needs where access is controlled.
    pub fn access(&self) -> Access {
        match self {
            Self::Host | Self::LogFile | Self::Journal { .. } | Self::Doctor => Access::ReadAgent,
            Self::CommandLine | Self::Cpu(_) | Self::TaskCounts | Self::Tasks => {
                Access::ChangeAgent
            }
        }
    }

    /// Whether it needs `enable_debug` where access is not controlled.
    fn needs_debug(&self) -> bool {
        !matches!(self, Self::LogFile | Self::Journal { .. } | Self::Doctor)
    }
}

/// An [`Inspection`] with the one who asks for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectionOpen {
    pub what: Inspection,
    /// As in [`LogOpen`](super::LogOpen).
    pub caller: Caller,
}

impl InspectionOpen {
    /// Checks the right, and inspects this agent.
    pub async fn frames(self, agent: &dyn AgentApi, api: &dyn Api) -> Result<LogFrames, NodeError> {
        let info = agent.info();
        if info.acl_enabled {
            authorize(api, self.caller, self.what.access()).await?;
        } else if self.what.needs_debug() && !info.debug_enabled {
            return Err(NodeError::Denied(format!(
                "{}: agent {} has neither access control nor enable_debug",
                ApiError::Denied,
                info.name
            )));
        }
        agent.inspect(self.what).await
    }
}
