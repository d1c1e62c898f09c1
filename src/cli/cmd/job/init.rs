//! `job init`

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::escape;
use crate::spec_file::write_example;
use tumen_dto::variable::Variable;

/// The example without comments.
const SHORT: &str = include_str!("example_short.nomad.hcl");
/// The example with comments.
const LONG: &str = include_str!("example.nomad.hcl");
/// The example with services that are connected through proxies.
const CONNECT: &str = include_str!("../../../../examples/shop.nomad.hcl");
/// Where the variables are whose item `template` is a job file.
const TEMPLATES: &str = "nomad/job-templates/";

/// Write an example job file
///
/// An existing file is never overwritten.
#[derive(Debug, clap::Args)]
pub struct InitArgs {
    /// Path of the new file
    #[arg(default_value = "example.nomad.hcl")]
    file: String,
    /// Write the example without comments
    #[arg(long)]
    short: bool,
    /// Write an example with services that are connected through proxies
    #[arg(long)]
    connect: bool,
    /// Write the item `template` of the variable nomad/job-templates/NAME
    #[arg(long, value_name = "NAME", conflicts_with = "connect")]
    template: Option<String>,
    /// List the names of these templates
    #[arg(long)]
    list_templates: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn init(ctx: &mut Ctx, args: &InitArgs) -> CommandResult {
    if args.list_templates {
        return list_templates(ctx, args);
    }
    let text = match &args.template {
        Some(template) => read_template(ctx, args, template)?,
        None if args.connect => CONNECT.to_owned(),
        None if args.short => SHORT.to_owned(),
        None => LONG.to_owned(),
    };
    let name = &args.file;
    write_example("Job", name, &text)?;
    ctx.println(format!("Example job file written to {name}"));
    Ok(OK)
}

fn list_templates(ctx: &mut Ctx, args: &InitArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client.get("/v1/vars").query("prefix", TEMPLATES);
    let found: Vec<Variable> = call.read().context("Error listing job templates")?;
    if found.is_empty() {
        return Err(CommandError::new(format!("No variables in {TEMPLATES}")));
    }
    for variable in found {
        ctx.println(variable.path.trim_start_matches(TEMPLATES));
    }
    Ok(OK)
}

fn read_template(ctx: &Ctx, args: &InitArgs, name: &str) -> Result<String, CommandError> {
    let client = ctx.client(&args.general)?;
    let call = client.get(format!("/v1/var/{TEMPLATES}{}", escape(name)));
    let found: serde_json::Value = call.read().context("Error reading the job template")?;
    let text = found["Items"]["template"].as_str().map(str::to_owned);
    text.ok_or_else(|| CommandError::new(format!("{TEMPLATES}{name} has no item `template`")))
}
