//! Tokens, policies and roles.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::{CallCtx, sign_in};
use crate::access::policies_of;
use crate::acl_status::configured_server;
use crate::{Ctx, secrets};
use tumen_auth::policy::Policy;
use tumen_env::files::disk::read_all;
use tumen_model::acl::access::Secret;
use tumen_model::acl::{
    AclObjects, AclPolicy, AclRead, AclRole, AclToken, AclWrite, OneTimeToken, RoleLink,
    TokenRequest,
};
use tumen_model::job::validation_error::multierror;
use tumen_model::text::duration;
use tumen_model::{Caller, Index, Level, Timestamp};
use tumen_rpc::api::{ApiError, CallResponse};
use tumen_state::acl_command::{AclChange, AclGarbage};
use tumen_state::{Change, ChangeError, ChangeResult, Snapshot};

/// How long a one-time token is valid.
const ONE_TIME_TTL: Duration = Duration::from_secs(600);
/// The longest description, in bytes.
const DESCRIPTION_MAX: usize = 256;

fn bad_request<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::BadRequest(text.into()))
}

/// Agents prepare for access control themselves, before it is turned on.
fn check_enabled(ctx: &Ctx, caller: &Caller) -> Result<(), ApiError> {
    if ctx.enforces_acls(&ctx.snapshot()) || *caller == Caller::Agent {
        Ok(())
    } else {
        bad_request("ACL support disabled")
    }
}

/// What the caller may read without a management token: its own token, policies and roles.
struct Own {
    /// `None`: it is anonymous.
    token: Option<Arc<AclToken>>,
    management: bool,
    policies: BTreeSet<String>,
}

impl Own {
    fn of(ctx: &Ctx, view: &Snapshot, caller: &Caller) -> Self {
        let token = match caller {
            Caller::Token(secret) => ctx.token(view, *secret),
            _ => None,
        };
        let policies = match (&token, ctx.workload(view, caller)) {
            (Some(token), _) => policies_of(view, token),
            (None, Some(task)) => task.policies(view),
            (None, None) => vec![tumen_model::acl::ANONYMOUS.to_string()],
        };
        Self {
            management: token.as_ref().is_some_and(|token| token.management),
            policies: policies.into_iter().collect(),
            token,
        }
    }

    fn has_role(&self, role: &AclRole) -> bool {
        let mut roles = self.token.iter().flat_map(|token| &token.roles);
        self.management || roles.any(|link| link.id == role.id)
    }

    fn has_policy(&self, name: &str) -> bool {
        self.management || self.policies.contains(name)
    }
}

pub(super) async fn read(
    ctx: &Ctx,
    view: &Snapshot,
    caller: &Caller,
    read: &AclRead,
) -> Result<AclObjects, ApiError> {
    let mut objects = read_sealed(ctx, view, caller, read)?;
    let presented = match caller {
        Caller::Token(secret) => Some(*secret),
        _ => None,
    };
    secrets::acl::open(ctx, &mut objects, presented).await;
    Ok(objects)
}

fn read_sealed(
    ctx: &Ctx,
    view: &Snapshot,
    caller: &Caller,
    read: &AclRead,
) -> Result<AclObjects, ApiError> {
    check_enabled(ctx, caller)?;
    let own = Own::of(ctx, view, caller);
    let acl = view.acl();
    // Who may not see an object does not learn whether it exists.
    let permitted = |permitted: bool| {
        if permitted || own.management {
            Ok(())
        } else {
            Err(ApiError::Denied)
        }
    };
    let role = |found: Option<&Arc<AclRole>>| {
        permitted(found.is_some_and(|role| own.has_role(role)))?;
        Ok(AclObjects::Role(found.map(|role| (**role).clone())))
    };
    Ok(match read {
        AclRead::OwnToken if matches!(caller, Caller::Workload(_)) => {
            return Err(ApiError::NotFound("ACL token not found".to_string()));
        }
        AclRead::OwnToken => AclObjects::Token(
            own.token
                .as_deref()
                .map(|token| with_role_names(view, token)),
        ),
        AclRead::Token(accessor) => {
            permitted(
                own.token
                    .as_ref()
                    .is_some_and(|token| token.accessor == *accessor),
            )?;
            AclObjects::Token(
                acl.token(*accessor)
                    .map(|token| with_role_names(view, token)),
            )
        }
        AclRead::Tokens => {
            let tokens = acl.tokens().map(|token| with_role_names(view, token));
            let mut tokens: Vec<_> = tokens.collect();
            tokens.sort_by_key(|token| (token.create_index, token.accessor));
            AclObjects::Tokens(tokens)
        }
        AclRead::Policy(name) => {
            permitted(own.has_policy(name))?;
            AclObjects::Policy(acl.policy(name).map(|policy| (**policy).clone()))
        }
        AclRead::Policies => {
            let seen = acl.policies().filter(|policy| own.has_policy(&policy.name));
            AclObjects::Policies(seen.map(|policy| (**policy).clone()).collect())
        }
        AclRead::OwnPolicies => {
            let seen = acl
                .policies()
                .filter(|policy| own.policies.contains(&policy.name));
            AclObjects::Policies(seen.map(|policy| (**policy).clone()).collect())
        }
        AclRead::Role(id) => return role(acl.role(*id)),
        AclRead::RoleNamed(name) => return role(acl.role_named(name)),
        AclRead::SignIn(read) => AclObjects::SignIn(sign_in::read(view, read)),
        AclRead::Roles => {
            let seen = acl.roles().filter(|role| own.has_role(role));
            AclObjects::Roles(seen.map(|role| (**role).clone()).collect())
        }
    })
}

