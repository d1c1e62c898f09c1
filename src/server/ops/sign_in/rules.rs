//! Binding rules: checks them before they are stored, and applies them.

use super::{bad_request, not_found};
use crate::Ctx;
use tumen_auth::claims::Attributes;
use tumen_auth::name_template;
use tumen_model::Index;
use tumen_model::acl::RoleLink;
use tumen_model::acl::sign_in::{AuthMethod, BindKind, BindingRule, BindingRuleRequest};
use tumen_model::job::validation_error::multierror;
use tumen_rpc::api::ApiError;
use tumen_state::Snapshot;

/// The longest description, in bytes.
const DESCRIPTION_MAX: usize = 256;

/// The rule that a request creates, or that it makes of an existing one.
pub(super) fn merged(
    ctx: &Ctx,
    view: &Snapshot,
    request: BindingRuleRequest,
) -> Result<BindingRule, ApiError> {
    let known = request.id.map(|id| view.acl().binding_rule(id));
    if known == Some(None) {
        return not_found("ACL binding rule not found");
    }
    let known = known.flatten().map(|known| &**known);
    let kept = |given: String, field: fn(&BindingRule) -> &String| match known {
        Some(known) if given.is_empty() => field(known).clone(),
        _ => given,
    };
    let mut errors = Vec::new();
    let kind = match request.kind.as_str() {
        "" => known.map(|known| known.kind),
        name => BindKind::named(name),
    };
    if kind.is_none() {
        errors.push(format!(
            "invalid bind type '{}': use role, policy or management",
            request.kind
        ));
    }
    let kind = kind.unwrap_or(BindKind::Role);
    let name = match kind {
        BindKind::Management => request.name,
        BindKind::Role | BindKind::Policy => kept(request.name, |known| &known.name),
    };
    let now = ctx.now();
    let rule = BindingRule {
        id: request.id.unwrap_or_else(|| ctx.env.entropy.uuid()),
        description: kept(request.description, |known| &known.description),
        method: kept(request.method, |known| &known.method),
        selector: kept(request.selector, |known| &known.selector),
        kind,
        name,
        create_time: known.map_or(now, |known| known.create_time),
        modify_time: now,
        // The state sets the right ones.
        create_index: Index::from(known.is_some()),
        modify_index: Index::default(),
    };
    check(view, &rule, &mut errors);
    if errors.is_empty() {
        Ok(rule)
    } else {
        bad_request(format!("binding rule 0 invalid: {}", multierror(&errors)))
    }
}

fn check(view: &Snapshot, rule: &BindingRule, errors: &mut Vec<String>) {
    if rule.description.len() > DESCRIPTION_MAX {
        errors.push(format!("description longer than {DESCRIPTION_MAX}"));
    }
    match (rule.kind, rule.name.is_empty()) {
        (BindKind::Role | BindKind::Policy, true) => {
            errors.push("bind name is missing".to_string())
        }
        (BindKind::Management, false) => {
            errors.push("bind name must be empty for the type management".to_string());
        }
        _ => {}
    }
    let Some(method) = view.acl().auth_method(&rule.method) else {
        errors.push(format!("ACL auth method {} not found", rule.method));
        return;
    };
    // Somebody without claims has all attributes, which are empty.
    let nobody = Attributes::of(&Default::default(), &method.config).unwrap_or_default();
    if let Err(error) = nobody.match_selector(&rule.selector) {
        errors.push(format!("invalid selector: {error}"));
    }
    if let Err(error) = name_of(rule, &nobody) {
        errors.push(format!("invalid bind name: {error}"));
    }
}

/// The name of the role or policy for somebody with these attributes.
fn name_of(rule: &BindingRule, attributes: &Attributes) -> Result<String, String> {
    name_template::fill(&rule.name, |name| {
        attributes.value(name.strip_prefix("value.")?)
    })
}

/// What a new token permits.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Rights {
    pub(super) management: bool,
    pub(super) policies: Vec<String>,
    pub(super) roles: Vec<RoleLink>,
}

impl Rights {
    pub(super) fn are_none(&self) -> bool {
        *self == Self::default()
    }
}

/// What the binding rules of a method permit to somebody with these attributes. Roles and policies
/// that do not exist are left out.
pub(super) fn rights(view: &Snapshot, method: &AuthMethod, attributes: &Attributes) -> Rights {
    let acl = view.acl();
    let mut rights = Rights::default();
    for rule in acl
        .binding_rules()
        .filter(|rule| rule.method == method.name)
    {
        let name = match attributes.match_selector(&rule.selector) {
            Ok(false) => continue,
            Ok(true) => name_of(rule, attributes),
            Err(error) => Err(error),
        };
        let name = match name {
            Ok(name) => name,
            // The claims that the method maps have changed since the rule was written.
            Err(error) => {
                tracing::warn!(target: "server", rule = %rule.id, error, "binding rule not applied");
                continue;
            }
        };
        match rule.kind {
            BindKind::Management => {
                return Rights {
                    management: true,
                    ..Rights::default()
                };
            }
            BindKind::Role => {
                let role = acl.role_named(&name);
                let known = |role: &RoleLink| rights.roles.iter().any(|known| known.id == role.id);
                let link = role.map(|role| RoleLink {
                    id: role.id,
                    name: role.name.clone(),
                });
                if let Some(link) = link.filter(|link| !known(link)) {
                    rights.roles.push(link);
                }
            }
            BindKind::Policy => {
                if acl.policy(&name).is_some() && !rights.policies.contains(&name) {
                    rights.policies.push(name);
                }
            }
        }
    }
    rights
}
