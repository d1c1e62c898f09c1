//! `var put`, `var purge`

use hyper::StatusCode;

use super::output::{Format, OutputFlags, render};
use super::{api_path, conflict, spec};
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::values;
use tumen_dto::variable::Variable;

/// Create or update a variable
///
/// Writes `KEY=VALUE` items, a specification (`@FILE`, or `-` for standard input), or both. All
/// items are replaced. The value `@FILE` is the content of a file. An existing variable is only
/// overwritten with -check-index or -force.
#[derive(Debug, clap::Args)]
pub struct PutArgs {
    /// Path of the variable, then its specification or items
    #[arg(required = true, value_name = "PATH")]
    arguments: Vec<String>,
    /// Overwrite the variable whatever its index
    #[arg(long)]
    force: bool,
    /// Only write if the variable has this modify index; 0: only if it does not exist
    #[arg(long, value_name = "INDEX", value_parser = values::number::<u64>)]
    check_index: Option<u64>,
    /// Format of the specification: hcl or json [default: from the file's name]
    #[arg(long = "in", value_name = "FORMAT")]
    input: Option<String>,
    /// Print to standard error what is written
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    output: OutputFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Delete a variable
#[derive(Debug, clap::Args)]
pub struct PurgeArgs {
    /// Path of the variable
    path: String,
    /// Only delete the variable if it has this modify index
    #[arg(long, value_name = "INDEX", value_parser = values::number::<u64>)]
    check_index: Option<u64>,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn put(ctx: &mut Ctx, args: &PutArgs) -> CommandResult {
    let format = args.output.resolve(ctx, "none")?;
    if args.force && args.check_index.is_some() {
        return Err(CommandError::usage(
            "Only one of -force and -check-index can be used",
        ));
    }
    let (mut variable, items) = spec::read(ctx, &args.arguments, args.input.as_deref())?;
    spec::add_items(ctx, &mut variable, items)?;
    if variable.items.as_ref().is_none_or(|items| items.is_empty()) {
        return Err(CommandError::usage(
            "The variable needs at least one item: KEY=VALUE",
        ));
    }
    let expected = args.check_index.unwrap_or(variable.modify_index);
    let client = ctx.client(&args.general)?;
    let path = variable.path.clone();
    if args.verbose {
        let count = variable.items.as_ref().map_or(0, |items| items.len());
        ctx.err
            .println(format!("Writing {count} items to variable \"{path}\""));
    }
    // The namespace in the body counts.
    if let Some(namespace) = &client.config.namespace {
        variable.namespace.clone_from(namespace);
    }
    let mut call = client.put_json(api_path(&path), &variable);
    if client.config.namespace.is_none() {
        call = call.namespace(&variable.namespace);
    }
    if !args.force {
        call = call.query("cas", expected);
    }
    let response = call.send_allowing(StatusCode::CONFLICT);
    let response = response.context("Error creating variable")?;
    if let Some(conflict) = conflict(ctx, &response, expected) {
        return Err(conflict);
    }
    let written: Variable = response.json().context("Error creating variable")?;
    match render(ctx, &written, &format)? {
        Some(text) => ctx.println(text),
        None if format == Format::None => ctx.println(format!(
            "Created variable \"{path}\" with modify index {}",
            written.modify_index
        )),
        None => {}
    }
    Ok(OK)
}

pub fn purge(ctx: &mut Ctx, args: &PurgeArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client
        .delete(api_path(&args.path))
        .query_opt("cas", args.check_index);
    let response = call.send_allowing(StatusCode::CONFLICT);
    let response = response.context("Error purging variable")?;
    if let Some(conflict) = conflict(ctx, &response, args.check_index.unwrap_or(0)) {
        return Err(conflict);
    }
    ctx.println(format!("Successfully purged variable \"{}\"!", args.path));
    Ok(OK)
}
