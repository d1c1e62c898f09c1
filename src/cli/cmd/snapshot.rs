//! `operator snapshot …`

use std::io::ErrorKind;
use std::time::Duration;

use serde_json::{Value, json};

use super::data_dir::SecretFlags;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::Client;
use crate::output::{Pairs, table, warning};
use crate::private_file;
use crate::{format, json};
use tumen_agent::offline;
use tumen_dto::variable::RootKeyMeta;
use tumen_env::files::archive::{Archive, digest};
use tumen_model::text::filter::Filter;

/// The timeout for saving or restoring.
const TIMEOUT: Duration = Duration::from_secs(900);

commands! {
    /// `operator snapshot …`
    Command {
        Save(SaveArgs) => save,
        Inspect(InspectArgs) => inspect,
        Restore(RestoreArgs) => restore,
        State(StateArgs) => state,
        Redact(RedactArgs) => redact,
    }
}

/// Save a snapshot of the cluster's state
///
/// The snapshot contains jobs, allocations, nodes and settings as they were at one moment.
#[derive(Debug, clap::Args)]
pub struct SaveArgs {
    /// File to write [default: nomad-state-<date>-<time>.snap]
    file: Option<String>,
    /// Allow a stale read from any server, even without a leader
    #[arg(long)]
    stale: bool,
    /// Leave out what gives access to the cluster, as `operator snapshot redact` does
    #[arg(long)]
    redact: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Check a snapshot file and list its contents
#[derive(Debug, clap::Args)]
pub struct InspectArgs {
    /// Path of the snapshot
    file: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Restore the cluster's state from a snapshot
///
/// The cluster keeps running. Jobs and settings become what they were, and allocations that are not
/// in the snapshot are stopped. A damaged file changes nothing.
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// Path of the snapshot
    file: String,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Print the state in a snapshot file as JSON
#[derive(Debug, clap::Args)]
pub struct StateArgs {
    /// Path of the snapshot
    file: String,
    /// Only objects that match this expression, such as 'JobID == "web"'
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    #[command(flatten)]
    secrets: SecretFlags,
}

/// Remove what gives access to the cluster from a snapshot file
///
/// Replaces the secrets of tokens, nodes, auth methods and locks. The file is overwritten, and is of
/// no use as a backup afterwards. Jobs stay as they are, with any secrets that are written in them;
/// variables stay encrypted with keys that are in no snapshot.
#[derive(Debug, clap::Args)]
pub struct RedactArgs {
    /// Path of the snapshot
    file: String,
}

fn save(ctx: &mut Ctx, args: &SaveArgs) -> CommandResult {
    let name = args.file.clone();
    let name = name.unwrap_or_else(|| default_name(ctx.now()));
    let client = ctx.client(&args.general)?;
    let mut call = client.get("/v1/operator/snapshot").timeout(TIMEOUT);
    if args.stale {
        call = call.query("stale", true);
    }
    let response = call.send().context("Failed to get snapshot file")?;
    let sent = response.headers.iter().find(|(name, _)| name == "digest");
    if sent.is_none_or(|(_, sum)| *sum != digest(&response.body)) {
        let text = "Failed to get snapshot file: checksum mismatch";
        return Err(CommandError::new(text));
    }
    Archive::unpack(&response.body)
        .map_err(|error| CommandError::new(format!("Error verifying snapshot file: {error}")))?;
    if args.redact {
        write(&name, &redacted(&response.body)?)?;
    } else {
        write(&name, &response.body)?;
    }
    ctx.println(format!("State file written to {name}"));
    Ok(OK)
}

fn write(name: &str, content: &[u8]) -> Result<(), CommandError> {
    private_file::replace(name, content)
        .map_err(|error| CommandError::new(format!("Error writing `{name}`: {error}")))
}

fn redacted(file: &[u8]) -> Result<Vec<u8>, CommandError> {
    offline::redact(file).map_err(|e| CommandError::new(format!("Error redacting snapshot: {e}")))
}

fn redact(ctx: &mut Ctx, args: &RedactArgs) -> CommandResult {
    write(&args.file, &redacted(&open(&args.file)?)?)?;
    ctx.println("Snapshot redacted");
    Ok(OK)
}

fn state(ctx: &mut Ctx, args: &StateArgs) -> CommandResult {
    let filter = args.filter.as_deref().map(Filter::parse).transpose();
    let filter =
        filter.map_err(|e| CommandError::new(format!("Invalid filter expression: {e}")))?;
    let mut state = offline::snapshot_state(&open(&args.file)?, args.secrets.secrets())
        .map_err(|error| CommandError::new(format!("Error reading snapshot: {error}")))?;
    if let (Some(filter), Value::Object(kinds)) = (filter, &mut state) {
        for objects in kinds.values_mut().filter_map(Value::as_array_mut) {
            // Most kinds lack the fields of any one expression.
            objects.retain(|object| filter.matches(object, &[]).unwrap_or(false));
        }
    }
    ctx.println(json::pretty(&state));
    Ok(OK)
}

/// `nomad-state-20261122-1795373580.snap`
fn default_name(now: i64) -> String {
    let seconds = now / 1_000_000_000;
    let day = jiff::Timestamp::from_second(seconds).unwrap_or_default();
    format!("nomad-state-{}-{seconds}.snap", day.strftime("%Y%m%d"))
}

/// Reads a file; errors are worded as in Nomad.
fn read(path: &str) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => format!("open {path}: no such file or directory"),
        _ => format!("open {path}: {error}"),
    })
}

