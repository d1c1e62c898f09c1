//! `operator gossip keyring …`

use base64::{Engine, prelude::BASE64_STANDARD};

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::http_client::ApiError;
use crate::output::table;
use tumen_dto::agent::{KeyringRequest, KeyringResponse};
use tumen_env::Env;

commands! {
    /// `operator gossip …`
    GossipCommand {
        /// Manage the keys that encrypt gossip
        #[command(subcommand)]
        Keyring(Command) => Command::run,
    }
}

commands! {
    /// `operator gossip keyring …`
    Command {
        Generate(GenerateArgs) => generate,
        List(ListArgs) => list,
        /// Install a gossip key on all members
        ///
        /// No member encrypts with the key before `operator gossip keyring use`.
        Install(KeyArgs) => install,
        /// Change the key that encrypts gossip
        ///
        /// The key must be installed on all members.
        Use(KeyArgs) => use_key,
        /// Remove a gossip key from all members
        ///
        /// The key that is in use cannot be removed.
        Remove(KeyArgs) => remove,
        Rotate(RotateArgs) => rotate,
    }
}

/// Generate a gossip key
///
/// The key belongs into `encrypt` in the `server` block of every agent's configuration.
#[derive(Debug, clap::Args)]
pub struct GenerateArgs {}

/// List the installed gossip keys
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Show how many members have and use each key
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Replace the gossip key of a secure cluster
///
/// The servers do it within a minute, without an interruption. `tumen node remove` does the same.
#[derive(Debug, clap::Args)]
pub struct RotateArgs {
    #[command(flatten)]
    general: GeneralFlags,
}

#[derive(Debug, clap::Args)]
pub struct KeyArgs {
    /// The key, in Base64
    key: String,
    #[command(flatten)]
    general: GeneralFlags,
}

fn generate(ctx: &mut Ctx, _: &GenerateArgs) -> CommandResult {
    let mut key = [0; 32];
    Env::real().entropy.fill(&mut key);
    ctx.println(BASE64_STANDARD.encode(key));
    Ok(OK)
}

fn list(ctx: &mut Ctx, args: &ListArgs) -> CommandResult {
    ctx.println("Gathering installed encryption keys...");
    let client = ctx.client(&args.general)?;
    let response = client.get("/v1/agent/keyring/list");
    let found: KeyringResponse = response.read().map_err(failed)?;
    let verbose = args.verbose;
    let mut head = vec!["Key"];
    head.extend(verbose.then_some("Members"));
    head.extend(verbose.then_some("In Use"));
    let mut rows = table(head);
    for (key, count) in &found.keys {
        let used = found.primary_keys.get(key).copied().unwrap_or_default();
        let mut cells = vec![key.clone()];
        cells.extend(verbose.then(|| format!("{count}/{}", found.num_nodes)));
        cells.extend(verbose.then(|| format!("{used}/{}", found.num_nodes)));
        rows.row(cells);
    }
    ctx.println(rows.render());
    Ok(OK)
}

fn install(ctx: &mut Ctx, args: &KeyArgs) -> CommandResult {
    let message = "Installing new gossip encryption key...";
    change(ctx, args, "install", message)
}

fn use_key(ctx: &mut Ctx, args: &KeyArgs) -> CommandResult {
    let message = "Changing primary gossip encryption key...";
    change(ctx, args, "use", message)
}

fn remove(ctx: &mut Ctx, args: &KeyArgs) -> CommandResult {
    change(ctx, args, "remove", "Removing gossip encryption key...")
}

fn rotate(ctx: &mut Ctx, args: &RotateArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    client
        .put("/v1/agent/keyring/rotate")
        .send()
        .map_err(failed)?;
    ctx.println("The cluster replaces its gossip key");
    Ok(OK)
}

fn change(ctx: &mut Ctx, args: &KeyArgs, operation: &str, message: &str) -> CommandResult {
    ctx.println(message);
    let client = ctx.client(&args.general)?;
    let request = KeyringRequest {
        key: args.key.clone(),
    };
    let call = client.put_json(format!("/v1/agent/keyring/{operation}"), &request);
    call.send().map_err(failed)?;
    Ok(OK)
}

fn failed(error: ApiError) -> CommandError {
    CommandError::new(format!("error: {error}"))
}
