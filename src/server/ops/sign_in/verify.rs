//! Verifies the tokens of identity providers.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::documents::{AGE_MAX, AGE_MAX_INCOMPLETE, document};
use crate::Ctx;
use tumen_auth::claims::{self, Expected};
use tumen_auth::jwk::{self, PublicKey};
use tumen_auth::jwt::{Algorithm, Jwt, JwtError};
use tumen_model::acl::sign_in::AuthConfig;
use tumen_rpc::api::ApiError;

/// What a provider says about itself at `.well-known/openid-configuration`.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Provider {
    pub(super) issuer: String,
    jwks_uri: String,
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    pub(super) userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

impl Provider {
    pub(super) async fn find(ctx: &Ctx, config: &AuthConfig) -> Result<Self, ApiError> {
        let base = config.discovery_url.trim_end_matches('/');
        let url = format!("{base}/.well-known/openid-configuration");
        let found = document(ctx, &url, &config.discovery_authorities, AGE_MAX).await?;
        let found = serde_json::from_slice(&found);
        let found: Self =
            found.map_err(|error| ApiError::Unavailable(format!("{url} is not valid: {error}")))?;
        if found.issuer.trim_end_matches('/') != base {
            let text = format!("{url} is for another issuer: {}", found.issuer);
            return Err(ApiError::Unavailable(text));
        }
        Ok(found)
    }

    /// The address of an endpoint that not all providers have.
    pub(super) fn endpoint<'a>(
        &'a self,
        url: Option<&'a String>,
        name: &str,
    ) -> Result<&'a str, ApiError> {
        let url = url.map(String::as_str);
        url.ok_or_else(|| ApiError::Unavailable(format!("{} has no {name} endpoint", self.issuer)))
    }

    /// Whether clients may identify themselves with HTTP's basic authentication, the default.
    pub(super) fn accepts_basic(&self) -> bool {
        let methods = self.token_endpoint_auth_methods_supported.as_ref();
        methods.is_none_or(|all| all.iter().any(|one| one == "client_secret_basic"))
    }
}

/// Where the public keys are.
enum Keys<'a> {
    Here(Vec<PublicKey>),
    At(&'a str, &'a [String]),
}

fn refused(error: impl std::fmt::Display) -> ApiError {
    ApiError::BadRequest(format!("the token {error}"))
}

/// Returns the claims of a token that somebody signs in with.
pub(super) async fn jwt(
    ctx: &Ctx,
    config: &AuthConfig,
    text: &str,
) -> Result<Map<String, Value>, ApiError> {
    let mut expected = Expected {
        issuers: config.issuers.clone(),
        audiences: config.audiences.clone(),
        leeway: config.leeway,
        nonce: None,
    };
    if !config.discovery_url.is_empty() {
        // Nothing is requested for a token that is refused anyway.
        checked(ctx, config, text, &expected)?;
        let provider = Provider::find(ctx, config).await?;
        expected.issuers = vec![provider.issuer];
        let keys = Keys::At(&provider.jwks_uri, &config.discovery_authorities);
        return signed(ctx, config, text, &expected, keys).await;
    }
    let authority = match config.jwks_authority.as_str() {
        "" => &[],
        _ => std::slice::from_ref(&config.jwks_authority),
    };
    let keys = if config.jwks_url.is_empty() {
        let keys = config.public_keys.iter().map(|key| jwk::from_pem(key));
        Keys::Here(keys.collect::<Result<_, _>>().map_err(ApiError::Refused)?)
    } else {
        Keys::At(&config.jwks_url, authority)
    };
    signed(ctx, config, text, &expected, keys).await
}

/// Returns the claims of an ID token, which a provider has given for this attempt to sign in.
pub(super) async fn id_token(
    ctx: &Ctx,
    config: &AuthConfig,
    provider: &Provider,
    text: &str,
    nonce: &str,
) -> Result<Map<String, Value>, ApiError> {
    let expected = Expected {
        issuers: vec![provider.issuer.clone()],
        audiences: vec![config.client_id.clone()],
        leeway: config.leeway,
        nonce: Some(nonce.to_string()),
    };
    let keys = Keys::At(&provider.jwks_uri, &config.discovery_authorities);
    let claims = signed(ctx, config, text, &expected, keys).await?;
    let bound = Expected {
        audiences: config.audiences.clone(),
        issuers: config.issuers.clone(),
        leeway: config.leeway,
        nonce: None,
    };
    claims::check(&claims, &bound, ctx.now()).map_err(refused)?;
    Ok(claims)
}

/// Reads a token and checks everything but its signature.
fn checked<'t>(
    ctx: &Ctx,
    config: &AuthConfig,
    text: &'t str,
    expected: &Expected,
) -> Result<(Jwt<'t>, Vec<Algorithm>), ApiError> {
    let allowed = config.algorithms.iter();
    let mut allowed: Vec<_> = allowed.filter_map(|name| Algorithm::named(name)).collect();
    if config.algorithms.is_empty() {
        allowed.push(Algorithm::Rs256);
    }
    let jwt = Jwt::parse(text.trim()).map_err(refused)?;
    jwt.algorithm(&allowed).map_err(refused)?;
    claims::check(&jwt.claims, expected, ctx.now()).map_err(refused)?;
    Ok((jwt, allowed))
}

/// Verifies a token and returns its claims.
async fn signed(
    ctx: &Ctx,
    config: &AuthConfig,
    text: &str,
    expected: &Expected,
    keys: Keys<'_>,
) -> Result<Map<String, Value>, ApiError> {
    let (jwt, allowed) = checked(ctx, config, text, expected)?;
    let (url, authorities) = match keys {
        Keys::Here(keys) => {
            jwt.verify(&allowed, &keys).map_err(refused)?;
            return Ok(jwt.claims);
        }
        Keys::At(url, authorities) => (url, authorities),
    };
    let fetch = async |age| {
        let found = document(ctx, url, authorities, age).await?;
        let keys = jwk::from_jwks(&found);
        keys.map_err(|error| ApiError::Unavailable(format!("{url}: {error}")))
    };
    let verified = match jwt.verify(&allowed, &fetch(AGE_MAX).await?) {
        // The provider may have a new key.
        Err(JwtError::UnknownKey) => jwt.verify(&allowed, &fetch(AGE_MAX_INCOMPLETE).await?),
        verified => verified,
    };
    verified.map_err(refused)?;
    Ok(jwt.claims)
}
