//! Reads which namespaces have which hosts.

use std::sync::Arc;

use super::changes::Changes;
use tumen_env::Env;
use tumen_model::ingress_hosts::HostOwners;
use tumen_model::namespace::NamespaceSpec;
use tumen_rpc::api::{Api, ApiError, Query, read};

/// The hosts of the namespaces, for a node that the servers know.
///
/// Servers below format level 6 refuse the read, and their namespaces have no hosts. Newer ones refuse
/// it only to a node that they do not know.
pub(super) struct Owners {
    api: Arc<dyn Api>,
    changes: Changes<Vec<NamespaceSpec>>,
    known: Option<HostOwners>,
}

impl Owners {
    pub(super) fn new(env: &Env, api: Arc<dyn Api>) -> Self {
        Self {
            changes: Changes::new(env, api.clone(), read::namespaces()),
            api,
            known: None,
        }
    }

    /// Waits until they are known, and later until they change. No error changes them.
    pub(super) async fn next(&mut self) -> HostOwners {
        loop {
            let found = match self.read().await {
                Ok(namespaces) => HostOwners::new(&namespaces),
                Err(error) => {
                    self.changes.wait_after(&error).await;
                    continue;
                }
            };
            if self.known.as_ref() != Some(&found) {
                return self.known.insert(found).clone();
            }
        }
    }

    async fn read(&mut self) -> Result<Vec<NamespaceSpec>, ApiError> {
        match self.changes.try_next().await {
            // Only the leader's refusal counts: another server may not have heard of this node yet.
            Err(error) if self.known.is_none() && is_refusal(&error) => {
                match read::namespaces().send(&*self.api, Query::now).await {
                    Err(error) if is_refusal(&error) => Ok(Vec::new()),
                    reply => reply.map(|reply| reply.value),
                }
            }
            read => read,
        }
    }
}

/// Whether a server does not permit the read, or does not have it.
pub(super) fn is_refusal(error: &ApiError) -> bool {
    matches!(error, ApiError::Denied | ApiError::BadRequest(_))
}
