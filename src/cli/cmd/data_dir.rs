//! `operator raft info|logs|state|migrate-backend` and `operator client-state`: read the data
//! directory of an agent without changing it.

use std::path::PathBuf;

use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::output::Pairs;
use crate::{json, values};
use tumen_agent::offline::{self, ReadError, Secrets};

/// Whether to print what may be secret.
#[derive(Debug, clap::Args)]
pub struct SecretFlags {
    /// Also print what may contain secrets, such as the environment, templates and driver options of
    /// tasks
    #[arg(long)]
    show_secrets: bool,
}

impl SecretFlags {
    pub fn secrets(&self) -> Secrets {
        if self.show_secrets {
            Secrets::Shown
        } else {
            Secrets::Hidden
        }
    }
}

/// Show the bounds of a server's Raft log
///
/// Reads a temporary copy of the files, so the agent may be running.
#[derive(Debug, clap::Args)]
pub struct InfoArgs {
    /// Data directory of the server
    data_dir: PathBuf,
}

/// Print the entries of a server's Raft log
///
/// Prints a line of JSON for each entry, with its type and the objects that it is about. With
/// -show-secrets it has the whole command. Reads a temporary copy of the files, so the agent may be
/// running.
#[derive(Debug, clap::Args)]
pub struct LogsArgs {
    /// Data directory of the server
    data_dir: PathBuf,
    /// Print indented JSON
    #[arg(long)]
    pretty: bool,
    #[command(flatten)]
    secrets: SecretFlags,
}

/// Print the state in a server's files as JSON
///
/// Applies the entries of the log to the newest snapshot, whether they are committed or not. Reads a
/// temporary copy of the files, so the agent may be running.
#[derive(Debug, clap::Args)]
pub struct StateArgs {
    /// Data directory of the server
    data_dir: PathBuf,
    /// Last entry to apply; a negative number leaves out that many at the end [default: all]
    #[arg(long, value_name = "INDEX", value_parser = values::number::<i64>)]
    last_index: Option<i64>,
    #[command(flatten)]
    secrets: SecretFlags,
}

/// Accepted for compatibility
///
/// There is one format of the Raft log, so nothing is migrated.
#[derive(Debug, clap::Args)]
pub struct MigrateArgs {
    /// Data directory of the server
    data_dir: PathBuf,
    /// Accepted for compatibility; has no effect
    #[arg(long = "yes")]
    _yes: bool,
}

/// Print the allocations in a client's files as JSON
///
/// Reads a temporary copy of the files, so the agent may be running.
#[derive(Debug, clap::Args)]
pub struct ClientStateArgs {
    /// Data directory of the client
    data_dir: PathBuf,
    #[command(flatten)]
    secrets: SecretFlags,
}

fn failed(error: ReadError) -> CommandError {
    CommandError::new(format!("Error reading the data directory: {error}"))
}

pub fn info(ctx: &mut Ctx, args: &InfoArgs) -> CommandResult {
    let dir = offline::find_raft_dir(&args.data_dir).map_err(failed)?;
    let info = ctx.runtime.block_on(offline::raft_info(&dir));
    let info = info.map_err(failed)?;
    let facts = Pairs::new()
        .with("Path", dir.display().to_string())
        .with("Server ID", info.server.to_string())
        .with("Cluster ID", info.cluster.to_string())
        .with("Snapshot Index", info.snapshot_index.to_string())
        .with("First Index", info.first_index.to_string())
        .with("Last Index", info.last_index.to_string())
        .with("Last Term", info.last_term.to_string())
        .with("Commit Index", info.commit_index.to_string());
    ctx.println(facts.render());
    Ok(OK)
}

pub fn logs(ctx: &mut Ctx, args: &LogsArgs) -> CommandResult {
    let print = |entry: serde_json::Value| {
        ctx.out.println(if args.pretty {
            json::pretty(&entry)
        } else {
            entry.to_string()
        });
    };
    let read = offline::raft_log(&args.data_dir, args.secrets.secrets(), print);
    ctx.runtime.block_on(read).map_err(failed)?;
    Ok(OK)
}

pub fn state(ctx: &mut Ctx, args: &StateArgs) -> CommandResult {
    let last_index = args.last_index.unwrap_or(0);
    let read = offline::raft_state(&args.data_dir, last_index, args.secrets.secrets());
    let state = ctx.runtime.block_on(read).map_err(failed)?;
    ctx.println(json::pretty(&state));
    Ok(OK)
}

pub fn migrate_backend(ctx: &mut Ctx, args: &MigrateArgs) -> CommandResult {
    let dir = offline::find_raft_dir(&args.data_dir).map_err(failed)?;
    ctx.println(format!(
        "Nothing to migrate: Tumen has one store for the Raft log, and `{}` is in its format.",
        dir.display()
    ));
    Ok(OK)
}

pub fn client_state(ctx: &mut Ctx, args: &ClientStateArgs) -> CommandResult {
    let read = offline::client_state(&args.data_dir, args.secrets.secrets());
    let state = ctx.runtime.block_on(read).map_err(failed)?;
    ctx.println(json::pretty(&state));
    Ok(OK)
}
