//! Converts the `secret` blocks of a task.

use std::collections::BTreeMap;

use super::text;
use crate::canonicalize::{Diagnostics, ScopeRef};
use crate::draft::{SecretDraft, TaskDraft};
use tumen_model::ConfigValue;
use tumen_model::job::secret::{Provider, Secret};

const NAME_MAX: usize = 128;

pub(super) fn secrets(task: &TaskDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Vec<Secret> {
    let mut found: Vec<Secret> = Vec::new();
    for draft in task.secrets.iter().flatten() {
        let secret = secret(draft, at, diag);
        if found.iter().any(|other| other.name == secret.name) {
            diag.error(at, format!("there are two secrets {:?}", secret.name));
        }
        found.push(secret);
    }
    found
}

fn secret(draft: &SecretDraft, at: ScopeRef<'_>, diag: &mut Diagnostics) -> Secret {
    let (name, path) = (text(&draft.name), text(&draft.path));
    let in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    if name.is_empty() || name.len() > NAME_MAX || !name.chars().all(in_name) {
        let rule = format!("must have 1 to {NAME_MAX} letters, digits and underscores");
        diag.error(at, format!("the name of secret {name:?} {rule}"));
    }
    if path.is_empty() {
        diag.error(at, format!("secret {name:?} needs a path"));
    }
    let provider = match draft.provider.as_deref().unwrap_or("") {
        "nomad" => Provider::Nomad,
        "vault" => Provider::Vault,
        "" => {
            let text = format!("secret {name:?} needs a provider: \"nomad\" or \"vault\"");
            diag.error(at, text);
            Provider::Nomad
        }
        other => {
            diag.unsupported(
                at,
                true,
                &format!("the provider {other:?} of secret {name:?}"),
            );
            return Secret::default();
        }
    };
    if draft.env.as_ref().is_some_and(|env| !env.is_empty()) {
        let provider = provider.as_str();
        let text = format!("secret {name:?} cannot have env with the provider {provider:?}");
        diag.error(at, text);
    }
    Secret {
        config: options(draft, provider, at, diag),
        name,
        provider,
        path,
    }
}

fn options(
    draft: &SecretDraft,
    provider: Provider,
    at: ScopeRef<'_>,
    diag: &mut Diagnostics,
) -> BTreeMap<String, String> {
    let Some(ConfigValue::Map(given)) = &draft.config else {
        return BTreeMap::new();
    };
    let name = text(&draft.name);
    let texts = given.iter().filter_map(|(key, value)| match value {
        ConfigValue::String(value) if provider.options().contains(&key.as_str()) => {
            Some((key.clone(), value.clone()))
        }
        _ => {
            let known = provider.options().join(", ");
            let text =
                format!("the config of secret {name:?} can have the text {known}, not {key:?}");
            diag.error(at, text);
            None
        }
    });
    texts.collect()
}
