//! Whether this agent asks for tokens, and the warning of a secure cluster that does not.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::config::Config;
use tumen_env::Env;
use tumen_model::Access;
use tumen_rpc::{AclStatus, Api, ApiError, Query, read};

/// The pause before the servers are asked again.
const RETRY: Duration = Duration::from_secs(1);

/// Decides whether requests to this agent need a token.
#[derive(Clone)]
pub(super) struct AclSwitch {
    configured: bool,
    secure: bool,
    status: watch::Receiver<AclStatus>,
}

impl AclSwitch {
    pub(super) fn new(config: &Config, status: watch::Receiver<AclStatus>) -> Self {
        Self {
            configured: config.acl.enabled,
            secure: config.secure,
            status,
        }
    }

    /// An agent of a secure cluster is closed until it has heard from the servers. One of an open
    /// cluster must take the request to join them.
    pub(super) fn is_on(&self) -> bool {
        match *self.status.borrow() {
            AclStatus::Enabled => true,
            AclStatus::Disabled => self.configured,
            AclStatus::Unknown => self.configured || self.secure,
        }
    }
}

/// Says what is open if the cluster has no ACLs, or still has the policy with which `operator secure`
/// begins. `api` has no rights of its own.
pub(super) async fn warn_if_open(env: Env, api: Arc<dyn Api>) {
    loop {
        let asked = read::authorize(Access::ChangeOperator).send(&*api, Query::now);
        match asked.await {
            Ok(_) => break,
            Err(ApiError::Denied) => return,
            Err(_) => env.clock.sleep(RETRY).await,
        }
    }
    tracing::warn!(
        target: "agent",
        "this secure cluster asks for no ACL token: every user and task on its machines can run jobs \
         and read variables. `tumen operator secure` closes it"
    );
}
