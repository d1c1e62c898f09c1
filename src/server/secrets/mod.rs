//! Root keys, which encrypt the variables, tokens and client secrets in the replicated state.
//!
//! The state knows only the ids of the keys; each server has the keys themselves in its
//! [`Keystore`]. The leader gives a new key to the other servers, and uses it when a quorum has it,
//! so every later leader can get it. A server that lacks a key fetches it from the others.

pub(crate) mod acl;
mod cipher;
mod keystore;
mod signing;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::Ctx;
use cipher::Owner;
pub use keystore::Keystore;
pub(super) use signing::{algorithm, authenticate, mesh_seed, public_key, sign, verify};
use tumen_model::cluster::root_key::{RootKey, RootKeyMeta, RootKeyState};
use tumen_model::error_chain;
use tumen_model::variable::{Items, SealedItems};
use tumen_model::{Level, MemberStatus, Namespace, RequestId, Timestamp};
use tumen_rpc::api::ApiError;
use tumen_rpc::{fetch_root_key, send_root_key};
use tumen_state::tables::variable::StoredVariable;
use tumen_state::variable_command::RootKeyChange;
use tumen_state::{Change, Command, Key, Table};

/// How long another server may take to send or store a key.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a key that no other server had is not asked for again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The root keys of this server, and how to get others.
pub(crate) struct Secrets {
    pub keystore: Keystore,
    /// Held by writers of variables. The leader holds all of it to be sure that nobody still writes
    /// with an old key.
    pub writing: tokio::sync::RwLock<()>,
    /// Held while the leader creates a key.
    creating: tokio::sync::Mutex<()>,
    /// Held while keys are fetched, so that many readers ask only once.
    fetching: tokio::sync::Mutex<()>,
    /// When a key was last not found on any server.
    not_found: Mutex<BTreeMap<Uuid, Instant>>,
}

/// Another server of the cluster.
struct Peer {
    name: String,
    addr: SocketAddr,
    voter: bool,
    alive: bool,
}

/// What a new root key is for.
#[derive(Clone, Copy)]
pub(super) struct NewKey {
    /// A retried request creates the key once.
    pub request: Option<RequestId>,
    /// `None`: the key is active at once.
    pub publish_at: Option<Timestamp>,
    /// Whether to encrypt everything again.
    pub reencrypt: bool,
    /// Whether it is only needed if there is no active key.
    pub only_first: bool,
}

impl Secrets {
    pub fn new(keystore: Keystore) -> Self {
        Self {
            keystore,
            writing: tokio::sync::RwLock::default(),
            creating: tokio::sync::Mutex::default(),
            fetching: tokio::sync::Mutex::default(),
            not_found: Mutex::default(),
        }
    }
}

/// Encrypts items with the active root key.
pub(super) async fn seal(
    ctx: &Ctx,
    namespace: &Namespace,
    path: &str,
    items: &Items,
) -> Result<SealedItems, ApiError> {
    let key = active_key(ctx).await?;
    let owner = Owner { namespace, path };
    Ok(cipher::seal(&key, &*ctx.env.entropy, owner, items))
}

/// Decrypts the items of a variable.
pub(super) async fn open(ctx: &Ctx, stored: &StoredVariable) -> Result<Items, ApiError> {
    let (path, id) = (&stored.meta.path, stored.items.key);
    let key = key(ctx, id).await.ok_or_else(|| {
        ApiError::Unavailable(format!(
            "variable {path:?} cannot be decrypted: {}",
            missing_key(id)
        ))
    })?;
    let owner = Owner {
        namespace: &stored.meta.namespace,
        path,
    };
    cipher::open(&key, owner, &stored.items).ok_or_else(|| {
        ApiError::Unavailable(format!(
            "variable {path:?} is damaged: root key {id} does not decrypt it"
        ))
    })
}

fn missing_key(id: Uuid) -> String {
    format!(
        "no server that responds has root key {id}; copy the file {id}.key from a backup into \
         server/keystore/ in the data directory of a server"
    )
}

