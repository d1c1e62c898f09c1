//! Servers that keep variables.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use uuid::Uuid;

use tumen_model::operation::VariableWrite;
use tumen_model::variable::{Items, VariableLock, check_path};
use tumen_model::{Index, Variable};
use tumen_rpc::api::{Api, ApiError, Body, Call, CallResponse, Op, Query, QueryResponse, Read};

#[derive(Default)]
pub struct Variables(watch::Sender<(Index, BTreeMap<String, Variable>)>);

impl Variables {
    pub fn get(&self, path: &str) -> Option<Items> {
        Some(self.0.borrow().1.get(path)?.items.clone())
    }

    pub fn below(&self, prefix: &str) -> Vec<String> {
        let state = self.0.borrow();
        let names = state.1.keys().filter_map(|path| path.strip_prefix(prefix));
        names.map(str::to_string).collect()
    }

    pub fn put(&self, path: &str, items: Items) {
        self.write(path, None, VariableWrite::Put { items, lock: None })
            .unwrap();
    }

    pub fn delete(&self, path: &str) {
        self.write(path, None, VariableWrite::Delete).unwrap();
    }

    pub fn expire_locks(&self) {
        self.0
            .send_modify(|(_, all)| all.values_mut().for_each(|one| one.meta.lock = None));
    }

    fn write(&self, path: &str, cas: Option<Index>, change: VariableWrite) -> Option<Variable> {
        check_path(path).unwrap();
        let (index, old) = {
            let state = self.0.borrow();
            (state.0 + 1, state.1.get(path).cloned())
        };
        let mut variable = old.unwrap_or_default();
        let is_deleted = change == VariableWrite::Delete;
        let held = variable.meta.lock.map(|lock| lock.id);
        match change {
            _ if cas.is_some_and(|cas| cas != variable.meta.modify_index) => return None,
            VariableWrite::Put { items, lock } if lock == held => variable.items = items,
            VariableWrite::Delete if held.is_none() => {}
            VariableWrite::Lock { ttl, delay, .. } if held.is_none() => {
                let id = Uuid::from_u128(index.into());
                variable.meta.lock = Some(VariableLock { id, ttl, delay });
            }
            VariableWrite::ReleaseLock(id) if held == Some(id) => variable.meta.lock = None,
            _ => return None,
        }
        variable.meta.path = path.to_string();
        variable.meta.modify_index = index;
        self.0.send_modify(|(last, all)| {
            *last = index;
            all.insert(path.to_string(), variable.clone());
            all.retain(|other, _| !is_deleted || other != path);
        });
        Some(variable)
    }
}

impl Api for Variables {
    fn read(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, ApiError>> {
        async move {
            let mut state = self.0.subscribe();
            let changed = state.wait_for(|(index, _)| *index >= query.min_index);
            let (index, all) = &*changed.await.unwrap();
            let body = match query.read {
                Read::Variable { path, .. } => {
                    Body::Variable(all.get(&path).cloned().map(Arc::new))
                }
                Read::Variables { prefix, .. } => {
                    let below = all
                        .values()
                        .filter(|one| one.meta.path.starts_with(&prefix));
                    Body::Variables(below.map(|one| one.meta.clone()).collect())
                }
                other => panic!("unexpected read: {other:?}"),
            };
            Ok(QueryResponse {
                index: index + 1,
                known_leader: true,
                last_contact: Duration::ZERO,
                body,
            })
        }
        .boxed()
    }

    fn call(&self, call: Call) -> BoxFuture<'_, Result<CallResponse, ApiError>> {
        let Op::WriteVariable(op) = call.op else {
            panic!("unexpected write");
        };
        let response = match self.write(&op.path, op.cas, op.change).map(Arc::new) {
            Some(variable) => CallResponse::Variable { index: 1, variable },
            None => CallResponse::VariableConflict {
                index: 1,
                variable: Arc::default(),
            },
        };
        std::future::ready(Ok(response)).boxed()
    }
}
