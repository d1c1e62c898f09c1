//! Issues the certificates of a secure cluster, on every server.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::files::{Files, without_key};
use super::store::Store;
use super::{Owner, SecureError, now};
use crate::config::Config;
use crate::keys::AgentKeys;
use tumen_env::Env;
use tumen_env::tls::Lifetime;
use tumen_gossip::Key;
use tumen_model::Timestamp;
use tumen_model::cluster::join_token::{self, StoredToken};
use tumen_model::cluster::member_name::{MemberName, RemovedAgents};
use tumen_model::cluster::trust::{AUTHORITIES, CERTIFICATES, GOSSIP_KEYS, Trust};
use tumen_model::error_chain;
use tumen_model::operation::VariableWrite;
use tumen_rpc::{
    Api, ApiError, JoinApi, JoinCaller, JoinRequest, JoinResponse, Membership, PeerRole,
};

/// How often the use of a token is tried while others use it.
const TRIES: u32 = 10;

/// Issues certificates with the authority's key, which every server has.
pub(crate) struct Issuer {
    env: Env,
    pub(super) store: Store,
    keys: AgentKeys,
    files: Files,
    region: String,
    pub(super) ttl: Duration,
}

/// Why no certificate was issued.
enum Refusal {
    /// Another attempt would not succeed either.
    Final(String),
    /// The servers could not decide.
    Later(String),
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self::Later(error.to_string())
    }
}

impl From<SecureError> for Refusal {
    fn from(error: SecureError) -> Self {
        Self::Final(error_chain(&error))
    }
}

impl Issuer {
    pub(crate) fn new(
        env: &Env,
        api: Arc<dyn Api>,
        keys: AgentKeys,
        data_dir: &Path,
        config: &Config,
    ) -> Self {
        Self {
            env: env.clone(),
            store: Store::new(env.clone(), api),
            keys,
            files: Files::new(env, data_dir),
            region: config.region.clone(),
            ttl: config.certificate_ttl,
        }
    }

    /// Issues a certificate for the key that signed `csr`.
    pub(super) fn issue(&self, owner: &Owner, csr: &str) -> Result<Membership, SecureError> {
        let authority = self.files.signer()?;
        let lifetime = Lifetime {
            from: now(&self.env),
            length: self.ttl,
        };
        let certificate = authority.sign(csr, &owner.names(&self.region), lifetime)?;
        let text = self.files.read(&self.files.authority())?.text();
        let own = without_key(&text);
        let keys = self.keys.ring().keys();
        let keys: Vec<_> = keys.iter().map(Key::text).collect();
        Ok(Membership {
            certificate: format!("{certificate}{own}"),
            authority: match owner.role {
                PeerRole::Server => text.clone(),
                PeerRole::Client => own.to_owned(),
            },
            encrypt: keys.join("\n"),
        })
    }

    /// Writes down who has a valid certificate: an authority is needed as long as one of its certificates
    /// is, and a removed agent refused until its own has expired.
    pub(super) async fn register(&self, owner: &Owner, name: &str) -> Result<(), Refused> {
        let authorities = self.files.authorities().map_err(SecureError::from)?;
        let path = |authority: &str| format!("{CERTIFICATES}{authority}/{}", owner.member);
        let expires = Timestamp(self.env.clock.wall()).plus(self.ttl);
        let role = match owner.role {
            PeerRole::Server => "server",
            PeerRole::Client => "client",
        };
        let items = [
            ("name", name.to_owned()),
            ("role", role.to_owned()),
            ("expires", expires.0.to_string()),
        ];
        let (newest, older) = authorities.split_first().ok_or(Refused::NoAuthority)?;
        self.store.put(path(&newest.id), items).await?;
        for old in older {
            self.store.delete(path(&old.id)).await?;
        }
        Ok(())
    }

    /// Stores the authorities that the cluster has agreed on.
    pub(super) async fn take_authorities(&self, trust: &Trust) -> Result<(), Refused> {
        let (mut certificates, mut key) = (String::new(), String::new());
        for id in &trust.authorities {
            let found = self.store.get(format!("{AUTHORITIES}{id}")).await?;
            let found = found.ok_or(Refused::NoAuthority)?;
            let item = |name: &str| found.items.get(name).map_or("", String::as_str);
            certificates += item("certificate");
            certificates += item("cross");
            if key.is_empty() {
                item("key").clone_into(&mut key);
            }
        }
        let text = certificates + &key;
        let saved = self.files.save_authority(&text).await;
        Ok(saved.map_err(SecureError::from)?)
    }

