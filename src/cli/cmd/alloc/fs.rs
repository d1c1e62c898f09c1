//! `alloc fs`

use super::frames;
use super::logs::{TailFlags, last_lines};
use super::target::{self, TargetFlags};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::format;
use crate::http_client::{ApiError, Client};
use crate::output::table;
use tumen_dto::alloc::Allocation;
use tumen_dto::client::AllocFileInfo;

/// List or print the files of an allocation
#[derive(Debug, clap::Args)]
pub struct FsArgs {
    /// Id or prefix of the allocation
    allocation: String,
    /// Directory to list or file to print
    #[arg(default_value = "/", value_name = "REMOTE_PATH")]
    path: String,
    /// Print sizes in bytes
    #[arg(long = "H")]
    machine_readable: bool,
    #[command(flatten)]
    target: TargetFlags,
    /// Show information about the path instead of its contents
    #[arg(long)]
    stat: bool,
    /// Follow the file until interrupted
    #[arg(long = "f")]
    follow: bool,
    #[command(flatten)]
    tail: TailFlags,
    /// Accepted for compatibility; has no effect
    #[arg(long = "verbose")]
    _verbose: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn fs(ctx: &mut Ctx, args: &FsArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let alloc = target::alloc(ctx, &args.target, &client, &args.allocation)?;
    let (path, plain) = (&args.path, args.machine_readable);
    let info: AllocFileInfo = read(&client, &alloc, "stat", path)?;
    if args.stat {
        let mut rows = table(["Mode", "Size", "Modified Time", "Content Type", "Name"]);
        let mut cells = row(ctx, &info, plain);
        cells.insert(3, info.content_type.clone());
        rows.row(cells);
        ctx.println(rows.render());
        return Ok(OK);
    }
    if info.is_dir {
        let entries: Option<Vec<AllocFileInfo>> = read(&client, &alloc, "ls", path)?;
        let mut rows = table(["Mode", "Size", "Modified Time", "Name"]);
        for entry in entries.unwrap_or_default() {
            rows.row(row(ctx, &entry, plain));
        }
        ctx.println(rows.render());
        return Ok(OK);
    }
    print_file(ctx, args, &client, &alloc)
}

fn without_context(error: ApiError) -> CommandError {
    CommandError::new(error.to_string())
}

fn read<T: serde::de::DeserializeOwned>(
    client: &Client,
    alloc: &Allocation,
    verb: &str,
    path: &str,
) -> Result<T, CommandError> {
    let call = client.get(format!("/v1/client/fs/{verb}/{}", alloc.id));
    let response = call.namespace(&alloc.namespace).query("path", path).read();
    response.map_err(without_context)
}

fn row(ctx: &Ctx, info: &AllocFileInfo, plain: bool) -> Vec<String> {
    let size = if plain {
        info.size.to_string()
    } else {
        format::bytes(u64::try_from(info.size).unwrap_or(0))
    };
    let slash = if info.is_dir { "/" } else { "" };
    vec![
        info.file_mode.clone(),
        size,
        ctx.time(info.mod_time.0.0),
        format!("{}{slash}", info.name),
    ]
}

fn print_file(ctx: &mut Ctx, args: &FsArgs, client: &Client, alloc: &Allocation) -> CommandResult {
    let tail = args.tail.tail();
    let get = |verb: &str| {
        let call = client.get(format!("/v1/client/fs/{verb}/{}", alloc.id));
        call.namespace(&alloc.namespace).query("path", &args.path)
    };
    if args.follow || tail.is_some() {
        let call = get("stream").query("follow", args.follow);
        let call = match tail {
            Some(tail) => call.query("origin", "end").query("offset", tail.bytes),
            None => call.query("origin", "start").query("offset", 0),
        };
        let mut text = Vec::new();
        let lines = tail.and_then(|t| t.lines);
        let out = &mut ctx.out;
        let mut first = lines;
        let work = frames::read(call, |frame| {
            if args.follow {
                let data = match first.filter(|_| !frame.data.is_empty()) {
                    Some(lines) => {
                        first = None;
                        last_lines(&frame.data, lines)
                    }
                    None => &frame.data,
                };
                out.write_raw(data);
            } else {
                text.extend_from_slice(&frame.data);
            }
            out.failed.is_none()
        });
        frames::ended(client.block_on(work)).map_err(without_context)?;
        ctx.out
            .write_raw(lines.map_or(text.as_slice(), |n| last_lines(&text, n)));
        return Ok(OK);
    }
    get("cat").copy_to(&mut ctx.out).map_err(without_context)?;
    Ok(OK)
}
