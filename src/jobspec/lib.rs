//! Parses job files into job drafts.
//!
//! [`parse`] reads HCL2 or its JSON syntax, evaluates it with the given [`Variables`] and returns a
//! [`JobDraft`] and all errors with their positions. It does no I/O itself: functions such as
//! `file` read from the host through [`HostAccess`].
//!
//! The steps: [`syntax`] or [`json`] parses the text into an HCL body, whose templates [`strip`]
//! trims. [`variables`] evaluates variables and locals. [`decode`] converts the body to the JSON of
//! Nomad's API, as described by [`schema`]; [`eval`] evaluates its expressions. serde deserializes
//! the draft from that JSON.

mod call;
mod decode;
mod diag;
mod dynamic;
mod eval;
mod funcs;
mod json;
pub mod layout;
pub mod render;
mod scan;
mod schema;
mod scope;
mod strip;
mod syntax;
mod template;
mod traverse;
mod types;
mod value;
mod values;
mod variables;

use hcl_edit::Span as _;
use hcl_edit::structure::{Block, Body, Structure};
use serde_json::Value as Json;

pub use diag::{Diagnostic, Location, Position, Severity, Source};
pub use funcs::yaml::{YamlError, yaml_texts};
pub use values::values;
pub use variables::{ENV_PREFIX, Variables};

use diag::{did_you_mean, limited};
use eval::Eval;
use schema::JOB;
use tumen_admission::draft::JobDraft;

/// What functions in a job file may read from the host. Errors are messages for the user.
pub trait HostAccess {
    /// Reads a file.
    fn read(&self, path: &str) -> Result<Vec<u8>, String>;
    /// Whether a file exists.
    fn exists(&self, path: &str) -> Result<bool, String>;
    /// Lists all files below a directory, as paths relative to it.
    fn list(&self, dir: &str) -> Result<Vec<String>, String>;
    /// Returns the absolute path.
    fn absolute(&self, path: &str) -> Result<String, String>;
    /// Replaces a leading `~` with the home directory.
    fn expand_home(&self, path: &str) -> Result<String, String>;
    /// Returns a random UUID.
    fn uuid(&self) -> Result<String, String>;
}

/// No access: for job files that a server receives.
pub struct NoHostAccess;

const DISABLED: &str = "filesystem function disabled";

impl HostAccess for NoHostAccess {
    fn read(&self, _: &str) -> Result<Vec<u8>, String> {
        Err(DISABLED.to_string())
    }

    fn exists(&self, _: &str) -> Result<bool, String> {
        Err(DISABLED.to_string())
    }

    fn list(&self, _: &str) -> Result<Vec<String>, String> {
        Err(DISABLED.to_string())
    }

    fn absolute(&self, _: &str) -> Result<String, String> {
        Err(DISABLED.to_string())
    }

    fn expand_home(&self, _: &str) -> Result<String, String> {
        Err(DISABLED.to_string())
    }

    fn uuid(&self) -> Result<String, String> {
        Err("random values are disabled".to_string())
    }
}

/// The maximum size of a job file, which is above the limit for the source that a server stores.
pub const SOURCE_BYTES_MAX: usize = 4 << 20;

/// Returns the syntax errors of a text. Does not check the types of blocks and arguments.
pub fn check(source: &Source) -> Vec<Diagnostic> {
    syntax::parse(source).err().unwrap_or_default()
}

/// Parses a job file. Returns a draft unless a diagnostic is an error.
pub fn parse(
    source: &Source,
    variables: &Variables,
    host: &dyn HostAccess,
) -> (Option<JobDraft>, Vec<Diagnostic>) {
    let refuse = |summary: &str, detail: &str| {
        let location = source.whole();
        (None, vec![Diagnostic::error(location, summary, detail)])
    };
    if source.text.trim().is_empty() {
        return refuse("Job spec is empty", "The file contains only white space.");
    }
    if source.text.len() > SOURCE_BYTES_MAX {
        return refuse("Job file too large", "A job file may have at most 4 MiB.");
    }
    let is_json = source.text.trim_start().starts_with('{');
    let parsed = if is_json {
        json::parse(source)
    } else {
        syntax::parse(source)
    };
    let body = match parsed {
        Ok(body) => body,
        Err(diags) => return (None, diags),
    };
    let mut eval = Eval::new(source, host);
    eval.spans = !is_json;
    let scope = eval.root_scope(&body, variables);
    let json = job_block(&mut eval, &body).map(|block| Json::Object(eval.job(block, &JOB, &scope)));
    let mut diags = eval.diags;
    diags.append(&mut eval.unset_used);
    let mut diags = limited(diags);
    if diags.iter().any(Diagnostic::is_error) {
        return (None, diags);
    }
    let Some(json) = json else {
        return (None, diags);
    };
    match serde_json::from_value(json) {
        Ok(draft) => (Some(draft), diags),
        Err(error) => {
            let detail = format!("The job does not match the format of the API: {error}.");
            diags.push(Diagnostic::error(source.whole(), "Invalid job", detail));
            (None, diags)
        }
    }
}

/// Returns the job block. Reports duplicates and unknown blocks and arguments at the top level.
fn job_block<'b>(eval: &mut Eval<'_>, body: &'b Body) -> Option<&'b Block> {
    const KNOWN: [&str; 4] = ["job", "variable", "variables", "locals"];
    let mut job: Option<&Block> = None;
    for structure in body {
        match structure {
            Structure::Attribute(attribute) => {
                let name = attribute.key.as_str();
                let detail = format!("An argument named {name:?} is not expected here.");
                eval.error(attribute.key.span(), "Unsupported argument", detail);
            }
            Structure::Block(block) if block.ident.as_str() == "job" => match job {
                None => job = Some(block),
                Some(first) => {
                    let at = eval.location(decode::def_span(first));
                    let detail = format!(
                        "Only one block of type \"job\" is allowed. Previous definition was at \
                         {at}."
                    );
                    eval.error(decode::def_span(block), "Duplicate job block", detail);
                }
            },
            Structure::Block(block) => {
                let name = block.ident.as_str();
                if !KNOWN.contains(&name) {
                    let hint = did_you_mean(name, KNOWN);
                    let detail = format!("Blocks of type {name:?} are not expected here.{hint}");
                    eval.error(block.ident.span(), "Unsupported block type", detail);
                }
            }
        }
    }
    if job.is_none() && eval.diags.is_empty() {
        let diag = Diagnostic::error(None, "Missing job block", "A job block is required");
        eval.diags.push(diag);
    }
    job
}

#[cfg(test)]
mod interpolation_tests;
#[cfg(test)]
mod limit_tests;
#[cfg(test)]
mod reference_tests;
#[cfg(test)]
mod tests;
