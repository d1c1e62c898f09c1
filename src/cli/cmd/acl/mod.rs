//! `acl …` and `login`

mod auth_method;
mod binding_rule;
pub mod login;
mod oidc;
mod policy;
mod role;
pub(crate) mod switch;
mod token;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::json::FormatFlags;
use crate::output::table;
use crate::spec_file;
use tumen_dto::Rfc3339Time;

commands! {
    /// `acl …`
    Command {
        /// Manage ways to sign in with an identity from elsewhere
        #[command(subcommand)]
        AuthMethod(auth_method::Command) => auth_method::Command::run,
        /// Manage what those who sign in may do
        #[command(subcommand)]
        BindingRule(binding_rule::Command) => binding_rule::Command::run,
        Bootstrap(token::BootstrapArgs) => token::bootstrap,
        Disable(switch::DisableArgs) => switch::disable,
        Enable(switch::EnableArgs) => switch::enable,
        /// Manage policies, which permit and deny access
        #[command(subcommand)]
        Policy(policy::Command) => policy::Command::run,
        /// Manage roles, which have several policies
        #[command(subcommand)]
        Role(role::Command) => role::Command::run,
        /// Manage tokens
        #[command(subcommand)]
        Token(token::Command) => token::Command::run,
    }
}

// The flags of commands that print something. A doc comment would be shown as their help.
#[derive(Debug, clap::Args)]
pub struct OutputFlags {
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

impl OutputFlags {
    /// Prints an object as the flags say, or else as `shown`.
    fn print(
        &self,
        ctx: &mut Ctx,
        object: Value,
        shown: impl FnOnce(Value) -> Result<String, serde_json::Error>,
    ) -> CommandResult {
        if let Some(done) = ctx.print_formatted(&self.format, || Ok(object.clone())) {
            return done;
        }
        let text = shown(object);
        let text = text.map_err(|e| CommandError::new(format!("Error formatting: {e}")))?;
        ctx.println(text);
        Ok(OK)
    }
}

/// What is listed: its path below `/v1/acl/`, its name in errors, and what is printed for none.
struct Listed {
    path: &'static str,
    what: &'static str,
    none: &'static str,
}

/// Lists objects in a table.
fn list<T: DeserializeOwned, const N: usize>(
    ctx: &mut Ctx,
    flags: &OutputFlags,
    listed: &Listed,
    columns: [&str; N],
    row: impl Fn(T) -> [String; N],
) -> CommandResult {
    let client = ctx.client(&flags.general)?;
    let call = client.get(format!("/v1/acl/{}", listed.path));
    let found = call.read();
    let found = found.context(&format!("Error listing {}", listed.what))?;
    flags.print(ctx, found, |found| {
        let found: Vec<T> = serde_json::from_value(found)?;
        if found.is_empty() {
            return Ok(listed.none.to_owned());
        }
        let mut rows = table(columns);
        for one in found {
            rows.row(row(one));
        }
        Ok(rows.render())
    })
}

/// Deletes an object. `kind`: as in the paths of the API; `what`: as in messages.
fn delete(
    ctx: &mut Ctx,
    general: &GeneralFlags,
    (kind, what): (&str, &str),
    id: &str,
) -> CommandResult {
    let client = ctx.client(general)?;
    let call = client.delete(format!("/v1/acl/{kind}/{}", escape(id)));
    call.send().context(&format!("Error deleting {what}"))?;
    ctx.println(format!("{what} {id} successfully deleted"));
    Ok(OK)
}

/// A time as Nomad's commands about access show it.
fn time(time: Option<Rfc3339Time>) -> String {
    let nanos = time.map_or(0, |time| time.0.0);
    match jiff::Timestamp::from_nanosecond(i128::from(nanos)) {
        Ok(time) if nanos != 0 => time.strftime("%Y-%m-%d %H:%M:%S%.f +0000 UTC").to_string(),
        _ => "<none>".to_owned(),
    }
}

/// Reads a file, or standard input for `-`.
fn read_file(ctx: &mut Ctx, path: &str) -> Result<String, CommandError> {
    let text = spec_file::read(ctx, path);
    text.map_err(|error| CommandError::new(format!("Error reading file {path}: {error}")))
}
