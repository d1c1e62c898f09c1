//! Converts the `identity` blocks of a task.

use super::{duration, text};
use crate::canonicalize::{Diagnostics, ScopeRef};
use crate::draft::{IdentityDraft, TaskDraft};
use tumen_model::acl::identity::{AUDIENCE, DEFAULT, Identity};
use tumen_model::job::template::ChangeMode;

const NAME_MAX: usize = 128;

pub(super) fn identities(
    task: &TaskDraft,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Vec<Identity> {
    let all = task.identity.iter().chain(task.identities.iter().flatten());
    let mut found: Vec<Identity> = Vec::new();
    for draft in all {
        let identity = identity(draft, at, diag);
        if found.iter().any(|other| other.name == identity.name) {
            diag.error(at, format!("there are two identities {:?}", identity.name));
        }
        found.push(identity);
    }
    // Every job that is read back from the API has the default one.
    found.retain(|identity| !identity.is_default() || identity.env || identity.file);
    found
}

fn identity(draft: &IdentityDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Identity {
    let name = match draft.name.as_deref().unwrap_or("") {
        "" => DEFAULT.to_string(),
        name => name.to_string(),
    };
    let for_service = !text(&draft.service_name).is_empty();
    let what = format!("service_name of the identity block {name:?}");
    diag.unsupported(at, for_service, &what);
    let change = match draft.change_mode.as_deref().unwrap_or("") {
        "" => Some(ChangeMode::Noop),
        mode => ChangeMode::parse(mode).filter(|mode| *mode != ChangeMode::Script),
    };
    let identity = Identity {
        audience: match draft.audience.clone().unwrap_or_default() {
            none if none.is_empty() && name == DEFAULT => vec![AUDIENCE.to_string()],
            given => given,
        },
        ttl: duration(draft.ttl, "the ttl of an identity", at, diag),
        env: draft.env.unwrap_or(false),
        file: draft.file.unwrap_or(false),
        filepath: text(&draft.filepath),
        change_mode: change.unwrap_or(ChangeMode::Noop),
        change_signal: text(&draft.change_signal).to_uppercase(),
        extra_claims: draft.extra_claims.clone().unwrap_or_default(),
        name,
    };
    let name = &identity.name;
    if let Some(error) = error(&identity) {
        diag.error(at, format!("identity block {name:?}: {error}"));
    }
    if change.is_none() {
        let given = text(&draft.change_mode);
        let text = "change_mode must be \"noop\", \"signal\" or \"restart\"";
        diag.error(
            at,
            format!("identity block {name:?}: {text}; got {given:?}"),
        );
    }
    let is_read = (identity.env || identity.file) && !identity.is_default();
    if is_read && (identity.audience.is_empty() || identity.ttl.is_zero()) {
        let text = "without aud and ttl, its token is valid for everyone and does not expire";
        diag.warn(at, format!("identity block {name:?}: {text}"));
    }
    identity
}

fn error(identity: &Identity) -> Option<String> {
    let name = &identity.name;
    let in_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    if name.len() > NAME_MAX || !name.chars().all(in_name) {
        let rule = "a name has up to 128 letters, digits, dashes and underscores";
        return Some(format!("{rule}; got {name:?}"));
    }
    if identity.is_default() && !identity.ttl.is_zero() {
        return Some("the default identity has no ttl".to_string());
    }
    if !identity.filepath.is_empty() && !identity.file {
        return Some("filepath needs file = true".to_string());
    }
    let no_signal = identity.change_mode == ChangeMode::Signal && identity.change_signal.is_empty();
    no_signal.then(|| "the change_mode \"signal\" needs a change_signal".to_string())
}