    /// The gossip keys that the cluster has agreed on.
    pub(super) async fn gossip_keys(&self, trust: &Trust) -> Result<Vec<Key>, Refused> {
        let mut keys = Vec::new();
        for id in &trust.gossip_keys {
            let found = self.store.get(format!("{GOSSIP_KEYS}{id}")).await?;
            let text = found.and_then(|found| found.items.get("key").cloned());
            keys.extend(text.and_then(|text| Key::parse(&text).ok()));
        }
        Ok(keys)
    }

    /// Uses a join token once for the agent with this request. An agent that asks again, because it did not
    /// get the response, does not use it again.
    async fn use_token(&self, secret: &[u8], server: bool, csr: &str) -> Result<(), Refusal> {
        let path = join_token::path(&join_token::id(secret));
        for _ in 0..TRIES {
            let found = self.store.get(path.clone()).await?;
            let token = found.as_ref().and_then(|found| {
                let token = StoredToken::read(&found.items)?;
                Some((found.meta.modify_index, token))
            });
            let token = token.filter(|(_, token)| token.matches(secret));
            let unknown = "the join token does not exist, was used or was revoked";
            let (index, mut token) = token.ok_or_else(|| Refusal::Final(unknown.to_owned()))?;
            let refused = |text: String| Err(Refusal::Final(text));
            if token.expires < Timestamp(self.env.clock.wall()) {
                return refused("the join token has expired".to_owned());
            }
            if server != token.server {
                let role = if token.server { "servers" } else { "clients" };
                return refused(format!("the join token is for {role}"));
            }
            let before = token.clone();
            if !token.use_for(csr, Timestamp(self.env.clock.wall())) {
                return refused(unknown.to_owned());
            }
            if token == before {
                return Ok(());
            }
            let (items, lock) = (token.items(), None);
            let put = VariableWrite::Put { items, lock };
            if self.store.write(path.clone(), Some(index), put).await? {
                return Ok(());
            }
        }
        let text = "too many agents use the join token at once";
        Err(Refusal::Later(text.to_owned()))
    }

    async fn decide(
        &self,
        request: JoinRequest,
        caller: JoinCaller,
    ) -> Result<Membership, Refusal> {
        let (role, member, name, csr) = match request {
            JoinRequest::Join {
                secret,
                name,
                server,
                csr,
            } => {
                self.use_token(&secret, server, &csr).await?;
                let role = if server {
                    PeerRole::Server
                } else {
                    PeerRole::Client
                };
                let token = join_token::id(&secret);
                tracing::info!(target: "agent", name, token, ?role, "a new agent has joined");
                (role, MemberName::new(Some(&token), random(&csr)), name, csr)
            }
            JoinRequest::Renew { csr, name } => {
                let known = caller.certified.map_err(Refusal::Final)?;
                let member = known
                    .member
                    .unwrap_or_else(|| MemberName::new(None, random(&csr)));
                // This server may not have heard of it yet.
                let trust = self.store.trust().await?;
                let removed: RemovedAgents = trust.removed.into_iter().collect();
                if removed.includes(&member) {
                    let text = "the agent was removed from the cluster";
                    return Err(Refusal::Final(text.to_owned()));
                }
                (known.role, member, name, csr)
            }
        };
        let owner = Owner {
            role,
            member,
            ips: vec![caller.ip],
        };
        let issued = self.issue(&owner, &csr)?;
        match self.register(&owner, &name).await {
            Ok(()) => Ok(issued),
            Err(error) => Err(Refusal::Later(error_chain(&error))),
        }
    }
}

/// Why a server could not use what the cluster has agreed on.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refused {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Local(#[from] SecureError),
    #[error("an authority of the cluster is missing")]
    NoAuthority,
}

/// The random part of a member's name. It is the same when the agent asks again.
fn random(csr: &str) -> Uuid {
    let hash: [u8; 32] = Sha256::digest(csr).into();
    let (half, _) = hash.split_first_chunk().expect("it has 32 bytes");
    Uuid::from_bytes(*half)
}

impl JoinApi for Issuer {
    fn join(&self, request: JoinRequest, caller: JoinCaller) -> BoxFuture<'_, JoinResponse> {
        async move {
            match self.decide(request, caller).await {
                Ok(member) => JoinResponse::Issued(Box::new(member)),
                Err(Refusal::Final(reason)) => {
                    tracing::warn!(target: "agent", reason, "refused to issue a certificate");
                    JoinResponse::Refused(reason)
                }
                Err(Refusal::Later(reason)) => {
                    tracing::info!(target: "agent", reason, "could not issue a certificate yet");
                    JoinResponse::Later(reason)
                }
            }
        }
        .boxed()
    }
}
