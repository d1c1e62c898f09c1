//! Converts the `vault` block of a task.

use super::text;
use crate::canonicalize::{Diagnostics, ScopeRef};
use crate::draft::TaskDraft;
use tumen_model::job::template::ChangeMode;
use tumen_model::job::vault::{DEFAULT_CLUSTER, VaultAccess};

pub(super) fn vault(
    task: &TaskDraft,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Option<VaultAccess> {
    let draft = task.vault.as_ref()?;
    let mode = match draft.change_mode.as_deref().unwrap_or("") {
        "" => Some(ChangeMode::Restart),
        mode => ChangeMode::parse(mode).filter(|mode| *mode != ChangeMode::Script),
    };
    if mode.is_none() {
        let given = text(&draft.change_mode);
        let rule = "change_mode must be \"noop\", \"signal\" or \"restart\"";
        diag.error(at, format!("vault block: {rule}; got {given:?}"));
    }
    let policies = draft.policies.clone().unwrap_or_default();
    if policies.iter().any(|policy| policy == "root") {
        diag.error(at, "vault block: the policy \"root\" is not allowed");
    }
    let access = VaultAccess {
        role: text(&draft.role),
        cluster: match draft.cluster.as_deref().unwrap_or("") {
            "" => DEFAULT_CLUSTER.to_string(),
            name => name.to_string(),
        },
        namespace: text(&draft.namespace),
        policies,
        env: draft.env.unwrap_or(true),
        disable_file: draft.disable_file.unwrap_or(false),
        change_mode: mode.unwrap_or_default(),
        change_signal: text(&draft.change_signal).to_uppercase(),
        allow_token_expiration: draft.allow_token_expiration.unwrap_or(false),
    };
    if access.change_mode == ChangeMode::Signal && access.change_signal.is_empty() {
        let rule = "the change_mode \"signal\" needs a change_signal";
        diag.error(at, format!("vault block: {rule}"));
    }
    Some(access)
}
