//! Encrypts the secrets of tokens and auth methods before they enter the log.
//!
//! A token is recognized by the digest of its secret, so it works without its root key. The
//! encrypted secret is only for those who may read it back. Before format level 6 nothing is
//! encrypted; [`reseal`] catches up.

use bytes::Bytes;
use uuid::Uuid;

use super::cipher::{self, Owner};
use super::{active_key, key, missing_key};
use crate::Ctx;
use tumen_model::acl::sign_in::AuthMethod;
use tumen_model::acl::{AclObjects, AclToken};
use tumen_model::cluster::root_key::RootKeyState;
use tumen_model::variable::{Items, SealedItems};
use tumen_model::{Level, Namespace, Secret};
use tumen_rpc::api::ApiError;
use tumen_state::acl_command::AclChange;
use tumen_state::{Change, Snapshot};

/// How many tokens one command encrypts again.
const BATCH: usize = 1000;
/// The item with the secret of a token.
const SECRET: &str = "secret";

fn is_supported(view: &Snapshot) -> bool {
    view.level() >= Level::CLUSTER_ACL
}

/// No variable is in this namespace.
fn no_namespace() -> Namespace {
    Namespace::from("#acl")
}

async fn seal_items(ctx: &Ctx, path: &str, items: &Items) -> Result<SealedItems, ApiError> {
    let (key, namespace) = (active_key(ctx).await?, &no_namespace());
    let owner = Owner { namespace, path };
    Ok(cipher::seal(&key, &*ctx.env.entropy, owner, items))
}

async fn open_items(ctx: &Ctx, path: &str, sealed: &SealedItems) -> Option<Items> {
    // A key that the cluster does not have would be looked for on all servers.
    ctx.snapshot()
        .root_keys()
        .find(|key| key.id == sealed.key)?;
    let (key, namespace) = (key(ctx, sealed.key).await?, &no_namespace());
    cipher::open(&key, Owner { namespace, path }, sealed)
}

/// Replaces a secret by its digest. Without a root key only that is kept: who has lost the keys needs
/// a token to make new ones.
async fn seal_secret(ctx: &Ctx, secret: &mut Secret, sealed: &mut Option<SealedItems>) {
    if sealed.is_some() || !is_supported(&ctx.snapshot()) {
        return;
    }
    let items = Items([(SECRET.to_owned(), secret.0.to_string())].into());
    *secret = secret.digest();
    let encrypted = seal_items(ctx, &secret.0.to_string(), &items).await;
    *sealed = Some(encrypted.unwrap_or_else(|error| {
        tracing::warn!(target: "server", %error, "the secret of a token cannot be read back");
        SealedItems {
            key: Uuid::nil(),
            bytes: Bytes::new(),
        }
    }));
}

/// Undoes [`seal_secret`], if the root key is there or the secret is the `known` one.
async fn open_secret(
    ctx: &Ctx,
    secret: &mut Secret,
    sealed: &mut Option<SealedItems>,
    known: Option<Secret>,
) {
    let Some(encrypted) = sealed else {
        return;
    };
    let mut found = known.filter(|known| known.digest() == *secret);
    if found.is_none() {
        let items = open_items(ctx, &secret.0.to_string(), encrypted).await;
        found = items.and_then(|items| items.get(SECRET)?.parse().ok().map(Secret));
    }
    if let Some(found) = found {
        (*secret, *sealed) = (found, None);
    }
}

pub(crate) async fn seal_token(ctx: &Ctx, token: &mut AclToken) {
    seal_secret(ctx, &mut token.secret, &mut token.sealed).await;
}

/// Decrypts the secret of a token. It stays sealed if its root key is lost.
pub(crate) async fn open_token(ctx: &Ctx, token: &mut AclToken, known: Option<Secret>) {
    open_secret(ctx, &mut token.secret, &mut token.sealed, known).await;
}

pub(crate) async fn seal_method(ctx: &Ctx, method: &mut AuthMethod) -> Result<(), ApiError> {
    let secrets = method.secrets().into_iter();
    let items = Items(secrets.map(|(n, s)| (n.to_owned(), s.clone())).collect());
    if method.sealed.is_none() && !items.is_empty() && is_supported(&ctx.snapshot()) {
        let sealed = seal_items(ctx, &method.name, &items).await?;
        *method = method.clone().redacted();
        method.sealed = Some(sealed);
    }
    Ok(())
}

