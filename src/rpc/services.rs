//! Server side of the traits over the network: decodes requests, calls the trait, encodes
//! responses.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, future::BoxFuture, stream};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    agent::AgentApi,
    api::{Api, ApiError, Op, Query, QueryResponse},
    codec,
    node::{ExecInput, ExecOutput, ExecStream, NodeApi, NodeError, NodeRequest, StreamFrame},
    permits::Permits,
    root_keys::RootKeyApi,
    serve::{Reject, Request, Service, StreamService},
    stream::{RawFrame, RawStream},
    tls::PeerRole,
    wire::{AgentRequest, AgentResponse, ApiRequest, ApiResponse, StreamOpened, StreamRequest},
};
use tumen_model::cluster::member_name::{MEMBER_ATTRIBUTE, MemberName};
use tumen_model::{Caller, Level};

/// Serves connections of kind `Api` on a server.
pub struct ApiService {
    /// For forwarded requests: this server's own API.
    own: Arc<dyn Api>,
    /// For requests of agents: forwards to the leader if necessary.
    forwarding: Arc<dyn Api>,
    root_keys: Arc<dyn RootKeyApi>,
}

impl ApiService {
    pub fn new(
        own: Arc<dyn Api>,
        forwarding: Arc<dyn Api>,
        root_keys: Arc<dyn RootKeyApi>,
    ) -> Self {
        Self {
            own,
            forwarding,
            root_keys,
        }
    }

    fn api(&self, forwarded: bool) -> &dyn Api {
        if forwarded {
            &*self.own
        } else {
            &*self.forwarding
        }
    }

    fn read(
        &self,
        forwarded: bool,
        mut query: Query,
    ) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        query.caller = distrust(query.caller, forwarded);
        self.api(forwarded).read(query)
    }
}

/// A caller that another agent names. Only servers, which forward, may speak for themselves.
pub(super) fn distrust(caller: Caller, forwarded: bool) -> Caller {
    match caller {
        Caller::Agent if !forwarded => Caller::Anonymous,
        caller => caller,
    }
}

/// Writes down which agent registers a node: its certificate says so, and not the agent.
fn identify(op: &mut Op, member: Option<&MemberName>) {
    if let Op::RegisterNode(node) = op {
        node.attributes.remove(MEMBER_ATTRIBUTE);
        let named = member.map(|member| (MEMBER_ATTRIBUTE.to_owned(), member.to_string()));
        node.attributes.extend(named);
    }
}

impl Service for ApiService {
    fn handle(&self, request: Request) -> BoxFuture<'_, Result<Bytes, Reject>> {
        async move {
            let api_request = decode(&request, "API request")?;
            if is_for_servers(&api_request) && request.role != PeerRole::Server {
                let reason = "only servers may send this, and the certificate is not a server's";
                return Err(Reject(reason.to_owned()));
            }
            let response = match api_request {
                // A read changes nothing, so it is dropped when the caller stops waiting.
                ApiRequest::Read { forwarded, query } => ApiResponse::Read(tokio::select! {
                    biased;
                    response = self.read(forwarded, query) => response,
                    () = request.cancelled.cancelled() => {
                        Err(ApiError::Unavailable("the request was cancelled".to_owned()))
                    }
                }),
                ApiRequest::Call {
                    forwarded,
                    mut call,
                } => {
                    call.caller = distrust(call.caller, forwarded);
                    if !forwarded {
                        identify(&mut call.op, request.member.as_ref());
                    }
                    ApiResponse::Call(self.api(forwarded).call(call).await)
                }
                ApiRequest::GetRootKey(id) => {
                    ApiResponse::RootKey(Ok(self.root_keys.get(id).await))
                }
                ApiRequest::PutRootKey(key) => {
                    ApiResponse::RootKey(self.root_keys.put(key).await.map(|()| None))
                }
            };
            encode(&request, "API response", &response)
        }
        .boxed()
    }
}

/// Whether only other servers send this request. A forwarded one was authorised before.
fn is_for_servers(request: &ApiRequest) -> bool {
    match request {
        ApiRequest::Read { forwarded, .. } | ApiRequest::Call { forwarded, .. } => *forwarded,
        ApiRequest::GetRootKey(_) | ApiRequest::PutRootKey(_) => true,
    }
}

/// Serves connections of kind `Node` and `Stream` on a client.
pub struct NodeService {
    node: Arc<dyn NodeApi>,
    permits: Permits,
}

impl NodeService {
    pub fn new(node: Arc<dyn NodeApi>) -> Self {
        let permits = Permits::NONE;
        Self { node, permits }
    }

    /// Checks the permits of requests.
    pub fn with_permits(self, permits: Permits) -> Self {
        Self { permits, ..self }
    }
}

impl Service for NodeService {
    fn handle(&self, request: Request) -> BoxFuture<'_, Result<Bytes, Reject>> {
        async move {
            let received = decode(&request, "node request")?;
            let response = match self.permits.admit::<NodeRequest>(&request, received).await {
                Ok(admitted) => self.node.request(admitted).await,
                Err(refusal) => Err(refusal),
            };
            encode(&request, "node response", &response)
        }
        .boxed()
    }
}

/// Serves connections of kind `Agent`, on every agent.
pub struct AgentService {
    agent: Arc<dyn AgentApi>,
    permits: Permits,
}

impl AgentService {
    pub fn new(agent: Arc<dyn AgentApi>) -> Self {
        let permits = Permits::NONE;
        Self { agent, permits }
    }

    /// Checks the permits of requests.
    pub fn with_permits(self, permits: Permits) -> Self {
        Self { permits, ..self }
    }
}

