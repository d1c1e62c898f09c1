//! Auth methods and binding rules.

use super::acl::hash;
use crate::sign_in as dto;
use crate::time::{DurationString, Rfc3339Time};
use tumen_model::acl::client_assertion::{AssertionKey, ClientAssertion, PrivateKey};
use tumen_model::acl::sign_in::{AuthConfig, AuthMethod, BindingRule, Leeway, SecretText};

pub fn auth_method(method: &AuthMethod) -> dto::AuthMethod {
    dto::AuthMethod {
        max_token_ttl: DurationString(method.ttl),
        name: method.name.clone(),
        kind: method.kind.as_str().to_string(),
        token_locality: if method.global { "global" } else { "local" }.to_string(),
        token_name_format: method.token_name.clone(),
        default: method.is_default,
        config: Some(auth_config(&method.config)),
        create_time: Rfc3339Time(method.create_time),
        modify_time: Rfc3339Time(method.modify_time),
        create_index: method.create_index,
        modify_index: method.modify_index,
    }
}

pub fn auth_method_stub(method: &AuthMethod) -> dto::AuthMethodStub {
    let config = serde_json::to_string(&auth_config(&method.config)).unwrap_or_default();
    let texts = [
        &*method.name,
        method.kind.as_str(),
        &*method.token_name,
        &*config,
    ];
    dto::AuthMethodStub {
        create_index: method.create_index,
        default: method.is_default,
        hash: hash(texts),
        modify_index: method.modify_index,
        name: method.name.clone(),
        kind: method.kind.as_str().to_string(),
    }
}

fn auth_config(config: &AuthConfig) -> dto::AuthMethodConfig {
    let config = config.clone();
    dto::AuthMethodConfig {
        jwt_validation_pub_keys: config.public_keys,
        jwks_url: config.jwks_url,
        jwks_ca_cert: config.jwks_authority,
        oidc_discovery_url: config.discovery_url,
        oidc_client_id: config.client_id,
        oidc_client_secret: config.client_secret.0,
        oidc_client_assertion: config.assertion.map(client_assertion),
        oidc_enable_pkce: Some(config.pkce),
        oidc_disable_user_info: config.without_user_info,
        oidc_scopes: config.scopes,
        bound_audiences: config.audiences,
        bound_issuer: config.issuers,
        allowed_redirect_uris: config.redirects,
        discovery_ca_pem: config.discovery_authorities,
        signing_algs: config.algorithms,
        expiration_leeway: dto::SignedDuration(config.leeway.expiration),
        not_before_leeway: dto::SignedDuration(config.leeway.not_before),
        clock_skew_leeway: dto::SignedDuration(config.leeway.clock_skew),
        claim_mappings: config.claims,
        list_claim_mappings: config.list_claims,
        verbose_logging: config.verbose,
    }
}

fn client_assertion(assertion: ClientAssertion) -> dto::ClientAssertion {
    let (key_source, private_key) = match assertion.key {
        AssertionKey::Cluster => ("nomad", None),
        AssertionKey::ClientSecret => ("client_secret", None),
        AssertionKey::Private(key) => ("private_key", Some(*key)),
    };
    dto::ClientAssertion {
        audience: assertion.audiences,
        extra_headers: assertion.headers,
        key_algorithm: assertion.algorithm,
        key_source: key_source.to_string(),
        private_key: private_key.map(|key| dto::AssertionKey {
            key_id: key.id,
            key_id_header: key.id_header,
            pem_cert: key.certificate,
            pem_cert_file: key.certificate_file,
            pem_key: key.pem.0,
            pem_key_file: key.pem_file,
        }),
    }
}

/// `None` if the request leaves everything empty.
fn client_assertion_of(given: dto::ClientAssertion) -> Result<Option<ClientAssertion>, String> {
    if given == dto::ClientAssertion::default() {
        return Ok(None);
    }
    let key = match (given.key_source.as_str(), given.private_key) {
        ("nomad", None) => AssertionKey::Cluster,
        ("client_secret", None) => AssertionKey::ClientSecret,
        ("private_key", Some(key)) => AssertionKey::Private(Box::new(PrivateKey {
            pem: SecretText(key.pem_key),
            pem_file: key.pem_key_file,
            id_header: key.key_id_header,
            id: key.key_id,
            certificate: key.pem_cert,
            certificate_file: key.pem_cert_file,
        })),
        ("private_key", None) => return Err("PrivateKey is missing".to_string()),
        ("nomad" | "client_secret", Some(_)) => {
            return Err("PrivateKey needs the KeySource private_key".to_string());
        }
        (other, _) => {
            return Err(format!(
                "KeySource must be nomad, private_key or client_secret, not \"{other}\""
            ));
        }
    };
    Ok(Some(ClientAssertion {
        audiences: given.audience,
        key,
        algorithm: given.key_algorithm,
        headers: given.extra_headers,
    }))
}

/// The configuration in a request.
pub fn auth_config_of(config: dto::AuthMethodConfig) -> Result<AuthConfig, String> {
    let assertion = config.oidc_client_assertion.map(client_assertion_of);
    let assertion = assertion.transpose();
    let assertion = assertion.map_err(|error| format!("OIDCClientAssertion: {error}"))?;
    Ok(AuthConfig {
        assertion: assertion.flatten(),
        public_keys: config.jwt_validation_pub_keys,
        jwks_url: config.jwks_url,
        jwks_authority: config.jwks_ca_cert,
        discovery_url: config.oidc_discovery_url,
        discovery_authorities: config.discovery_ca_pem,
        client_id: config.oidc_client_id,
        client_secret: SecretText(config.oidc_client_secret),
        pkce: config.oidc_enable_pkce.unwrap_or(true),
        without_user_info: config.oidc_disable_user_info,
        scopes: config.oidc_scopes,
        audiences: config.bound_audiences,
        issuers: config.bound_issuer,
        redirects: config.allowed_redirect_uris,
        algorithms: config.signing_algs,
        leeway: Leeway {
            expiration: config.expiration_leeway.0,
            not_before: config.not_before_leeway.0,
            clock_skew: config.clock_skew_leeway.0,
        },
        claims: config.claim_mappings,
        list_claims: config.list_claim_mappings,
        verbose: config.verbose_logging,
    })
}

pub fn binding_rule(rule: &BindingRule) -> dto::BindingRule {
    dto::BindingRule {
        auth_method: rule.method.clone(),
        bind_name: rule.name.clone(),
        bind_type: rule.kind.as_str().to_string(),
        create_index: rule.create_index,
        create_time: Rfc3339Time(rule.create_time),
        description: rule.description.clone(),
        id: rule.id.to_string(),
        modify_index: rule.modify_index,
        modify_time: Rfc3339Time(rule.modify_time),
        selector: rule.selector.clone(),
    }
}

pub fn binding_rule_stub(rule: &BindingRule) -> dto::BindingRuleStub {
    let texts = [
        rule.description.as_str(),
        &rule.method,
        &rule.selector,
        rule.kind.as_str(),
        &rule.name,
    ];
    dto::BindingRuleStub {
        auth_method: rule.method.clone(),
        create_index: rule.create_index,
        description: rule.description.clone(),
        hash: hash(texts),
        id: rule.id.to_string(),
        modify_index: rule.modify_index,
    }
}
