//! Prints a variable in the format that `-out` selects.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::context::Ctx;
use crate::error::CommandError;
use crate::format::quoted;
use crate::json::escape_controls;
use crate::output::{Pairs, section};
use crate::template;
use tumen_dto::variable::{Variable, VariableLock};

/// Selects the format of a variable.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct OutputFlags {
    /// Format of the output: none, table, hcl, json or go-template [default: json, and on a
    /// terminal a text]
    #[arg(long = "out", value_name = "FORMAT")]
    pub format: Option<String>,
    /// Go template for -out=go-template, such as '{{.Items.password}}'
    #[arg(long)]
    pub template: Option<String>,
    /// Accepted for compatibility; has no effect
    #[arg(long = "ui")]
    _ui: bool,
}

impl OutputFlags {
    /// The flags of a command that declares them itself.
    pub fn new(format: Option<String>, template: Option<String>) -> Self {
        Self {
            format,
            template,
            _ui: false,
        }
    }

    /// The format; `on_terminal` is the default for a person.
    pub fn resolve(&self, ctx: &Ctx, on_terminal: &'static str) -> Result<Format, CommandError> {
        let default = if ctx.stdout_is_terminal {
            on_terminal
        } else {
            "json"
        };
        let format = match self.format.as_deref().unwrap_or(default) {
            "none" => Format::None,
            "table" => Format::Table,
            "terse" => Format::Terse,
            "hcl" => Format::Hcl,
            "json" => Format::Json,
            "go-template" => {
                let template = self.template.clone().filter(|text| !text.is_empty());
                return template.map(Format::Template).ok_or_else(|| {
                    CommandError::usage("-out=go-template needs a template in -template")
                });
            }
            other => {
                return Err(CommandError::usage(format!(
                    "Unknown format \"{other}\" for -out"
                )));
            }
        };
        if self.template.is_some() {
            return Err(CommandError::usage(
                "-template can only be used with -out=go-template",
            ));
        }
        Ok(format)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Format {
    None,
    Table,
    Terse,
    Hcl,
    Json,
    Template(String),
}

/// A variable with its keys in the order of Nomad's command.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Shown<'a> {
    namespace: &'a str,
    path: &'a str,
    create_index: u64,
    modify_index: u64,
    create_time: i64,
    modify_time: i64,
    items: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lock: Option<&'a VariableLock>,
}

/// The text of a variable; `None` if there is nothing to print.
pub fn render(
    ctx: &Ctx,
    variable: &Variable,
    format: &Format,
) -> Result<Option<String>, CommandError> {
    let none = BTreeMap::new();
    let shown = Shown {
        namespace: &variable.namespace,
        path: &variable.path,
        create_index: variable.create_index,
        modify_index: variable.modify_index,
        create_time: variable.create_time,
        modify_time: variable.modify_time,
        items: variable.items.as_ref().unwrap_or(&none),
        lock: variable.lock.as_ref(),
    };
    Ok(Some(match format {
        Format::None => return Ok(None),
        Format::Table => table(ctx, &shown),
        Format::Terse => {
            let text = "-out=terse is only possible for lists";
            return Err(CommandError::usage(text));
        }
        Format::Hcl => hcl(&shown),
        Format::Json => escape_controls(
            &serde_json::to_string_pretty(&shown).expect("plain data has a JSON form"),
        ),
        Format::Template(text) => {
            let data = serde_json::to_value(&shown).expect("plain data has a JSON form");
            template::render(text, &data)
                .map_err(|e| CommandError::new(format!("Error formatting the data: {e}")))?
        }
    }))
}

fn table(ctx: &Ctx, variable: &Shown<'_>) -> String {
    let mut head = Pairs::new()
        .with("Namespace", variable.namespace)
        .with("Path", variable.path)
        .with("Create Time", ctx.time(variable.create_time));
    if variable.modify_time != variable.create_time {
        head.add("Modify Time", ctx.time(variable.modify_time));
    }
    head.add("Check Index", variable.modify_index.to_string());
    if let Some(lock) = variable.lock {
        head.add("Lock ID", &lock.id);
    }
    let mut items = Pairs::new();
    for (key, value) in variable.items {
        items.add(key, value);
    }
    format!("{}\n{}", head.render(), section("Items", &items.render()))
}

/// A specification that `var put` reads.
fn hcl(variable: &Shown<'_>) -> String {
    let key = |key: &str| {
        if is_identifier(key) {
            key.to_owned()
        } else {
            text(key)
        }
    };
    let keys: Vec<String> = variable.items.keys().map(|name| key(name)).collect();
    let width = keys.iter().map(String::len).max().unwrap_or(0);
    let items = keys.iter().zip(variable.items.values());
    let items: String = items
        .map(|(key, value)| format!("  {key:width$} = {}\n", text(value)))
        .collect();
    format!(
        "namespace    = {}\npath         = {}\ncreate_index = {}\nmodify_index = {}\n\
         create_time  = {}\nmodify_time  = {}\n\nitems = {{\n{items}}}",
        text(variable.namespace),
        text(variable.path),
        variable.create_index,
        variable.modify_index,
        variable.create_time,
        variable.modify_time,
    )
}

/// A string in HCL, in which `${` and `%{` would begin a template.
fn text(text: &str) -> String {
    quoted(text).replace("${", "$${").replace("%{", "%%{")
}

fn is_identifier(text: &str) -> bool {
    let is_first = |c: char| c.is_ascii_alphabetic() || c == '_';
    text.starts_with(is_first)
        && text
            .chars()
            .all(|c| is_first(c) || c.is_ascii_digit() || c == '-')
}
