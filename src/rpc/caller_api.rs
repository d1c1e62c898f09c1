//! Sends requests in the name of a caller.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::api::{Api, ApiError, Call, CallResponse, Query, QueryResponse};
use super::node::{FrameStream, NodeApi, NodeError, Nodes};
use super::{InspectionOpen, LogOpen};
use tumen_model::{Caller, NodeId};

/// The API for one caller: adds it to requests that name none.
pub struct CallerApi {
    api: Arc<dyn Api>,
    caller: Caller,
}

impl CallerApi {
    pub fn new(api: Arc<dyn Api>, caller: Caller) -> Self {
        Self { api, caller }
    }

    fn or_own(&self, caller: Caller) -> Caller {
        match caller {
            Caller::Anonymous => self.caller.clone(),
            named => named,
        }
    }
}

impl Api for CallerApi {
    fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        let caller = self.or_own(query.caller);
        self.api.read(Query { caller, ..query })
    }

    fn call(&self, call: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
        let caller = self.or_own(call.caller);
        self.api.call(Call { caller, ..call })
    }

    fn redirect(&self, server: SocketAddr) {
        self.api.redirect(server);
    }
}

/// All clients, for one caller.
pub struct CallerNodes {
    nodes: Arc<dyn Nodes>,
    caller: Caller,
}

impl CallerNodes {
    pub fn new(nodes: Arc<dyn Nodes>, caller: Caller) -> Self {
        Self { nodes, caller }
    }
}

impl Nodes for CallerNodes {
    fn node(&self, id: NodeId, rpc_addr: SocketAddr) -> Arc<dyn NodeApi> {
        self.node_for(id, rpc_addr, &self.caller)
    }

    fn node_for(&self, id: NodeId, rpc_addr: SocketAddr, caller: &Caller) -> Arc<dyn NodeApi> {
        self.nodes.node_for(id, rpc_addr, caller)
    }

    fn agent_log(
        &self,
        rpc_addr: SocketAddr,
        open: LogOpen,
    ) -> BoxFuture<'_, Result<FrameStream, NodeError>> {
        self.nodes.agent_log(rpc_addr, open)
    }

    fn inspect(
        &self,
        rpc_addr: SocketAddr,
        open: InspectionOpen,
    ) -> BoxFuture<'_, Result<FrameStream, NodeError>> {
        self.nodes.inspect(rpc_addr, open)
    }
}