/// The key that encrypts new data. The first one is created when it is needed.
pub(super) async fn active_key(ctx: &Ctx) -> Result<RootKey, ApiError> {
    let active = match ctx.snapshot().active_root_key() {
        Some(active) => active,
        None => {
            let first = NewKey {
                request: None,
                publish_at: None,
                reencrypt: false,
                only_first: true,
            };
            create_key(ctx, first).await?
        }
    };
    key(ctx, active.id).await.ok_or_else(|| {
        ApiError::Unavailable(format!(
            "there is no key to encrypt and sign with: {}, or create a new key with `operator root \
             keyring rotate -now`",
            missing_key(active.id)
        ))
    })
}

/// A key from this server, or else from another one.
pub(super) async fn key(ctx: &Ctx, id: Uuid) -> Option<RootKey> {
    if let Some(key) = ctx.secrets.keystore.get(id).await {
        return Some(key);
    }
    let _lock = ctx.secrets.fetching.lock().await;
    if let Some(key) = ctx.secrets.keystore.get(id).await {
        return Some(key);
    }
    let now = ctx.env.clock.now();
    let asked = ctx.secrets.not_found.lock().get(&id).copied();
    if asked.is_some_and(|at| now < at + RETRY_INTERVAL) {
        return None;
    }
    let Some(key) = fetch(ctx, id).await else {
        ctx.secrets.not_found.lock().insert(id, now);
        return None;
    };
    ctx.secrets.not_found.lock().remove(&id);
    if let Err(error) = ctx.secrets.keystore.add(key.clone()).await {
        let error = &error as &dyn std::error::Error;
        tracing::error!(target: "server", key = %id, error, "could not store a root key");
    }
    Some(key)
}

/// Asks all other servers for a key; returns the first response that has it.
async fn fetch(ctx: &Ctx, id: Uuid) -> Option<RootKey> {
    let pool = &ctx.cluster.as_ref()?.pool;
    let peers = peers(ctx);
    let asked = peers
        .iter()
        .map(|peer| fetch_root_key(pool, peer.addr, id, PEER_TIMEOUT));
    let mut responses: FuturesUnordered<_> = asked.collect();
    while let Some(response) = responses.next().await {
        match response {
            Ok(Some(key)) if key.id == id => return Some(key),
            Ok(_) => {}
            Err(error) => tracing::debug!(target: "server", key = %id, %error, "no root key"),
        }
    }
    None
}

/// The other servers in the Raft cluster, with their current addresses.
fn peers(ctx: &Ctx) -> Vec<Peer> {
    let Some(cluster) = &ctx.cluster else {
        return Vec::new();
    };
    let (own, members) = (cluster.consensus.id().0, cluster.members.borrow().clone());
    let others = ctx.raft.view().servers.into_iter().filter(|s| s.id != own);
    let peer = |server: tumen_rpc::api::RaftServer| {
        let member = members.get(&server.id);
        Peer {
            addr: member.map_or(server.addr, |m| m.record.rpc_addr),
            alive: member.is_some_and(|m| m.status == MemberStatus::Alive),
            name: server.name,
            voter: server.voter,
        }
    };
    others.map(peer).collect()
}