impl Service for AgentService {
    fn handle(&self, request: Request) -> BoxFuture<'_, Result<Bytes, Reject>> {
        async move {
            let received = decode(&request, "agent request")?;
            let admitted = self.permits.admit(&request, received).await;
            let response = match admitted.map_err(|refusal| Reject(refusal.to_string()))? {
                AgentRequest::Members => {
                    AgentResponse::Members(self.agent.members().into_values().collect())
                }
                AgentRequest::Keyring(op) => AgentResponse::Keys(self.agent.keyring(op).await),
                AgentRequest::Time => AgentResponse::Time(self.agent.time()),
                AgentRequest::Probe(ports) => {
                    AgentResponse::Reach(self.agent.probe(ports, request.peer.ip()).await)
                }
            };
            encode(&request, "agent response", &response)
        }
        .boxed()
    }
}

impl StreamService for NodeService {
    fn open(&self, request: Request, raw: RawStream) -> BoxFuture<'_, ()> {
        async move {
            let admitted = match decode(&request, "stream request") {
                Ok(received) => self.permits.admit(&request, received).await,
                Err(Reject(reason)) => Err(NodeError::BadRequest(reason)),
            };
            match admitted {
                Ok(StreamRequest::Files(open)) => match self.node.stream(open).await {
                    Ok(mut frames) => {
                        send_frames(stream::poll_fn(move |cx| frames.poll_recv(cx)), raw).await
                    }
                    Err(error) => refuse(raw, error).await,
                },
                Ok(StreamRequest::Exec(open)) => match self.node.exec(open).await {
                    Ok(exec) => run_exec(exec, raw).await,
                    Err(error) => refuse(raw, error).await,
                },
                Ok(StreamRequest::Log(_) | StreamRequest::Inspect(_)) => {
                    refuse(raw, NodeError::NoPath).await
                }
                Err(error) => refuse(raw, error).await,
            }
        }
        .boxed()
    }
}

pub(super) async fn refuse(raw: RawStream, error: NodeError) {
    let error = match error {
        NodeError::Denied(text) if raw.level < Level::REGIONS => NodeError::Failed(text),
        error => error,
    };
    send(
        &raw.send,
        raw.level,
        "stream opened",
        &StreamOpened::Err(error),
    )
    .await;
}

pub(super) async fn send_frames(
    mut frames: impl Stream<Item = Result<StreamFrame, NodeError>> + Unpin,
    mut raw: RawStream,
) {
    if !send(&raw.send, raw.level, "stream opened", &StreamOpened::Ok(())).await {
        return;
    }
    loop {
        let frame = tokio::select! {
            biased;
            _ = raw.recv.recv() => return, // a reader sends nothing, so it has closed the stream
            frame = frames.next() => frame,
        };
        let Some(frame) = frame else {
            return raw.finish().await;
        };
        if !send(&raw.send, raw.level, "stream frame", &frame).await {
            return;
        }
    }
}

async fn run_exec(exec: ExecStream, raw: RawStream) {
    let ExecStream { input, mut output } = exec;
    let RawStream {
        level,
        send: to,
        recv: mut from,
    } = raw;
    if !send(&to, level, "stream opened", &StreamOpened::Ok(())).await {
        return;
    }
    // They end when the caller has gone. A silent command would not find that out by its output.
    let inputs = async {
        while let Some(RawFrame::Data(bytes)) = from.recv().await {
            let Ok(next) = codec::decode::<ExecInput>(level, "exec input", &bytes) else {
                break;
            };
            // If the command has ended, its output says so.
            input.send(next).await.unwrap_or_default();
        }
    };
    let outputs = async {
        while let Some(next) = output.recv().await {
            let last = matches!(next, ExecOutput::Exited(_) | ExecOutput::Failed(_));
            if !send(&to, level, "exec output", &next).await || last {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        () = outputs => {}
        () = to.closed() => {}
        () = inputs => {}
    }
    drop(output);
    let (send, recv) = (to, from);
    RawStream { level, send, recv }.finish().await;
}

/// Sends one item; `false` when the stream has ended.
async fn send<T: Serialize>(
    to: &tokio::sync::mpsc::Sender<RawFrame>,
    level: Level,
    what: &'static str,
    item: &T,
) -> bool {
    match codec::encode_response(level, what, item) {
        Ok(bytes) => to.send(RawFrame::Data(bytes.into())).await.is_ok(),
        Err(error) => {
            let error = &error as &dyn std::error::Error;
            tracing::error!(target: "rpc", error, "could not encode a stream item");
            false
        }
    }
}

/// Decodes a request; `what` names it in the error.
pub fn decode<T: DeserializeOwned>(request: &Request, what: &'static str) -> Result<T, Reject> {
    codec::decode(request.level, what, &request.bytes).map_err(|error| Reject(error.to_string()))
}

/// Encodes the response to a request.
pub fn encode<T: Serialize>(
    request: &Request,
    what: &'static str,
    response: &T,
) -> Result<Bytes, Reject> {
    codec::encode_response(request.level, what, response)
        .map(Bytes::from)
        .map_err(|error| Reject(error.to_string()))
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    /// After the end of one direction, nothing reads the connection and notices that it is closed.
    #[tokio::test(start_paused = true)]
    async fn a_silent_command_ends_with_the_input_of_its_caller() {
        let ((input, _inputs), (outputs, output)) = (mpsc::channel(1), mpsc::channel(1));
        let (caller, own) = RawStream::pair(Level::REGIONS);
        drop(caller.send);
        let ended = run_exec(ExecStream { input, output }, own).now_or_never();
        assert!(ended.is_some() && outputs.is_closed());
    }
}