/// A token with the current names of its roles, without those that were deleted.
fn with_role_names(view: &Snapshot, token: &AclToken) -> AclToken {
    let roles = token
        .roles
        .iter()
        .filter_map(|link| view.acl().role(link.id));
    let roles = roles.map(|role| RoleLink {
        id: role.id,
        name: role.name.clone(),
    });
    AclToken {
        roles: roles.collect(),
        ..token.clone()
    }
}

pub(super) async fn write(call: &CallCtx<'_>, op: AclWrite) -> Result<CallResponse, ApiError> {
    let ctx = call.ctx;
    if !matches!(op, AclWrite::SetEnabled(_)) {
        check_enabled(ctx, call.caller)?;
    }
    let view = ctx.snapshot();
    let delete = |garbage: AclGarbage| Ok(AclChange::Delete(garbage));
    let change = match op {
        AclWrite::Bootstrap(secret) => bootstrap(ctx, secret).await,
        AclWrite::PutToken(request) => put_token(ctx, &view, request),
        AclWrite::PutPolicy(policy) => put_policy(ctx, &view, policy),
        AclWrite::PutRole(role) => put_role(ctx, role),
        AclWrite::DeleteToken(accessor) if view.acl().token(accessor).is_none() => {
            return Err(ApiError::NotFound("ACL token not found".to_string()));
        }
        AclWrite::DeleteToken(accessor) => delete(AclGarbage {
            tokens: vec![accessor],
            ..AclGarbage::default()
        }),
        AclWrite::DeletePolicy(name) => delete(AclGarbage {
            policies: vec![name],
            ..AclGarbage::default()
        }),
        AclWrite::DeleteRole(id) if view.acl().role(id).is_none() => {
            return Err(ApiError::NotFound("ACL role not found".to_string()));
        }
        AclWrite::DeleteRole(id) => delete(AclGarbage {
            roles: vec![id],
            ..AclGarbage::default()
        }),
        AclWrite::CreateOneTimeToken => one_time_token(ctx, &view, call.caller),
        AclWrite::ExchangeOneTimeToken(secret) => exchange(ctx, &view, secret),
        AclWrite::SetEnabled(enabled) => {
            if !enabled && let Some(server) = configured_server(ctx).await {
                return bad_request(format!(
                    "{server} has `acl.enabled` in its configuration: remove it from all servers, \
                     and restart them first"
                ));
            }
            Ok(AclChange::SetEnabled(enabled))
        }
        AclWrite::SignIn(op) => return sign_in::write(call, op).await,
    };
    commit(call, change?).await
}

pub(super) async fn commit(
    call: &CallCtx<'_>,
    mut change: AclChange,
) -> Result<CallResponse, ApiError> {
    let writing = call.ctx.secrets.writing.read().await;
    let secret = secrets::acl::seal(call.ctx, &mut change).await?;
    let applied = call.commit(Change::ChangeAcl(Box::new(change))).await?;
    drop(writing);
    match applied.outcome {
        ChangeResult::Acl(mut objects) => {
            secrets::acl::open(call.ctx, &mut objects, secret).await;
            // So that the next request to this agent finds what was set.
            call.ctx.publish_acl_status();
            let index = applied.index;
            Ok(CallResponse::Acl { index, objects })
        }
        // Somebody else was faster.
        ChangeResult::Refused(ChangeError::NoSuchToken) => Err(ApiError::Denied),
        ChangeResult::Refused(refusal) => bad_request(refusal.to_string()),
        other => Err(ApiError::Unknown(format!("unexpected result: {other:?}"))),
    }
}

