//! `operator root keyring …`

use std::time::Duration;

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::output::table;
use crate::{format, values};
use tumen_dto::variable::{KeyringRotateResponse, RootKeyMeta};

commands! {
    /// `operator root …`
    RootCommand {
        /// Manage the root keys, which encrypt variables
        #[command(subcommand)]
        Keyring(Command) => Command::run,
    }
}

commands! {
    /// `operator root keyring …`
    Command {
        List(ListArgs) => list,
        Rotate(RotateArgs) => rotate,
        Remove(RemoveArgs) => remove,
    }
}

/// List root keys
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Print full ids
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Create a new root key
///
/// The old key decrypts what it has encrypted, unless -full encrypts everything again. Needs -now
/// or -prepublish.
#[derive(Debug, clap::Args)]
pub struct RotateArgs {
    /// Use the new key at once
    #[arg(long)]
    now: bool,
    /// Use the new key after this time
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    prepublish: Option<Duration>,
    /// Encrypt all variables again, in the background
    #[arg(long)]
    full: bool,
    /// Print full ids
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Remove an old root key
///
/// The active key cannot be removed.
#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    /// Full id of the key
    key: String,
    /// Remove the key even if variables are encrypted with it: they are lost
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

fn rows(ctx: &Ctx, keys: &[RootKeyMeta], verbose: bool) -> String {
    let mut rows = table(["Key", "State", "Create Time", "Publish Time"]);
    for key in keys {
        rows.row([
            format::id(&key.key_id, verbose),
            if key.missing {
                format!("{} (missing)", key.state)
            } else {
                key.state.clone()
            },
            ctx.time(key.create_time),
            ctx.time(key.publish_time),
        ]);
    }
    rows.render()
}

fn list(ctx: &mut Ctx, args: &ListArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let keys: Vec<RootKeyMeta> = client
        .get("/v1/operator/keyring/keys")
        .read()
        .context("Error listing root keys")?;
    let rows = rows(ctx, &keys, args.verbose);
    ctx.println(rows);
    Ok(OK)
}

fn rotate(ctx: &mut Ctx, args: &RotateArgs) -> CommandResult {
    let publish_time = match (args.now, args.prepublish) {
        (true, None) => None,
        (false, Some(after)) => {
            let after = i64::try_from(after.as_nanos()).unwrap_or(i64::MAX);
            Some(ctx.now().saturating_add(after))
        }
        _ => {
            return Err(CommandError::usage(
                "One of -now and -prepublish must be given",
            ));
        }
    };
    let client = ctx.client(&args.general)?;
    let call = client
        .put("/v1/operator/keyring/rotate")
        .query_opt("publish_time", publish_time)
        .query_opt("full", args.full.then_some(true));
    let rotated: KeyringRotateResponse = call.read().context("Error rotating the keyring")?;
    let rows = rows(ctx, &[rotated.key], args.verbose);
    ctx.println(rows);
    Ok(OK)
}

fn remove(ctx: &mut Ctx, args: &RemoveArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    client
        .delete(format!("/v1/operator/keyring/key/{}", escape(&args.key)))
        .query_opt("force", args.force.then_some(true))
        .send()
        .context("Error removing the root key")?;
    ctx.println(format!("Successfully removed root key {}", args.key));
    Ok(OK)
}
