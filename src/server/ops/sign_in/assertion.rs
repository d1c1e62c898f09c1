//! Proves to a provider that this cluster is the client which is registered there.

use std::path::Path;

use serde_json::json;

use crate::{Ctx, identity, secrets};
use tumen_auth::assertion::{SigningKey, thumbprint};
use tumen_auth::jwt;
use tumen_env::files::disk::read_all;
use tumen_model::acl::client_assertion::{AssertionKey, ClientAssertion, PrivateKey};
use tumen_model::acl::sign_in::AuthConfig;
use tumen_rpc::api::ApiError;

/// How long a token is valid, in seconds.
const TTL: i64 = 300;

/// Why the configuration cannot work, if so.
pub(super) fn error(config: &AuthConfig) -> Option<String> {
    let assertion = config.assertion.as_ref()?;
    let (algorithm, known) = (&assertion.algorithm, assertion.algorithms());
    if !algorithm.is_empty() && !known.contains(&algorithm.as_str()) {
        let known = known.join(", ");
        return Some(format!(
            "KeyAlgorithm must be one of {known} for this KeySource"
        ));
    }
    let own = ["alg", "typ", "kid"];
    if let Some(name) = own
        .iter()
        .find(|name| assertion.headers.contains_key(**name))
    {
        return Some(format!("ExtraHeaders must not have {name}"));
    }
    match &assertion.key {
        AssertionKey::Cluster => None,
        AssertionKey::ClientSecret => {
            let missing = config.client_secret.0.is_empty();
            missing.then(|| "OIDCClientSecret is missing".to_string())
        }
        AssertionKey::Private(key) => key_error(assertion, key),
    }
}

fn key_error(assertion: &ClientAssertion, key: &PrivateKey) -> Option<String> {
    let has = |texts: &[&String]| texts.iter().filter(|text| !text.is_empty()).count();
    if has(&[&key.pem.0, &key.pem_file]) != 1 {
        return Some("PrivateKey needs either PemKey or PemKeyFile".to_string());
    }
    if has(&[&key.id, &key.certificate, &key.certificate_file]) != 1 {
        return Some("PrivateKey needs one of KeyID, PemCert and PemCertFile".to_string());
    }
    let headers: &[&str] = match key.id.as_str() {
        "" => &["x5t#S256", "x5t"],
        _ => &["kid"],
    };
    if !key.id_header.is_empty() && !headers.contains(&key.id_header.as_str()) {
        let headers = headers.join(" or ");
        return Some(format!("KeyIDHeader must be {headers} for this PrivateKey"));
    }
    let files = [&key.pem_file, &key.certificate_file];
    let relative = |path: &&&String| !path.is_empty() && !Path::new(path).is_absolute();
    if let Some(path) = files.iter().find(relative) {
        return Some(format!("{path} is not an absolute path"));
    }
    if !key.certificate.is_empty()
        && let Err(error) = thumbprint("x5t", &key.certificate)
    {
        return Some(format!("PemCert: {error}"));
    }
    let signing = || SigningKey::rsa(algorithm(assertion), &key.pem.0).err();
    let error = (!key.pem.0.is_empty()).then(signing).flatten()?;
    Some(format!("PemKey: {error}"))
}

fn algorithm(assertion: &ClientAssertion) -> &str {
    match assertion.algorithm.as_str() {
        "" => assertion.algorithms()[0],
        given => given,
    }
}

/// A new token for the provider.
pub(super) async fn sign(
    ctx: &Ctx,
    config: &AuthConfig,
    assertion: &ClientAssertion,
) -> Result<String, ApiError> {
    let audience = match assertion.audiences.as_slice() {
        [] => json!(config.discovery_url),
        [one] => json!(one),
        several => json!(several),
    };
    let now = identity::seconds(ctx.now());
    let claims = json!({
        "iss": config.client_id,
        "sub": config.client_id,
        "aud": audience,
        "iat": now,
        "nbf": now,
        "exp": now + TTL,
        "jti": ctx.env.entropy.uuid(),
    });
    let mut header = assertion.headers.clone();
    let mut set = |name: &str, value: String| header.insert(name.to_string(), value);
    set("typ", "JWT".to_string());
    set("alg", algorithm(assertion).to_string());
    let unusable = |error| ApiError::Unavailable(format!("OIDCClientAssertion: {error}"));
    let key = match &assertion.key {
        AssertionKey::Cluster => {
            let key = secrets::active_key(ctx).await?;
            let own = secrets::algorithm(&key);
            if !assertion.algorithm.is_empty() && assertion.algorithm != own {
                return Err(unusable(format!(
                    "the cluster signs with {own}: with server.oidc_issuer, its next root key has \
                     RS256"
                )));
            }
            set("alg", own.to_string());
            set("kid", key.id.to_string());
            return Ok(jwt::encode(&header, &claims, |message| {
                secrets::sign(&key, message)
            }));
        }
        AssertionKey::ClientSecret => {
            SigningKey::secret(algorithm(assertion), &config.client_secret.0)
        }
        AssertionKey::Private(key) => {
            let (name, id) = key_id(ctx, key).await.map_err(unusable)?;
            set(name, id);
            let pem = given_or_file(ctx, &key.pem.0, &key.pem_file).await;
            SigningKey::rsa(algorithm(assertion), &pem.map_err(unusable)?)
        }
    };
    let key = key.map_err(unusable)?;
    Ok(jwt::encode(&header, &claims, |message| key.sign(message)))
}

/// The header by which the provider finds the public key.
async fn key_id<'k>(ctx: &Ctx, key: &'k PrivateKey) -> Result<(&'k str, String), String> {
    if !key.id.is_empty() {
        return Ok(("kid", key.id.clone()));
    }
    let header = match key.id_header.as_str() {
        "" => "x5t#S256",
        given => given,
    };
    let certificate = given_or_file(ctx, &key.certificate, &key.certificate_file).await?;
    Ok((header, thumbprint(header, &certificate)?))
}

/// A text, or that in a file on this server.
async fn given_or_file(ctx: &Ctx, given: &str, path: &str) -> Result<String, String> {
    if !given.is_empty() {
        return Ok(given.to_string());
    }
    let read = read_all(&*ctx.env.disk, Path::new(path)).await;
    let read = read.map_err(|error| format!("could not read {path}: {error}"))?;
    Ok(String::from_utf8_lossy(&read).into_owned())
}
