//! The variables in which the servers keep what a secure cluster agrees on.

use std::sync::Arc;
use std::time::Duration;

use tumen_env::Env;
use tumen_model::cluster::trust::Trust;
use tumen_model::operation::{VariableWrite, WriteVariable};
use tumen_model::variable::Items;
use tumen_model::{Caller, Index, Namespace, RequestId, Variable, VariableMeta};
use tumen_rpc::{Api, ApiError, Call, CallResponse, Op, Query, read};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads and writes variables in the name of this server.
#[derive(Clone)]
pub(super) struct Store {
    env: Env,
    api: Arc<dyn Api>,
}

impl Store {
    /// `api`: that of a server.
    pub(super) fn new(env: Env, api: Arc<dyn Api>) -> Self {
        Self { env, api }
    }

    /// What all agents are to trust now.
    pub(super) async fn trust(&self) -> Result<Trust, ApiError> {
        let found = read::trust().send(&*self.api, Query::now).await?;
        Ok(found.value)
    }

    pub(super) async fn get(&self, path: String) -> Result<Option<Arc<Variable>>, ApiError> {
        let namespace = Namespace::default();
        let read = read::variable(namespace, path);
        let found = read.send(&*self.api, Query::now).await?;
        Ok(found.value)
    }

    /// Lists a directory as this server knows it: others may have changed it.
    pub(super) async fn list(&self, dir: &str) -> Result<Vec<VariableMeta>, ApiError> {
        let read = read::variables(Some(Namespace::default()), dir.to_owned());
        let found = read.send(&*self.api, Query::stale).await?;
        Ok(found.value)
    }

    pub(super) async fn put<const N: usize>(
        &self,
        path: String,
        items: [(&str, String); N],
    ) -> Result<(), ApiError> {
        let items = Items(items.map(|(key, value)| (key.to_owned(), value)).into());
        let put = VariableWrite::Put { items, lock: None };
        self.write(path, None, put).await.map(drop)
    }

    pub(super) async fn delete(&self, path: String) -> Result<(), ApiError> {
        self.write(path, None, VariableWrite::Delete)
            .await
            .map(drop)
    }

    /// Returns whether the variable still had the modify index `cas`, if there is one.
    pub(super) async fn write(
        &self,
        path: String,
        cas: Option<Index>,
        change: VariableWrite,
    ) -> Result<bool, ApiError> {
        let write = WriteVariable {
            namespace: Namespace::default(),
            path,
            cas,
            change,
        };
        let call = Call {
            request: RequestId(self.env.entropy.uuid()),
            timeout: CALL_TIMEOUT,
            caller: Caller::Agent,
            op: Op::WriteVariable(Box::new(write)),
        };
        let response = self.api.call(call).await?;
        Ok(!matches!(response, CallResponse::VariableConflict { .. }))
    }
}
