//! Streams the log of an agent to another one.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use serde::{Deserialize, Serialize};

use super::AgentApi;
use super::api::{Api, ApiError, Query, Read};
use super::node::{NodeError, StreamFrame};
use super::permits::Permits;
use super::serve::{Request, StreamService};
use super::services::{NodeService, decode, distrust, refuse, send_frames};
use super::stream::RawStream;
use super::wire::{Permitted, StreamRequest};
use tumen_env::LogRing;
use tumen_env::telemetry::log::{Format, LogNext};
use tumen_model::{Access, Caller};

/// Asks for the lines in an agent's buffer, and all new ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOpen {
    /// The lowest level, such as `info`.
    pub level: String,
    pub json: bool,
    /// Who asks. It is sent only where there are no permits, and the agent then checks its right.
    pub caller: Caller,
}

/// One frame for each line.
pub type LogFrames = BoxStream<'static, Result<StreamFrame, NodeError>>;

impl LogOpen {
    /// The log of this agent.
    pub fn frames(&self, logs: &LogRing) -> Result<LogFrames, NodeError> {
        let unknown = |_| NodeError::BadRequest(format!("Unknown log level: {}", self.level));
        let lines = logs.subscribe(self.level.parse().map_err(unknown)?);
        let format = if self.json {
            Format::Json
        } else {
            Format::Text
        };
        let frames = stream::unfold(lines, move |mut lines| async move {
            let text = match lines.next().await {
                LogNext::Line(line) => format!("{}\n", line.format(format).trim_start()),
                LogNext::Dropped(n) => format!("[{n} lines dropped: the reader is too slow]\n"),
            };
            Some((
                Ok(StreamFrame {
                    data: text.into(),
                    ..StreamFrame::default()
                }),
                lines,
            ))
        });
        Ok(frames.boxed())
    }
}

/// Serves the streams of an agent: its log, inspections, and those of its client.
pub struct AgentStreams {
    pub agent: Arc<dyn AgentApi>,
    /// The cluster, without any rights of the agent itself.
    pub api: Arc<dyn Api>,
    pub client: Option<Arc<NodeService>>,
    pub permits: Permits,
}

impl AgentStreams {
    /// Opens the agent's log or an inspection.
    async fn frames(
        &self,
        from: &Request,
        received: Permitted<StreamRequest>,
    ) -> Result<LogFrames, NodeError> {
        // Without ACLs anybody gets a permit, which must not replace `enable_debug`.
        let has_permit = received.permit.is_some() && self.agent.info().acl_enabled;
        let request = if has_permit {
            self.permits.admit(from, received).await?
        } else {
            received.request
        };
        let (agent, api) = (&*self.agent, &*self.api);
        match request {
            StreamRequest::Log(open) => {
                if !has_permit && agent.info().acl_enabled {
                    authorize(api, open.caller.clone(), Access::ReadAgent).await?;
                }
                open.frames(agent.logs())
            }
            StreamRequest::Inspect(open) if has_permit => agent.inspect(open.what).await,
            StreamRequest::Inspect(open) => open.frames(agent, api).await,
            StreamRequest::Files(_) | StreamRequest::Exec(_) => Err(NodeError::NoPath),
        }
    }
}

/// Returns an error unless a caller that another agent names has a right.
pub(super) async fn authorize(
    api: &dyn Api,
    caller: Caller,
    access: Access,
) -> Result<(), NodeError> {
    let query = Query {
        caller: distrust(caller, false),
        ..Query::stale(Read::Authorize(access))
    };
    let checked = api.read(query).await;
    checked.map(drop).map_err(|error| match error {
        ApiError::Denied => NodeError::Denied(error.to_string()),
        _ => NodeError::Failed(error.to_string()),
    })
}

impl StreamService for AgentStreams {
    fn open(&self, request: Request, raw: RawStream) -> BoxFuture<'_, ()> {
        async move {
            let received = decode::<Permitted<StreamRequest>>(&request, "stream request");
            let for_agent = received.ok().filter(|received| {
                matches!(
                    received.request,
                    StreamRequest::Log(_) | StreamRequest::Inspect(_)
                )
            });
            match (for_agent, &self.client) {
                (Some(received), _) => match self.frames(&request, received).await {
                    Ok(frames) => send_frames(frames, raw).await,
                    Err(error) => refuse(raw, error).await,
                },
                (None, Some(client)) => client.open(request, raw).await,
                (None, None) => refuse(raw, NodeError::NoPath).await,
            }
        }
        .boxed()
    }
}