async fn bootstrap(ctx: &Ctx, secret: Option<Secret>) -> Result<AclChange, ApiError> {
    let entropy = &ctx.env.entropy;
    let token = AclToken {
        accessor: entropy.uuid(),
        secret: secret.unwrap_or_else(|| Secret(entropy.uuid())),
        name: "Bootstrap Token".to_string(),
        management: true,
        policies: Vec::new(),
        roles: Vec::new(),
        global: true,
        create_time: ctx.now(),
        expires: Timestamp::UNSET,
        create_index: 0,
        modify_index: 0,
        sealed: None,
    };
    let reset = reset_index(ctx).await;
    Ok(AclChange::Bootstrap { token, reset })
}

/// The index in the reset file; 0 if there is none.
async fn reset_index(ctx: &Ctx) -> Index {
    let Some(path) = &ctx.acl.reset_file else {
        return 0;
    };
    let Ok(bytes) = read_all(&*ctx.env.disk, path).await else {
        return 0;
    };
    let index = String::from_utf8_lossy(&bytes).trim().parse();
    index.unwrap_or_else(|_| {
        tracing::warn!(target: "server", file = %path.display(), "the file contains no index");
        0
    })
}

fn put_token(ctx: &Ctx, view: &Snapshot, request: TokenRequest) -> Result<AclChange, ApiError> {
    let known = match request.accessor {
        Some(accessor) => match view.acl().token(accessor) {
            None if request.secret.is_none() => {
                return Err(ApiError::NotFound("ACL token not found".to_string()));
            }
            None if request.kind == "management" => {
                return bad_request("a management token cannot be created with given ids");
            }
            known => known,
        },
        None => None,
    };
    let now = ctx.now();
    let expires = match known {
        Some(known) => known.expires,
        None if request.ttl.is_zero() => request.expires,
        None => now.plus(request.ttl),
    };
    let mut errors = token_errors(&request);
    match known {
        Some(known) => errors.extend(lifetime_change(known, &request)),
        None if expires.is_set() => errors.extend(ttl_error(ctx.acl.ttl, expires.since(now))),
        None => {}
    }
    if !errors.is_empty() {
        return bad_request(format!("token 0 invalid: {}", multierror(&errors)));
    }
    let entropy = &ctx.env.entropy;
    Ok(AclChange::PutToken(AclToken {
        accessor: request.accessor.unwrap_or_else(|| entropy.uuid()),
        secret: known
            .map(|known| known.secret)
            .or(request.secret)
            .unwrap_or_else(|| Secret(entropy.uuid())),
        name: request.name,
        management: request.kind == "management",
        policies: request.policies,
        roles: roles(view, request.roles)?,
        global: known.map_or(request.global, |known| known.global),
        create_time: known.map_or(now, |known| known.create_time),
        expires,
        create_index: known.map_or(0, |known| known.create_index),
        modify_index: 0,
        sealed: known.and_then(|known| known.sealed.clone()),
    }))
}

/// The error for an update that names another lifetime than the token has.
fn lifetime_change(known: &AclToken, request: &TokenRequest) -> Option<String> {
    // Programs may send back what they have read, rounded to seconds.
    let differs = |time: Timestamp| {
        !known.expires.is_set() || time.0.abs_diff(known.expires.0) >= 1_000_000_000
    };
    if !request.ttl.is_zero() && differs(known.create_time.plus(request.ttl)) {
        return Some("cannot update expiration TTL".to_owned());
    }
    let changes = request.expires.is_set() && differs(request.expires);
    changes.then(|| "cannot update expiration time".to_owned())
}

fn token_errors(request: &TokenRequest) -> Vec<String> {
    let has_rules = !request.policies.is_empty() || !request.roles.is_empty();
    let error = match (request.kind.as_str(), has_rules) {
        ("client", true) | ("management", false) => None,
        ("client", false) => Some("client token missing policies or roles"),
        ("management", true) => {
            Some("management token cannot be associated with policies or roles")
        }
        _ => Some("token type must be client or management"),
    };
    let too_long = request.name.len() > DESCRIPTION_MAX;
    let too_long = too_long.then_some("token name too long");
    error
        .into_iter()
        .chain(too_long)
        .map(str::to_string)
        .collect()
}

fn ttl_error((min, max): (Duration, Duration), ttl: Duration) -> Option<String> {
    let shown = |time| duration::format(time);
    if ttl < min {
        let text = format!(
            "expiration time cannot be less than {} in the future",
            shown(min)
        );
        return Some(text);
    }
    let text = || {
        format!(
            "expiration time cannot be more than {} in the future",
            shown(max)
        )
    };
    (ttl > max).then(text)
}

