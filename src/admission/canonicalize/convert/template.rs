//! Converts templates.

use super::{ScopeRef, duration, each, text};
use crate::canonicalize::Diagnostics;
use crate::draft::{ChangeScriptDraft, TaskDraft, TemplateDraft, WaitDraft};
use tumen_model::job::template::{ChangeMode, ChangeScript, Template, TemplateWait};

pub(super) fn templates(
    task: &TaskDraft,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> Vec<Template> {
    each(&task.templates, |t| template(t, at, diag))
}

fn template(of: &TemplateDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Template {
    let destination = text(&of.dest_path);
    let mode = of.change_mode.as_deref().unwrap_or("restart");
    if of.vault_grace.unwrap_or_default().0 != 0 {
        diag.warn(
            at,
            "VaultGrace has been deprecated as of Nomad 0.11 and ignored since Vault 0.5. Please \
             remove VaultGrace / vault_grace from template block.",
        );
    }
    Template {
        source: text(&of.source_path),
        data: text(&of.embedded_tmpl),
        change_mode: ChangeMode::parse(&mode.to_lowercase()).unwrap_or_else(|| {
            diag.error(
                at,
                format!(
                    "Invalid change mode {mode:?} of template {destination:?}. Must be one of the \
                     following: noop, signal, script, restart"
                ),
            );
            ChangeMode::default()
        }),
        change_signal: text(&of.change_signal),
        change_script: of.change_script.as_ref().map(|s| script(s, at, diag)),
        once: of.once.unwrap_or(false),
        splay: duration(of.splay, "the splay of a template", at, diag),
        perms: text(&of.perms),
        uid: owner(of.uid, "uid", at, diag),
        gid: owner(of.gid, "gid", at, diag),
        left_delimiter: text(&of.left_delim),
        right_delimiter: text(&of.right_delim),
        env: of.envvars.unwrap_or(false),
        wait: of.wait.as_ref().map(|w| wait(w, at, diag)),
        error_on_missing_key: of.err_missing_key.unwrap_or(false),
        destination,
    }
}

fn script(of: &ChangeScriptDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> ChangeScript {
    ChangeScript {
        command: text(&of.command),
        args: of.args.clone().unwrap_or_default(),
        timeout: duration(of.timeout, "the timeout of a change_script", at, diag),
        fail_on_error: of.fail_on_error.unwrap_or(false),
        run_on_first_render: of.run_on_first_render.unwrap_or(false),
    }
}

/// A user or group; a negative number stands for the agent's.
fn owner(id: Option<i64>, what: &str, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Option<u32> {
    let id = id.filter(|id| *id >= 0)?;
    let valid = u32::try_from(id).ok();
    if valid.is_none() {
        diag.error(at, format!("the {what} of a template is too large: {id}"));
    }
    valid
}

/// Without `max`, it is four times `min`.
fn wait(of: &WaitDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> TemplateWait {
    let min = duration(of.min, "wait.min of a template", at, diag);
    let max = duration(of.max, "wait.max of a template", at, diag);
    TemplateWait {
        min,
        max: if of.max.is_none() { min * 4 } else { max },
    }
}
