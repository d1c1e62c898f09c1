//! `/v1/acl/auth-method…`, `/v1/acl/binding-rule…`, `/v1/acl/login`, `/v1/acl/oidc/…`: signing in
//! with an identity from elsewhere.

use axum::http::Method;
use axum::response::Response;
use uuid::Uuid;

use crate::context::Ctx;
use crate::error::HttpError;
use crate::page::Key;
use crate::respond::Meta;
use tumen_dto::convert;
use tumen_dto::sign_in as dto;
use tumen_model::acl::sign_in::{
    AuthMethodRequest, BindingRuleRequest, OidcAnswer, OidcRequest, SecretText, SignInObjects,
    SignInRead, SignInWrite,
};
use tumen_model::acl::{AclObjects, AclRead, AclWrite};

use super::acl::{done, read, unexpected, write, written_token};
use super::{id_of, list, uuid_of};

async fn read_sign_in(ctx: &Ctx, which: SignInRead) -> Result<(SignInObjects, Meta), HttpError> {
    match read(ctx, AclRead::SignIn(which)).await? {
        (AclObjects::SignIn(found), meta) => Ok((found, meta)),
        _ => Err(unexpected()),
    }
}

/// `/v1/acl/auth-methods`
pub(super) async fn methods(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let (SignInObjects::Methods(found), meta) = read_sign_in(ctx, SignInRead::Methods).await?
    else {
        return Err(unexpected());
    };
    let prefix = ctx.params.text("prefix");
    let named = found
        .iter()
        .filter(|method| method.name.starts_with(prefix));
    let shown = named.map(convert::auth_method_stub);
    list::page(ctx, shown, meta, |one| Key::Text(&one.name))
}

/// `/v1/acl/auth-method` and `/v1/acl/auth-method/<name>`
pub(super) async fn method(ctx: &Ctx, path: Option<&str>) -> Result<Response, HttpError> {
    let name = path.map(id_of);
    if path.is_none() || ctx.is_put() {
        return put_method(ctx, name).await;
    }
    let name = name.unwrap_or_default();
    if ctx.method == Method::DELETE {
        return done(ctx, AclWrite::SignIn(SignInWrite::DeleteMethod(name))).await;
    }
    ctx.require_get()?;
    match read_sign_in(ctx, SignInRead::Method(name)).await? {
        (SignInObjects::Method(Some(method)), meta) => {
            ctx.json(&convert::auth_method(&method), meta)
        }
        (_, meta) => Err(HttpError::missing("ACL auth-method not found", meta)),
    }
}

async fn put_method(ctx: &Ctx, path: Option<String>) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let wanted: dto::AuthMethod = ctx.decode()?;
    if path.is_some_and(|name| name != wanted.name) {
        let text = "ACL auth-method name does not match request path";
        return Err(HttpError::bad_request(text));
    }
    let config = wanted.config.map(convert::auth_config_of).transpose();
    let request = AuthMethodRequest {
        name: wanted.name,
        kind: wanted.kind,
        locality: wanted.token_locality,
        token_name: wanted.token_name_format,
        ttl: wanted.max_token_ttl.0,
        is_default: wanted.default,
        config: config.map_err(HttpError::bad_request)?,
    };
    let op = AclWrite::SignIn(SignInWrite::PutMethod(Box::new(request)));
    match write(ctx, op).await? {
        (AclObjects::SignIn(SignInObjects::Method(Some(method))), index) => {
            ctx.json(&convert::auth_method(&method), Meta::written(index))
        }
        _ => Err(unexpected()),
    }
}

/// `/v1/acl/binding-rules`
pub(super) async fn rules(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_get()?;
    let (SignInObjects::Rules(found), meta) = read_sign_in(ctx, SignInRead::Rules).await? else {
        return Err(unexpected());
    };
    let prefix = ctx.params.text("prefix");
    let named = found
        .iter()
        .filter(|rule| rule.id.to_string().starts_with(prefix));
    let shown = named.map(convert::binding_rule_stub);
    list::page(ctx, shown, meta, |one| Key::Text(&one.id))
}

/// `/v1/acl/binding-rule` and `/v1/acl/binding-rule/<id>`
pub(super) async fn rule(ctx: &Ctx, path: Option<&str>) -> Result<Response, HttpError> {
    let Some(path) = path else {
        return put_rule(ctx, None).await;
    };
    let id: Uuid = uuid_of(path, "acl binding rule")?;
    if ctx.is_put() {
        return put_rule(ctx, Some(id)).await;
    }
    if ctx.method == Method::DELETE {
        return done(ctx, AclWrite::SignIn(SignInWrite::DeleteRule(id))).await;
    }
    ctx.require_get()?;
    match read_sign_in(ctx, SignInRead::Rule(id)).await? {
        (SignInObjects::Rule(Some(rule)), meta) => ctx.json(&convert::binding_rule(&rule), meta),
        (_, meta) => Err(HttpError::missing("ACL binding rule not found", meta)),
    }
}

async fn put_rule(ctx: &Ctx, path: Option<Uuid>) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let wanted: dto::BindingRule = ctx.decode()?;
    let id = match wanted.id.as_str() {
        "" => path,
        id => Some(uuid_of(id, "acl binding rule")?),
    };
    if path.is_some() && path != id {
        let text = "ACL binding rule ID does not match request path";
        return Err(HttpError::bad_request(text));
    }
    let request = BindingRuleRequest {
        id,
        description: wanted.description,
        method: wanted.auth_method,
        selector: wanted.selector,
        kind: wanted.bind_type,
        name: wanted.bind_name,
    };
    match write(ctx, AclWrite::SignIn(SignInWrite::PutRule(request))).await? {
        (AclObjects::SignIn(SignInObjects::Rule(Some(rule))), index) => {
            ctx.json(&convert::binding_rule(&rule), Meta::written(index))
        }
        _ => Err(unexpected()),
    }
}

/// `/v1/acl/login`
pub(super) async fn login(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let request: dto::LoginRequest = ctx.decode()?;
    let op = SignInWrite::Login {
        method: request.auth_method_name,
        token: SecretText(request.login_token),
    };
    written_token(ctx, AclWrite::SignIn(op)).await
}

/// `/v1/acl/oidc/…`
pub(super) async fn oidc(ctx: &Ctx, step: &str) -> Result<Response, HttpError> {
    match step {
        "auth-url" => oidc_url(ctx).await,
        "complete-auth" => oidc_login(ctx).await,
        _ => Err(HttpError::no_such_path()),
    }
}

async fn oidc_url(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let request: dto::OidcUrlRequest = ctx.decode()?;
    let op = SignInWrite::OidcUrl(OidcRequest {
        method: request.auth_method_name,
        redirect: request.redirect_uri,
        nonce: request.client_nonce,
    });
    match write(ctx, AclWrite::SignIn(op)).await? {
        (AclObjects::SignIn(SignInObjects::Url(auth_url)), index) => {
            ctx.json(&dto::OidcUrlResponse { auth_url }, Meta::written(index))
        }
        _ => Err(unexpected()),
    }
}

async fn oidc_login(ctx: &Ctx) -> Result<Response, HttpError> {
    ctx.require_put()?;
    let request: dto::OidcLoginRequest = ctx.decode()?;
    let answer = OidcAnswer {
        request: OidcRequest {
            method: request.auth_method_name,
            redirect: request.redirect_uri,
            nonce: request.client_nonce,
        },
        state: request.state,
        code: SecretText(request.code),
        issuer: request.iss,
    };
    let op = SignInWrite::OidcLogin(Box::new(answer));
    written_token(ctx, AclWrite::SignIn(op)).await
}
