//! Streams the log of an agent to another one.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use serde::{Deserialize, Serialize};

use super::AgentApi;
use super::api::{Api, Query, Read};
use super::node::{NodeError, StreamFrame};
use super::serve::{Request, StreamService};
use super::services::{NodeService, decode, distrust, refuse, send_frames};
use super::stream::RawStream;
use super::wire::StreamRequest;
use tumen_env::LogRing;
use tumen_env::telemetry::log::{Format, LogNext};
use tumen_model::{Access, Caller};

/// Asks for the lines in an agent's buffer, and all new ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOpen {
    /// The lowest level, such as `info`.
    pub level: String,
    pub json: bool,
    /// The agent checks this caller's right itself: the certificate of a client gives no right to the
    /// log of a server.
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
}

impl AgentStreams {
    async fn open_log(&self, open: LogOpen) -> Result<LogFrames, NodeError> {
        if self.agent.info().acl_enabled {
            let query = Query {
                caller: distrust(open.caller.clone(), false),
                ..Query::stale(Read::Authorize(Access::ReadAgent))
            };
            self.api
                .read(query)
                .await
                .map_err(|error| NodeError::Failed(error.to_string()))?;
        }
        open.frames(self.agent.logs())
    }
}

impl StreamService for AgentStreams {
    fn open(&self, request: Request, raw: RawStream) -> BoxFuture<'_, ()> {
        async move {
            match (decode(&request, "stream request"), &self.client) {
                (Ok(StreamRequest::Log(open)), _) => match self.open_log(open).await {
                    Ok(frames) => send_frames(frames, raw).await,
                    Err(error) => refuse(raw, error).await,
                },
                (Ok(StreamRequest::Inspect(open)), _) => {
                    match open.frames(&*self.agent, &*self.api).await {
                        Ok(frames) => send_frames(frames, raw).await,
                        Err(error) => refuse(raw, error).await,
                    }
                }
                (_, Some(client)) => client.open(request, raw).await,
                (_, None) => refuse(raw, NodeError::NoPath).await,
            }
        }
        .boxed()
    }
}
