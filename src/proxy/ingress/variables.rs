//! The variables below `ingress/`, in which all ingresses of a cluster share what they know.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};

use super::changes::Changes;
use tumen_env::Env;
use tumen_model::operation::{VariableWrite, WriteVariable};
use tumen_model::variable::Items;
use tumen_model::{Caller, Index, Namespace, RequestId, Variable, VariableMeta};
use tumen_rpc::api::{Api, ApiError, Call, CallResponse, Op, Query, TypedRead, read};

/// How long a write to the servers may take.
const WRITE_MAX: Duration = Duration::from_secs(10);
/// How long to wait after a variable could not be read.
const READ_RETRY: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub(super) enum VariableError {
    #[error(transparent)]
    Servers(#[from] ApiError),
    #[error("somebody else has locked or changed the variable {0}")]
    Conflict(String),
}

/// The items of a variable; none if it does not exist.
pub(super) async fn items(api: &dyn Api, path: &str) -> Result<Items, ApiError> {
    let read = read::variable(Namespace::default(), path.to_string());
    let variable = read.send(api, Query::now).await?.value;
    Ok(variable.map(|one| one.items.clone()).unwrap_or_default())
}

/// Changes a variable. `cas`: only if it has this index, where 0 is that of none.
pub(super) async fn write(
    env: &Env,
    api: &dyn Api,
    path: &str,
    cas: Option<Index>,
    change: VariableWrite,
) -> Result<CallResponse, VariableError> {
    let call = Call {
        request: RequestId(env.entropy.uuid()),
        timeout: WRITE_MAX,
        op: Op::WriteVariable(Box::new(WriteVariable {
            namespace: Namespace::default(),
            path: path.to_string(),
            cas,
            change,
        })),
        caller: Caller::Anonymous,
    };
    match api.call(call).await? {
        CallResponse::VariableConflict { .. } => Err(VariableError::Conflict(path.to_string())),
        response => Ok(response),
    }
}

pub(super) fn to_items<'a>(items: impl IntoIterator<Item = (&'a str, String)>) -> Items {
    let items = items.into_iter();
    Items(
        items
            .map(|(name, value)| (name.to_string(), value))
            .collect(),
    )
}

/// What the variables below a path say.
pub(super) struct Mirror<T> {
    prefix: &'static str,
    parse: fn(&Variable) -> Option<T>,
    /// By path.
    pub(super) entries: watch::Sender<BTreeMap<String, Entry<T>>>,
    /// Whether all have been read once. Held during a refresh, so that none undoes a later one.
    is_loaded: Mutex<bool>,
}

pub(super) struct Entry<T> {
    pub(super) index: Index,
    /// Whether it has not changed since this agent was started.
    pub(super) is_from_before: bool,
    /// `None`: it makes no sense.
    pub(super) value: Option<T>,
}

impl<T> Mirror<T> {
    pub(super) fn new(prefix: &'static str, parse: fn(&Variable) -> Option<T>) -> Self {
        Self {
            prefix,
            parse,
            entries: watch::Sender::default(),
            is_loaded: Mutex::default(),
        }
    }

    fn list(&self) -> TypedRead<Vec<VariableMeta>> {
        read::variables(Some(Namespace::default()), self.prefix.to_string())
    }

    /// Reads the variables whenever they have changed.
    pub(super) async fn follow(&self, env: &Env, api: &Arc<dyn Api>) {
        let mut changes = Changes::new(env, api.clone(), self.list());
        loop {
            changes.next().await;
            while let Err(error) = self.refresh(&**api).await {
                tracing::debug!(target: "ingress", path = self.prefix, %error, "could not read variables");
                env.clock.sleep(READ_RETRY).await;
            }
        }
    }

    /// Reads the variables that the leader has now.
    pub(super) async fn refresh(&self, api: &dyn Api) -> Result<(), ApiError> {
        let mut is_loaded = self.is_loaded.lock().await;
        let listed = self.list().send(api, Query::now).await?.value;
        let listed = listed.into_iter().map(|one| (one.path, one.modify_index));
        let listed: BTreeMap<String, Index> = listed.collect();
        self.entries.send_if_modified(|entries| {
            let before = entries.len();
            entries.retain(|path, _| listed.contains_key(path));
            entries.len() != before
        });
        let mut result = Ok(());
        for (path, index) in listed {
            if self.entries.borrow().get(&path).map(|one| one.index) == Some(index) {
                continue;
            }
            let read = read::variable(Namespace::default(), path.clone());
            match read.send(api, Query::now).await.map(|reply| reply.value) {
                Ok(Some(variable)) => self.entries.send_modify(|entries| {
                    // A mistake does not take away what worked.
                    let last = entries.remove(&path).and_then(|last| last.value);
                    let entry = Entry {
                        index: variable.meta.modify_index,
                        is_from_before: !*is_loaded,
                        value: (self.parse)(&variable).or(last),
                    };
                    entries.insert(path, entry);
                }),
                Ok(None) => {} // it is gone again
                Err(error) => result = Err(error),
            }
        }
        *is_loaded |= result.is_ok();
        result
    }
}
