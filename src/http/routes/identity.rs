//! What other programs need to verify the tokens of tasks.

use axum::http::{HeaderValue, Method, header};
use axum::response::Response;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::context::Ctx;
use crate::error::HttpError;
use crate::respond::Meta;
use tumen_model::acl::identity::{KeyAlgorithm, PublicKey};
use tumen_rpc::api::read;

/// How long a copy of the keys may be used: a new key signs tokens as soon as it exists.
const CACHE: HeaderValue = HeaderValue::from_static("max-age=60");

pub(super) async fn well_known(ctx: &Ctx, document: &str) -> Result<Response, HttpError> {
    ctx.allow(&[Method::GET])?;
    match document {
        "jwks.json" => keys(ctx).await,
        "openid-configuration" => discovery(ctx).await,
        _ => Err(HttpError::no_such_path()),
    }
}

async fn keys(ctx: &Ctx) -> Result<Response, HttpError> {
    let reply = ctx.read(read::public_keys()).await?;
    let meta = Meta::from(&reply);
    let keys = reply.value;
    let keys: Vec<Value> = keys.keys.iter().map(key).collect();
    let mut response = ctx.json(&json!({ "keys": keys }), meta)?;
    response.headers_mut().insert(header::CACHE_CONTROL, CACHE);
    Ok(response)
}

/// Tells programs that speak OpenID Connect where the keys are.
async fn discovery(ctx: &Ctx) -> Result<Response, HttpError> {
    let reply = ctx.read(read::public_keys()).await?;
    let issuer = reply.value.issuer;
    if issuer.is_empty() {
        return Err(HttpError::not_found("OIDC Discovery endpoint disabled"));
    }
    let mut response = ctx.plain_json(&json!({
        "issuer": issuer,
        "jwks_uri": format!("{}/.well-known/jwks.json", issuer.trim_end_matches('/')),
        "response_types_supported": ["code"],
        "id_token_signing_alg_values_supported": ["RS256", "EdDSA"],
        "subject_types_supported": ["public"],
    }))?;
    response.headers_mut().insert(header::CACHE_CONTROL, CACHE);
    Ok(response)
}

/// A key as a JSON Web Key.
fn key(key: &PublicKey) -> Value {
    let number = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    match &key.algorithm {
        KeyAlgorithm::Rsa { modulus, exponent } => json!({
            "use": "sig",
            "kty": "RSA",
            "kid": key.id,
            "alg": "RS256",
            "n": number(modulus),
            "e": number(exponent),
        }),
        KeyAlgorithm::Ed25519(bytes) => json!({
            "use": "sig",
            "kty": "OKP",
            "kid": key.id,
            "crv": "Ed25519",
            "alg": "EdDSA",
            "x": number(bytes),
        }),
    }
}