/// Finds the roles of a token, by id or name.
fn roles(view: &Snapshot, links: Vec<RoleLink>) -> Result<Vec<RoleLink>, ApiError> {
    let mut found: Vec<RoleLink> = Vec::new();
    for link in links {
        let role = if link.id.is_nil() {
            view.acl().role_named(&link.name)
        } else {
            view.acl().role(link.id)
        };
        let Some(role) = role else {
            let wanted = if link.id.is_nil() {
                link.name
            } else {
                link.id.to_string()
            };
            return bad_request(format!("cannot find role {wanted}"));
        };
        if found.iter().all(|known| known.id != role.id) {
            found.push(RoleLink {
                id: role.id,
                name: role.name.clone(),
            });
        }
    }
    Ok(found)
}

fn is_name(name: &str) -> bool {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    (1..=128).contains(&name.len()) && name.chars().all(fits)
}

fn put_policy(ctx: &Ctx, view: &Snapshot, policy: AclPolicy) -> Result<AclChange, ApiError> {
    let mut errors = Vec::new();
    if !is_name(&policy.name) {
        errors.push(format!("invalid name '{}'", policy.name));
    }
    if policy.description.len() > DESCRIPTION_MAX {
        errors.push(format!("description longer than {DESCRIPTION_MAX}"));
    }
    if let Err(error) = Policy::parse(&policy.rules) {
        errors.push(format!("failed to parse rules: {error}"));
    }
    if let Some(workload) = &policy.workload {
        let parts = [&workload.job, &workload.group, &workload.task];
        if !parts.is_sorted_by_key(|part| part.is_empty()) {
            errors
                .push("the policy of a group needs its job, that of a task its group".to_string());
        }
        if workload.job.is_empty() && workload.namespace.as_str().contains('*') {
            errors.push("the policy of a namespace needs its name, not a pattern".to_string());
        }
        // An older server would give it to no task, and so not deny what it denies.
        if workload.job.is_empty() && view.level() < Level::NAMESPACE_POLICIES {
            return Err(ctx.needs_level(Level::NAMESPACE_POLICIES));
        }
    }
    if !errors.is_empty() {
        return bad_request(format!("policy 0 invalid: {}", multierror(&errors)));
    }
    Ok(AclChange::PutPolicy(policy))
}

fn put_role(ctx: &Ctx, role: AclRole) -> Result<AclChange, ApiError> {
    let mut errors = Vec::new();
    if !is_name(&role.name) {
        errors.push(format!("invalid name '{}'", role.name));
    }
    if role.description.len() > DESCRIPTION_MAX {
        errors.push(format!("description longer than {DESCRIPTION_MAX}"));
    }
    if role.policies.is_empty() {
        errors.push("at least one policy should be specified".to_string());
    }
    if !errors.is_empty() {
        return bad_request(format!("role 0 invalid: {}", multierror(&errors)));
    }
    let is_new = role.id.is_nil();
    Ok(AclChange::PutRole(AclRole {
        id: if is_new {
            ctx.env.entropy.uuid()
        } else {
            role.id
        },
        // The state sets the right one.
        create_index: Index::from(!is_new),
        ..role
    }))
}

fn one_time_token(ctx: &Ctx, view: &Snapshot, caller: &Caller) -> Result<AclChange, ApiError> {
    let token = Own::of(ctx, view, caller).token.ok_or(ApiError::Denied)?;
    Ok(AclChange::PutOneTimeToken(OneTimeToken {
        secret: Secret(ctx.env.entropy.uuid()),
        accessor: token.accessor,
        expires: ctx.now().plus(ONE_TIME_TTL),
        create_index: 0,
        modify_index: 0,
        sealed: None,
    }))
}

fn exchange(ctx: &Ctx, view: &Snapshot, secret: Secret) -> Result<AclChange, ApiError> {
    let now = ctx.now();
    let found = view.acl().one_time_token(secret);
    let found = found.filter(|one_time| one_time.expires > now);
    let token = found.and_then(|one_time| view.acl().token(one_time.accessor));
    match found.zip(token.filter(|token| !token.is_expired(now))) {
        Some((one_time, _)) => Ok(AclChange::TakeOneTimeToken(one_time.secret)),
        None => Err(ApiError::Denied),
    }
}

/// The expired tokens that are old enough to be deleted.
pub(crate) fn garbage(view: &Snapshot, now: Timestamp, age: Duration) -> AclGarbage {
    let old = |token: &&Arc<AclToken>| token.is_expired(now) && now.since(token.expires) >= age;
    let tokens = view.acl().tokens().filter(old);
    let one_time = view
        .acl()
        .one_time_tokens()
        .filter(|token| token.expires <= now);
    AclGarbage {
        tokens: tokens.map(|token| token.accessor).collect::<Vec<Uuid>>(),
        one_time: one_time.map(|token| token.secret).collect(),
        ..AclGarbage::default()
    }
}
