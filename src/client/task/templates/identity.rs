//! The files and environment variables with the tokens of a task's identities. They are rendered
//! like templates, so a task notices new tokens as it notices changed files.

use std::collections::BTreeSet;
use std::time::Duration;

use super::evaluate::Evaluated;
use super::file::{FileContext, TemplateFile};
use super::saved::digest;
use super::source::unknown;
use tumen_model::AllocId;
use tumen_model::acl::identity::Identity;
use tumen_model::job::Task;
use tumen_model::job::template::Template;
use tumen_model::job::vault::VaultAccess;
use tumen_template::{Data, Dependency};

/// A file with a token.
pub(super) struct TokenFile {
    pub(super) file: Template,
    pub(super) token: Dependency,
}

/// The files for the tokens that a task reads.
pub(super) fn token_files(alloc: AllocId, task: &Task) -> Vec<TokenFile> {
    let of_identity = task.identities.iter().flat_map(|identity| {
        let token = Dependency::Token {
            alloc,
            task: task.name.clone(),
            identity: identity.name.clone(),
        };
        // Among the agent's private files.
        let variables = format!("private/identity-{}.env", identity.name);
        let files = [
            (identity.file, identity.path(), false),
            (identity.env, variables, true),
        ];
        let files = files.into_iter().filter(|(wanted, ..)| *wanted);
        let files = files.map(|(_, path, env)| file(identity, path, env));
        files.map(move |file| TokenFile {
            file,
            token: token.clone(),
        })
    });
    of_identity.collect()
}

/// The files for the Vault token of a task.
pub(super) fn vault_files(access: &VaultAccess) -> Vec<TokenFile> {
    let file = |data: String, destination: &str, env: bool| TokenFile {
        file: Template {
            data,
            destination: destination.to_string(),
            change_mode: access.change_mode,
            change_signal: access.change_signal.clone(),
            splay: Duration::ZERO,
            perms: if env { "0600" } else { "0644" }.to_string(),
            env,
            ..Template::default()
        },
        token: Dependency::VaultToken,
    };
    let variables = match access.namespace.as_str() {
        "" => "VAULT_TOKEN".to_string(),
        namespace => format!("VAULT_NAMESPACE={namespace}\nVAULT_TOKEN"),
    };
    let in_env = access
        .env
        .then(|| file(variables, "private/vault.env", true));
    let in_file = !access.disable_file;
    let in_file = in_file.then(|| file(String::new(), "secrets/vault_token", false));
    in_env.into_iter().chain(in_file).collect()
}

fn file(identity: &Identity, destination: String, env: bool) -> Template {
    Template {
        // With `env`, the name of the variable.
        data: identity.variable(),
        destination,
        change_mode: identity.change_mode,
        change_signal: identity.change_signal.clone(),
        splay: Duration::ZERO,
        perms: if env { "0600" } else { "0644" }.to_string(),
        env,
        ..Template::default()
    }
}

impl TemplateFile {
    /// The text of a file with a token; `None`: there is no token yet.
    pub(super) fn evaluate_token(
        &mut self,
        token: &Dependency,
        context: &FileContext,
    ) -> Option<Evaluated> {
        let watched = self.watched.entry(token.clone());
        let watched = watched.or_insert_with(|| context.cluster.watch(token.clone()));
        let known = watched.value.borrow_and_update().clone();
        let Some(Data::Token(Some(text))) = known.as_deref() else {
            self.unknown = BTreeSet::from([unknown(token, known.as_deref())]);
            return None;
        };
        self.unknown.clear();
        let text = if self.template.env {
            format!("{}={text}", self.template.data)
        } else {
            text.clone()
        };
        Some(Evaluated {
            inputs: digest(&text),
            text: text.into_bytes(),
        })
    }
}