pub(crate) async fn open_method(ctx: &Ctx, method: &mut AuthMethod) -> Result<(), ApiError> {
    let Some(sealed) = &method.sealed else {
        return Ok(());
    };
    let items = open_items(ctx, &method.name, sealed).await.ok_or_else(|| {
        let (name, cause) = (&method.name, missing_key(sealed.key));
        ApiError::Unavailable(format!(
            "the secrets of auth method {name:?} cannot be decrypted: {cause}, or set them again"
        ))
    })?;
    for (name, secret) in method.secrets() {
        *secret = items.get(name).cloned().unwrap_or_default();
    }
    method.sealed = None;
    Ok(())
}

/// Encrypts all secrets of a change. Returns that of its token, if it has one.
pub(crate) async fn seal(ctx: &Ctx, change: &mut AclChange) -> Result<Option<Secret>, ApiError> {
    let (secret, sealed) = match change {
        AclChange::Bootstrap { token, .. } | AclChange::PutToken(token) => {
            (&mut token.secret, &mut token.sealed)
        }
        AclChange::PutOneTimeToken(token) => (&mut token.secret, &mut token.sealed),
        AclChange::PutAuthMethod(method) => return seal_method(ctx, method).await.map(|()| None),
        AclChange::PutPolicy(_)
        | AclChange::PutRole(_)
        | AclChange::TakeOneTimeToken(_)
        | AclChange::Delete(_)
        | AclChange::PutBindingRule(_)
        | AclChange::SetEnabled(_)
        | AclChange::Reseal { .. } => return Ok(None),
    };
    let plain = *secret;
    seal_secret(ctx, secret, sealed).await;
    Ok(Some(plain))
}

/// Decrypts the secret of a single token in a response. Lists show no secrets.
pub(crate) async fn open(ctx: &Ctx, objects: &mut AclObjects, known: Option<Secret>) {
    match objects {
        AclObjects::Token(Some(token)) => open_token(ctx, token, known).await,
        AclObjects::OneTimeToken(token) => {
            open_secret(ctx, &mut token.secret, &mut token.sealed, known).await;
        }
        _ => {}
    }
}

/// The tokens and auth methods that are plain, or encrypted with a root key that is being replaced.
fn outdated(view: &Snapshot) -> (Vec<AclToken>, Vec<AuthMethod>) {
    let is_old = |sealed: &Option<SealedItems>| match sealed {
        Some(sealed) => {
            let mut keys = view.root_keys();
            keys.any(|key| key.id == sealed.key && key.state == RootKeyState::Rekeying)
        }
        None => is_supported(view),
    };
    let tokens = view.acl().tokens().filter(|token| is_old(&token.sealed));
    let methods = view.acl().auth_methods().filter(|m| is_old(&m.sealed));
    let mut methods: Vec<_> = methods.map(|method| (**method).clone()).collect();
    methods.retain_mut(|method| !method.secrets().is_empty());
    (tokens.map(|token| (**token).clone()).collect(), methods)
}

/// Whether [`reseal`] has something to do.
pub(crate) fn needs_reseal(view: &Snapshot) -> bool {
    let (tokens, methods) = outdated(view);
    !tokens.is_empty() || !methods.is_empty()
}

/// Encrypts the [`outdated`] objects with the active root key.
pub(crate) async fn reseal(ctx: &Ctx) -> Result<(), ApiError> {
    let _writing = ctx.secrets.writing.read().await;
    active_key(ctx).await?;
    let (old_tokens, old_methods) = outdated(&ctx.snapshot());
    let (mut tokens, mut methods, mut failure) = (Vec::new(), Vec::new(), Ok(()));
    for mut token in old_tokens {
        open_token(ctx, &mut token, None).await;
        match &token.sealed {
            Some(sealed) => failure = Err(ApiError::Unavailable(missing_key(sealed.key))),
            None => {
                seal_token(ctx, &mut token).await;
                tokens.push(token);
            }
        }
    }
    for mut method in old_methods {
        match open_method(ctx, &mut method).await {
            Err(error) => failure = Err(error),
            Ok(()) => {
                seal_method(ctx, &mut method).await?;
                methods.push(method);
            }
        }
    }
    while !tokens.is_empty() || !methods.is_empty() {
        let change = AclChange::Reseal {
            tokens: tokens.split_off(tokens.len().saturating_sub(BATCH)),
            methods: std::mem::take(&mut methods),
        };
        ctx.propose(Change::ChangeAcl(Box::new(change))).await?;
    }
    failure
}
