//! Parses HCL's native syntax.

use hcl_edit::structure::Body;
use hcl_edit::visit_mut::VisitMut as _;

use super::diag::{Diagnostic, Source};
use super::scan;
use super::strip::TemplateTrimmer;
use tumen_model::job::reference::is_name;

/// Parses a text. Returns the errors that [`scan`] finds, or else the one of the parser.
pub(super) fn parse(source: &Source) -> Result<Body, Vec<Diagnostic>> {
    match hcl_edit::parser::parse_body(&source.text) {
        Ok(mut body) => {
            let broken = scan::multi_line_strings(source);
            if broken.is_empty() {
                TemplateTrimmer::of_hcl(&source.text).visit_body_mut(&mut body);
                Ok(body)
            } else {
                Err(broken)
            }
        }
        Err(error) => {
            if let Some(at) = source.text.find('\x1b') {
                let detail = "The file contains terminal escape codes, such as colours.";
                let location = source.location(at..at + 1);
                return Err(vec![Diagnostic::error(
                    location,
                    "Invalid character",
                    detail.to_owned(),
                )]);
            }
            let mut found = scan::find_errors(source);
            if found.is_empty() {
                let at = error.location().offset();
                let end = (at + 1).min(source.text.len());
                let location = source.location(at..end.max(at));
                let detail = match quoted_reference(&source.text, at) {
                    Some(quoted) => {
                        format!("A name that starts with a digit needs quotes: {quoted}.")
                    }
                    None => format!("The parser found {}.", error.message()),
                };
                found.push(Diagnostic::error(location, "Invalid syntax", detail));
            }
            Err(found)
        }
    }
}

/// `${meta["56net"]}`, if the text has `${meta.56net}` at this offset.
fn quoted_reference(text: &str, at: usize) -> Option<String> {
    let start = text.get(..at)?.rfind("${")? + 2;
    let (reference, _) = text[start..].split_once('}')?;
    let (group, key) = reference.split_once('.')?;
    let numeric = key.starts_with(|c: char| c.is_ascii_digit());
    (numeric && is_name(reference)).then(|| format!("${{{group}[\"{key}\"]}}"))
}
