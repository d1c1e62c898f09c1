//! Diagnostics: errors and warnings with their positions in a source text.

use std::fmt;
use std::ops::Range;

use tumen_model::closest_match;

/// How many diagnostics are reported for a file. Another one then says that there are more.
pub(super) const DIAGNOSTICS_MAX: usize = 100;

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

    /// The offsets at which its lines start.
    pub(super) fn lines(&self) -> Lines {
        let later = self.text.match_indices('\n').map(|(at, _)| at + 1);
        Lines([0].into_iter().chain(later).collect())
    }

    /// The position of a byte offset. An offset beyond the end means the end.
    fn position(&self, lines: &Lines, byte: usize) -> Position {
        let byte = self.text.floor_char_boundary(byte);
        let line = lines.0.partition_point(|start| *start <= byte);
        Position {
            line,
            column: self.text[lines.0[line - 1]..byte].chars().count() + 1,
            byte,
        }
    }

    /// The location of a byte range in this text. For many, use [`locate`](Self::locate).
    pub(super) fn location(&self, span: Range<usize>) -> Location {
        self.locate(&self.lines(), span)
    }

    /// The location of a byte range in this text, whose lines are known.
    pub(super) fn locate(&self, lines: &Lines, span: Range<usize>) -> Location {
        let (start, end) = (
            self.position(lines, span.start),
            self.position(lines, span.end),
        );
        Location {
            file: self.name.clone(),
            range: Some((start, end)),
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

/// Where the lines of a [`Source`] start.
pub(super) struct Lines(Vec<usize>);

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

/// Cuts off what exceeds [`DIAGNOSTICS_MAX`], and says so. Warnings give way to errors.
pub(super) fn limited(mut diags: Vec<Diagnostic>) -> Vec<Diagnostic> {
    if diags.len() > DIAGNOSTICS_MAX {
        diags.sort_by_key(|diag| !diag.is_error());
        let severity = diags[DIAGNOSTICS_MAX].severity;
        diags.truncate(DIAGNOSTICS_MAX);
        let detail = format!("Only the first {DIAGNOSTICS_MAX} are shown.");
        let more = Diagnostic::error(None, "Too many problems", detail);
        diags.push(Diagnostic { severity, ..more });
    }
    diags
}

/// Suggests the known name that is closest to `given`, as a sentence to append; empty if none is.
pub(super) fn did_you_mean<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    closest_match(given, known).map_or_else(String::new, |name| format!(" Did you mean {name:?}?"))
}
