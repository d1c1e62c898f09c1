//! Single sign-on (OIDC, JWT).
//!
//! An [auth method](methods) says how the identity is proved, and [binding rules](rules) what its
//! owner may do. The leader verifies the [identity](verify) and creates a token that expires.

mod assertion;
mod documents;
mod methods;
mod oidc;
mod rules;
mod verify;

use serde_json::{Map, Value};

pub(crate) use documents::DocumentCache;

use super::{CallCtx, acl};
use crate::{Ctx, secrets};
use tumen_auth::claims::Attributes;
use tumen_model::acl::access::Secret;
use tumen_model::acl::sign_in::{AuthKind, AuthMethod, SignInObjects, SignInRead, SignInWrite};
use tumen_model::acl::{AclObjects, AclToken};
use tumen_model::{ClusterView, Index};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::Snapshot;
use tumen_state::acl_command::{AclChange, AclGarbage};

/// The longest name of a token, in bytes.
const NAME_MAX: usize = 256;

fn bad_request<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::BadRequest(text.into()))
}

fn not_found<T>(text: &str) -> Result<T, ApiError> {
    Err(ApiError::NotFound(text.to_string()))
}

pub(super) fn read(view: &Snapshot, read: &SignInRead) -> SignInObjects {
    let acl = view.acl();
    let shown = |method: &AuthMethod| method.clone().redacted();
    match read {
        SignInRead::Methods => {
            SignInObjects::Methods(acl.auth_methods().map(|method| shown(method)).collect())
        }
        SignInRead::Method(name) => {
            let found = acl.auth_method(name);
            SignInObjects::Method(found.map(|method| Box::new(shown(method))))
        }
        SignInRead::Rules => {
            let mut rules: Vec<_> = acl.binding_rules().map(|rule| (**rule).clone()).collect();
            rules.sort_by_key(|rule| (rule.create_index, rule.id));
            SignInObjects::Rules(rules)
        }
        SignInRead::Rule(id) => {
            SignInObjects::Rule(acl.binding_rule(*id).map(|rule| (**rule).clone()))
        }
    }
}

pub(super) async fn write(call: &CallCtx<'_>, op: SignInWrite) -> Result<CallResponse, ApiError> {
    let (ctx, view) = (call.ctx, call.ctx.snapshot());
    let change = match op {
        SignInWrite::PutMethod(request) => {
            AclChange::PutAuthMethod(Box::new(methods::merged(ctx, &view, *request).await?))
        }
        SignInWrite::DeleteMethod(name) if view.acl().auth_method(&name).is_none() => {
            return not_found("ACL auth method not found");
        }
        SignInWrite::DeleteMethod(name) => AclChange::Delete(AclGarbage {
            auth_methods: vec![name],
            ..AclGarbage::default()
        }),
        SignInWrite::PutRule(request) => {
            AclChange::PutBindingRule(rules::merged(ctx, &view, request)?)
        }
        SignInWrite::DeleteRule(id) if view.acl().binding_rule(id).is_none() => {
            return not_found("ACL binding rule not found");
        }
        SignInWrite::DeleteRule(id) => AclChange::Delete(AclGarbage {
            binding_rules: vec![id],
            ..AclGarbage::default()
        }),
        SignInWrite::Login { method, token } => {
            let method = method_of(&view, &method, AuthKind::Jwt)?;
            let claims = verify::jwt(ctx, &method.config, &token.0).await?;
            AclChange::PutToken(token_for(ctx, &view, &method, &claims)?)
        }
        SignInWrite::OidcUrl(request) => {
            let method = method_of(&view, &request.method, AuthKind::Oidc)?;
            let url = oidc::url(ctx, &method.config, &request).await?;
            return Ok(CallResponse::Acl {
                index: view.index(),
                objects: Box::new(AclObjects::SignIn(SignInObjects::Url(url))),
            });
        }
        SignInWrite::OidcLogin(answer) => {
            let mut method = method_of(&view, &answer.request.method, AuthKind::Oidc)?;
            secrets::acl::open_method(ctx, &mut method).await?;
            let claims = oidc::claims(ctx, &method.config, &answer).await?;
            AclChange::PutToken(token_for(ctx, &view, &method, &claims)?)
        }
    };
    acl::commit(call, change).await
}

/// The auth method with this name, which must be of this kind.
fn method_of(view: &Snapshot, name: &str, kind: AuthKind) -> Result<AuthMethod, ApiError> {
    if name.is_empty() {
        return bad_request("missing auth method name");
    }
    let Some(method) = view.acl().auth_method(name) else {
        return bad_request(format!("auth-method {name} not found"));
    };
    if method.kind != kind {
        let (is, kind) = (method.kind.as_str(), kind.as_str());
        return bad_request(format!("auth-method {name} is of type {is}, not {kind}"));
    }
    Ok((**method).clone())
}

/// A new token for somebody whose identity has these claims.
fn token_for(
    ctx: &Ctx,
    view: &Snapshot,
    method: &AuthMethod,
    claims: &Map<String, Value>,
) -> Result<AclToken, ApiError> {
    let (name, verbose) = (&method.name, method.config.verbose);
    if verbose {
        let claims = Value::Object(claims.clone());
        tracing::info!(target: "server", method = name, %claims, "claims of somebody who signs in");
    }
    let attributes = Attributes::of(claims, &method.config);
    let attributes =
        attributes.map_err(|error| ApiError::BadRequest(format!("the identity {error}")))?;
    let rights = rules::rights(view, method, &attributes);
    if verbose {
        tracing::info!(target: "server", method = name, ?attributes, ?rights, "rights by binding rules");
    }
    if rights.are_none() {
        return bad_request("no role or policy bindings matched");
    }
    let mut token_name = methods::token_name(method, &attributes);
    while token_name.len() > NAME_MAX {
        token_name.pop();
    }
    let (now, entropy) = (ctx.now(), &ctx.env.entropy);
    let token = AclToken {
        accessor: entropy.uuid(),
        secret: Secret(entropy.uuid()),
        name: token_name,
        management: rights.management,
        policies: rights.policies,
        roles: rights.roles,
        global: method.global,
        create_time: now,
        expires: now.plus(method.ttl),
        create_index: Index::default(),
        modify_index: Index::default(),
        sealed: None,
    };
    tracing::info!(
        target: "server", method = name, accessor = %token.accessor, name = token.name,
        "somebody signs in"
    );
    Ok(token)
}
