//! Sends requests in the name of a caller.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::api::{Api, ApiError, Call, CallResponse, Query, QueryResponse};
use tumen_model::Caller;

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
