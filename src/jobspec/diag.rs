//! Diagnostics: errors and warnings with their positions in a source text.

use std::fmt;
use std::ops::Range;

use tumen_model::closest_match;

/// The text of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The name in messages, usually the path that the user gave.
    pub name: String,
    pub text: String,
}

impl Source {
    /// Removes a byte-order mark, which some editors write.
    pub fn new(name: impl Into<String>, text: impl Into<String>) -> Self {
        let mut text = text.into();
        if text.starts_with('\u{feff}') {
            text.remove(0);
        }
        Self {
            name: name.into(),
            text,
        }
    }

    /// The position of a byte offset. An offset beyond the end means the end.
    fn position(&self, byte: usize) -> Position {
        let mut byte = byte.min(self.text.len());
        while !self.text.is_char_boundary(byte) {
            byte -= 1;
        }
        let before = &self.text[..byte];
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        Position {
            line: before.matches('\n').count() + 1,
            column: before[line_start..].chars().count() + 1,
            byte,
        }
    }

    /// The location of a byte range in this text.
    pub(super) fn location(&self, span: Range<usize>) -> Location {
        Location {
            file: self.name.clone(),
            range: Some((self.position(span.start), self.position(span.end))),
        }
    }

    /// The whole text, for errors without a position in it.
    pub(super) fn whole(&self) -> Location {
        Location {
            file: self.name.clone(),
            range: None,
        }
    }
}

/// A position in a text. Lines and columns count from 1, columns in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub line: usize,
    pub column: usize,
    pub byte: usize,
}

/// A file and a range in it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    pub file: String,
    /// Start and end (exclusive); `None` is the whole text.
    pub range: Option<(Position, Position)>,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((start, end)) = self.range else {
            return f.write_str(&self.file);
        };
        write!(f, "{}:{},{}-", self.file, start.line, start.column)?;
        if end.line == start.line {
            write!(f, "{}", end.column)
        } else {
            write!(f, "{},{}", end.line, end.column)
        }
    }
}

/// An error or a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    pub severity: Severity,
    /// Names the kind of error in a few words; tools match on it.
    pub summary: String,
    /// Describes the error and, where possible, how to fix it.
    pub detail: String,
    pub location: Option<Location>,
}

/// An error makes the job unusable, a warning does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Error,
    Warning,
}

impl Diagnostic {
    pub(super) fn error(
        location: impl Into<Option<Location>>,
        summary: impl Into<String>,
        detail: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Error,
            summary: summary.into(),
            detail: detail.into(),
            location: location.into(),
        }
    }

    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Some(location) => write!(f, "{location}: {}; {}", self.summary, self.detail),
            None => write!(f, "<nil>: {}; {}", self.summary, self.detail),
        }
    }
}

/// Suggests the known name that is closest to `given`, as a sentence to append; empty if none is.
pub(super) fn did_you_mean<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    closest_match(given, known).map_or_else(String::new, |name| format!(" Did you mean {name:?}?"))
}
