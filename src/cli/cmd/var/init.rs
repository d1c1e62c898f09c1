//! `var init`

use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::spec_file::write_example;

const HCL: &str = include_str!("spec.nv.hcl");
const JSON: &str = include_str!("spec.nv.json");

/// Write an example specification of a variable
///
/// An existing file is never overwritten.
#[derive(Debug, clap::Args)]
pub struct InitArgs {
    /// Path of the new file [default: spec.nv.hcl or spec.nv.json]
    file: Option<String>,
    /// Format of the file: hcl or json
    #[arg(long = "out", value_name = "FORMAT", default_value = "hcl")]
    format: String,
    /// Print nothing
    #[arg(long)]
    quiet: bool,
}

pub fn init(ctx: &mut Ctx, args: &InitArgs) -> CommandResult {
    let (text, default) = match args.format.as_str() {
        "hcl" => (HCL, "spec.nv.hcl"),
        "json" => (JSON, "spec.nv.json"),
        other => {
            return Err(CommandError::usage(format!(
                "Unknown format \"{other}\" for -out: it must be hcl or json"
            )));
        }
    };
    let name = args.file.as_deref().unwrap_or(default);
    write_example("File", name, text)?;
    if !args.quiet {
        ctx.println(format!("Example variable specification written to {name}"));
    }
    Ok(OK)
}
