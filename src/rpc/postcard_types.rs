//! The types that this crate sends with postcard; see `tests/released`.

use super::handshake::{ConnRefusal, Hello};
use super::node::{ExecInput, ExecOutput, NodeError, NodeRequest, NodeResponse, StreamFrame};
use super::stream::StreamFailure;
use super::wire::{
    AgentRequest, AgentResponse, ApiRequest, ApiResponse, Permitted, StreamOpened, StreamRequest,
};
use tumen_model::level::Roots;

pub fn list(roots: &mut impl Roots) {
    roots.root::<Hello>("rpc hello");
    roots.root::<u16>("rpc hello accepted");
    roots.root::<ConnRefusal>("rpc hello refused");
    roots.root::<ApiRequest>("rpc api request");
    roots.root::<ApiResponse>("rpc api response");
    roots.root::<Permitted<NodeRequest>>("rpc node request");
    roots.root::<Result<NodeResponse, NodeError>>("rpc node response");
    roots.root::<Permitted<AgentRequest>>("rpc agent request");
    roots.root::<AgentResponse>("rpc agent response");
    roots.root::<Permitted<StreamRequest>>("rpc stream request");
    roots.root::<StreamOpened>("rpc stream response");
    roots.root::<Result<StreamFrame, NodeError>>("rpc stream file frame");
    roots.root::<ExecInput>("rpc stream exec input");
    roots.root::<ExecOutput>("rpc stream exec output");
    roots.root::<StreamFailure>("rpc stream failure");
}
