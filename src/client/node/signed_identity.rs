//! The signed identity of the node, by which the servers know it again when they have forgotten it.
//!
//! A node gets one when it has been introduced, or when somebody asks what it says. From then on it
//! is saved and renewed, so that it is valid as long as the node is not off for long.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures_util::future::pending;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use tumen_env::Env;
use tumen_env::files::store::StoreError;
use tumen_env::task::backoff::Backoff;
use tumen_model::operation::NodeCredentials;
use tumen_model::{Jwt, Timestamp};
use tumen_rpc::api::{Api, Query, read};
use tumen_rpc::node::NodeError;

use crate::Identity;
use crate::state_db::{SavedIdentity, StateDb};

/// The pauses between attempts to renew an identity.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// Cloning shares it.
#[derive(Clone)]
pub(crate) struct NodeIdentity {
    env: Env,
    api: Arc<dyn Api>,
    state_db: StateDb,
    node: Identity,
    current: Arc<watch::Sender<Option<SavedIdentity>>>,
}

impl NodeIdentity {
    pub(crate) async fn load(
        (env, api): (Env, Arc<dyn Api>),
        state_db: StateDb,
        node: Identity,
    ) -> Result<Self, StoreError> {
        let current = Arc::new(watch::Sender::new(state_db.node_identity().await?));
        Ok(Self {
            env,
            api,
            state_db,
            node,
            current,
        })
    }

    /// The current one, if there is one.
    pub(crate) fn token(&self) -> Option<Jwt> {
        let current = self.current.borrow();
        current.as_ref().map(|current| current.token.clone())
    }

    /// What the identity says, as JSON.
    pub(crate) async fn claims(&self) -> Result<String, NodeError> {
        let token = match self.token() {
            Some(token) => token,
            None => self.renew().await?,
        };
        let claims = token.0.split('.').nth(1).unwrap_or_default();
        let claims = BASE64_URL_SAFE_NO_PAD.decode(claims).ok();
        let claims = claims.and_then(|claims| String::from_utf8(claims).ok());
        claims.ok_or_else(|| NodeError::Failed("the node's identity is malformed".to_string()))
    }

    /// Gets another one from the servers.
    pub(crate) async fn renew(&self) -> Result<Jwt, NodeError> {
        let from = NodeCredentials {
            node: self.node.id,
            secret: self.node.secret,
        };
        let failed = |why: String| NodeError::Failed(format!("no identity of the node: {why}"));
        let response = read::node_identity(from).send(&*self.api, Query::now).await;
        let Some(token) = response.map_err(|e| failed(e.to_string()))?.value else {
            return Err(failed("the servers did not send one".to_string()));
        };
        let saved = SavedIdentity {
            token: Jwt(token.text.into()),
            renew_at: token.renew_at,
        };
        if let Err(error) = self.state_db.set_node_identity(&saved).await {
            tracing::warn!(
                target: "client", error = &error as &dyn std::error::Error,
                "could not save the node's identity"
            );
        }
        let token = saved.token.clone();
        self.current.send_replace(Some(saved));
        Ok(token)
    }

    /// Renews the identity in time. `introduced`: whether the node needs one from the start.
    pub(crate) async fn run(
        self,
        introduced: bool,
        mut registered: watch::Receiver<bool>,
        token: CancellationToken,
    ) {
        let mut backoff = Backoff::new(self.env.clone(), RETRY.0, RETRY.1);
        loop {
            let due = async {
                self.due(introduced).await;
                registered.wait_for(|registered| *registered).await.is_ok()
            };
            if token.run_until_cancelled(due).await != Some(true) {
                return;
            }
            match token.run_until_cancelled(self.renew()).await {
                None => return,
                Some(Ok(_)) => backoff.reset(),
                Some(Err(error)) => {
                    tracing::warn!(target: "client", %error, "could not renew the node's identity");
                    if !backoff.wait(&token).await {
                        return;
                    }
                }
            }
        }
    }

    /// Waits until the node needs another identity.
    async fn due(&self, introduced: bool) {
        let mut current = self.current.subscribe();
        loop {
            let renew_at = match &*current.borrow_and_update() {
                None if introduced => return,
                None => None,
                Some(current) => Some(current.renew_at),
            };
            let clock = &self.env.clock;
            let sleep = async {
                match renew_at {
                    Some(at) => clock.sleep(at.since(Timestamp(clock.wall()))).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = current.changed() => {}
                () = sleep => return,
            }
        }
    }
}