/// Creates a key, gives it to the other servers, then lets the cluster use it.
pub(super) async fn create_key(ctx: &Ctx, new: NewKey) -> Result<RootKeyMeta, ApiError> {
    let _lock = ctx.secrets.creating.lock().await;
    let view = ctx.snapshot();
    if view.level() < Level::VARIABLES {
        return Err(ctx.needs_level(Level::VARIABLES));
    }
    if let Some(active) = view.active_root_key().filter(|_| new.only_first) {
        return Ok(active);
    }
    let mut secret = [0; 32];
    ctx.env.entropy.fill(&mut secret);
    // Programs that find the keys by their issuer often accept only RSA. Such a key takes a second.
    let rsa = if ctx.identities.issuer.is_empty() {
        Vec::new()
    } else {
        let entropy = ctx.env.entropy.clone();
        let made = ctx.env.run_cpu_bound("RSA key", move || entropy.rsa_key());
        let made = made.await;
        made.map_err(|error| ApiError::Unavailable(error.to_string()))?
    };
    let key = RootKey {
        id: ctx.env.entropy.uuid(),
        secret,
        rsa,
    };
    share(ctx, &key).await?;
    let meta = RootKeyMeta {
        id: key.id,
        state: match new.publish_at {
            Some(_) => RootKeyState::Prepublished,
            None => RootKeyState::Active,
        },
        create_time: ctx.now(),
        publish_time: new.publish_at.unwrap_or(Timestamp::UNSET),
        create_index: 0,
        modify_index: 0,
    };
    let change = RootKeyChange::Add {
        key: meta,
        reencrypt: new.reencrypt,
        only_first: new.only_first,
    };
    let command = Command {
        request: new.request,
        ..Command::new(ctx.now(), Change::ChangeRootKey(change))
    };
    ctx.raft.propose(command).await?;
    tracing::info!(target: "server", key = %key.id, state = meta.state.as_str(), "root key created");
    let view = ctx.snapshot();
    let stored = view.root_keys().find(|stored| stored.id == key.id).copied();
    // Another leader may have created the first key meanwhile, or this was a retried request.
    Ok(stored.or_else(|| view.active_root_key()).unwrap_or(meta))
}

/// Stores a key on this server and the others. Fails unless a quorum has it, so that no failover
/// loses it; servers that do not respond fetch it later.
async fn share(ctx: &Ctx, key: &RootKey) -> Result<(), ApiError> {
    let stored = ctx.secrets.keystore.add(key.clone()).await;
    stored.map_err(|error| {
        let cause = error_chain(&error);
        ApiError::Unavailable(format!("could not store a new root key: {cause}"))
    })?;
    let Some(cluster) = &ctx.cluster else {
        return Ok(());
    };
    let peers = peers(ctx);
    let send = async |peer: &Peer| {
        let sent = send_root_key(&cluster.pool, peer.addr, key.clone(), PEER_TIMEOUT).await;
        sent.map_err(|error| format!("{}: {error}", peer.name))
    };
    // A server that gossip reports as failed would only delay the others.
    let sent = peers.iter().filter(|peer| peer.alive).map(async |peer| {
        let sent = send(peer).await;
        (peer.voter, sent)
    });
    let sent = futures_util::future::join_all(sent).await;
    let voters = 1 + peers.iter().filter(|peer| peer.voter).count();
    let have = 1 + sent
        .iter()
        .filter(|(voter, sent)| *voter && sent.is_ok())
        .count();
    let errors: Vec<String> = sent
        .into_iter()
        .filter_map(|(_, sent)| sent.err())
        .collect();
    if have <= voters / 2 {
        return Err(ApiError::Unavailable(format!(
            "only {have} of {voters} servers could store a new root key: {}",
            errors.join(", ")
        )));
    }
    if !errors.is_empty() {
        let errors = errors.join(", ");
        tracing::warn!(target: "server", key = %key.id, errors, "some servers have no copy of a new root key yet");
    }
    Ok(())
}

/// Keeps the keys of this server equal to those of the cluster: fetches missing ones, and deletes
/// those that are removed. Runs on every server.
pub(super) async fn sync_keys(ctx: Arc<Ctx>) {
    let clock = ctx.env.clock.clone();
    let watcher = ctx.raft.store().watch([Key::Table(Table::RootKeys)]);
    let mut known: BTreeSet<Uuid> = BTreeSet::new();
    loop {
        let wanted: BTreeSet<Uuid> = ctx.snapshot().root_keys().map(|key| key.id).collect();
        for removed in known.difference(&wanted) {
            ctx.secrets.keystore.remove(*removed).await;
        }
        let mut complete = true;
        for id in &wanted {
            complete &= key(&ctx, *id).await.is_some();
        }
        known = wanted;
        let retry = async {
            if complete {
                std::future::pending::<()>().await;
            }
            clock.sleep(RETRY_INTERVAL * 5).await;
        };
        tokio::select! {
            biased;
            () = watcher.changed() => {}
            () = retry => {}
        }
    }
}