fn open(path: &str) -> Result<Vec<u8>, CommandError> {
    read(path).map_err(|error| CommandError::new(format!("Error opening snapshot file: {error}")))
}

fn inspect(ctx: &mut Ctx, args: &InspectArgs) -> CommandResult {
    let file = open(&args.file)?;
    let (meta, contents) = offline::inspect(&file)
        .map_err(|error| CommandError::new(format!("Error inspecting snapshot: {error}")))?;
    let total: usize = contents.iter().map(|c| c.size).sum();
    if args.json {
        let rows = contents
            .iter()
            .map(|c| json!({ "Type": c.kind, "Count": c.count, "Size": c.size }));
        let rows: Vec<_> = rows.collect();
        let all = json!({ "Meta": meta, "Contents": rows, "TotalSize": total });
        ctx.println(json::pretty(&all));
        return Ok(OK);
    }
    let millis: Option<i64> = meta.id.rsplit('-').next().and_then(|ms| ms.parse().ok());
    let created = millis.map(|ms| ctx.time(ms.saturating_mul(1_000_000)));
    let facts = Pairs::new()
        .with("Created", created.unwrap_or_default())
        .with("ID", &meta.id)
        .with("Size", format::bytes(meta.size))
        .with("Index", meta.index.to_string())
        .with("Term", meta.term.to_string())
        .with("Version", meta.version.to_string());
    ctx.println(facts.render());
    let bytes = |size: usize| format::bytes(size as u64);
    let mut rows = table(["Type", "Count", "Size"]);
    for content in contents {
        let (kind, count) = (content.kind.to_owned(), content.count.to_string());
        rows.row([kind, count, bytes(content.size)]);
    }
    rows.row(["Total".to_owned(), "-".to_owned(), bytes(total)]);
    ctx.println(format!("\n{}", rows.render()));
    Ok(OK)
}

fn restore(ctx: &mut Ctx, args: &RestoreArgs) -> CommandResult {
    // In quotes, as in Nomad.
    let file = read(&args.file)
        .map_err(|error| CommandError::new(format!("Error opening snapshot file: {error:?}")))?;
    let client = ctx.client(&args.general)?;
    let call = client.put("/v1/operator/snapshot").timeout(TIMEOUT);
    let restored = call.body(file).send();
    restored.context("Failed to restore snapshot")?;
    ctx.println("Snapshot Restored");
    report_missing_keys(ctx, &client);
    Ok(OK)
}

/// Names the root keys of the snapshot that no server has: they must come from a backup.
fn report_missing_keys(ctx: &mut Ctx, client: &Client) {
    let keys: Vec<RootKeyMeta> = match client.get("/v1/operator/keyring/keys").read() {
        Err(error) if error.denied() => {
            return ctx.err.println(warning(
                "The tokens are now those of the snapshot, without this one. Use one of them to see \
                 whether root keys are missing: `tumen operator root keyring list`.",
            ));
        }
        // An older cluster has no root keys.
        keys => keys.unwrap_or_default(),
    };
    for key in keys.iter().filter(|key| key.missing) {
        let id = &key.key_id;
        ctx.err.println(warning(&format!(
            "No server has root key {id}, so the variables that it encrypts cannot be read. Copy \
             {id}.key from a backup into server/keystore/ in a server's data directory."
        )));
    }
}
