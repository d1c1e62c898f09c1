//! What the caller of one request may see. The servers decide; each right is asked for once.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::watch;

use super::error::ConsulError;
use tumen_model::catalog::is_agent;
use tumen_model::{Access, Caller, Namespace, ServiceRegistration};
use tumen_rpc::{AclStatus, Api, ApiError, Query, read};

/// How many rights are asked for at once.
const AT_ONCE: usize = 8;

/// A right that was not asked for is not held.
pub(super) struct Rights {
    api: Arc<dyn Api>,
    caller: Caller,
    acl_status: watch::Receiver<AclStatus>,
    /// Whether access is not controlled.
    is_open: bool,
    known: Vec<(Access, bool)>,
}

/// The right to see an instance. Those of the agents tell what the list of nodes does.
pub(super) fn needed_for(instance: &ServiceRegistration) -> Access {
    if is_agent(instance) {
        Access::ReadNodes
    } else {
        Access::Services(instance.namespace.clone())
    }
}

impl Rights {
    pub(super) fn new(
        api: Arc<dyn Api>,
        caller: Caller,
        acl_status: watch::Receiver<AclStatus>,
    ) -> Self {
        Self {
            api,
            caller,
            acl_status,
            is_open: false,
            known: Vec::new(),
        }
    }

    /// Asks for those of `rights` that are not known. Fails if the caller's token is not valid.
    pub(super) async fn learn(
        &mut self,
        rights: impl IntoIterator<Item = Access>,
    ) -> Result<(), ConsulError> {
        self.is_open = *self.acl_status.borrow() == AclStatus::Disabled;
        if self.is_open {
            return Ok(());
        }
        let mut new = Vec::new();
        for right in [Access::SignedIn].into_iter().chain(rights) {
            if !new.contains(&right) && self.known.iter().all(|(known, _)| *known != right) {
                new.push(right);
            }
        }
        let asked = stream::iter(new).map(|right| self.ask(right));
        let answers: Vec<_> = asked.buffered(AT_ONCE).try_collect().await?;
        self.known.extend(answers);
        Ok(())
    }

    async fn ask(&self, right: Access) -> Result<(Access, bool), ConsulError> {
        let query = |read| Query {
            caller: self.caller.clone(),
            ..Query::stale(read)
        };
        match read::authorize(right.clone()).send(&*self.api, query).await {
            Ok(_) => Ok((right, true)),
            Err(ApiError::Denied) if right == Access::SignedIn => Err(ConsulError::UnknownToken),
            Err(ApiError::Denied) => Ok((right, false)),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn forget(&mut self) {
        self.is_open = false;
        self.known.clear();
    }

    pub(super) fn reads_nodes(&self) -> bool {
        self.holds(|right| *right == Access::ReadNodes)
    }

    pub(super) fn sees(&self, instance: &ServiceRegistration) -> bool {
        if is_agent(instance) {
            self.reads_nodes()
        } else {
            self.reads_services(&instance.namespace)
        }
    }

    fn reads_services(&self, namespace: &Namespace) -> bool {
        self.holds(|right| matches!(right, Access::Services(of) if of == namespace))
    }

    fn holds(&self, is_it: impl Fn(&Access) -> bool) -> bool {
        self.is_open || self.known.iter().any(|(right, held)| *held && is_it(right))
    }
}
