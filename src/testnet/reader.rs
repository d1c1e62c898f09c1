//! Reads topology and scenario files (HCL), and collects all errors with their lines.

use std::fmt;

use hcl_edit::Span;
use hcl_edit::structure::{Attribute, Body};

use tumen_model::closest_match;

/// Suggests the known word closest to `word`, or lists all known words.
pub fn suggestion(word: &str, known: &[&str]) -> String {
    match closest_match(word, known.iter().copied()) {
        Some(name) => format!("did you mean `{name}`?"),
        None => format!("there are {}", known.join(", ")),
    }
}

/// A file that is being read, with the errors found so far.
pub(super) struct Reader<'a> {
    file: &'a str,
    text: &'a str,
    errors: Vec<String>,
}

impl<'a> Reader<'a> {
    /// Parses a file's text. `file` is its name in messages.
    pub(super) fn open(file: &'a str, text: &'a str) -> Result<(Body, Self), Vec<String>> {
        let body = text.parse().map_err(|e: hcl_edit::parser::Error| {
            let (line, column) = (e.location().line(), e.location().column());
            vec![format!("{file}:{line}:{column}: {}", e.message())]
        })?;
        let errors = Vec::new();
        let reader = Self { file, text, errors };
        Ok((body, reader))
    }

    /// Returns the errors, if there are any.
    pub(super) fn finish(self) -> Result<(), Vec<String>> {
        if self.errors.is_empty() {
            Ok(())
        } else {
            Err(self.errors)
        }
    }

    pub(super) fn error(&mut self, at: &impl Span, what: impl fmt::Display) {
        let line = at
            .span()
            .map_or(0, |span| self.text[..span.start].matches('\n').count() + 1);
        self.errors.push(format!("{}:{line}: {what}", self.file));
    }

    pub(super) fn unknown_key(&mut self, at: &impl Span, key: &str, inside: &str, known: &[&str]) {
        let hint = suggestion(key, known);
        self.error(at, format!("{inside} has no key `{key}`; {hint}"));
    }

    pub(super) fn string(&mut self, attribute: &Attribute) -> Option<String> {
        let text = attribute.value.as_str().map(str::to_owned);
        if text.is_none() {
            let what = format!("`{}` must be a string", attribute.key.as_str());
            self.error(&attribute.value, what);
        }
        text
    }

    pub(super) fn number(&mut self, attribute: &Attribute) -> Option<u32> {
        let number = attribute.value.as_number().and_then(|n| n.as_u64());
        let number = number.and_then(|n| u32::try_from(n).ok());
        if number.is_none() {
            let what = format!("`{}` must be a whole number", attribute.key.as_str());
            self.error(&attribute.value, what);
        }
        number
    }
}
