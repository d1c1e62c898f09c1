//! Finds the errors in a text that the parser rejects, with the messages of HCL's own parser.
//!
//! The parser stops at the first error and often reports another position than that of the cause.
//! This scanner knows only the basic syntax (bodies, strings, heredocs, brackets), which is enough
//! to report the common errors, several at once, at their exact positions.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::Range;

use super::diag::{DIAGNOSTICS_MAX, Diagnostic, Lines, Location, Source, limited};

/// Deeper nesting is left to the parser, which rejects it.
const DEPTH_MAX: usize = 200;

/// Returns the errors in the basic syntax.
pub(super) fn find_errors(source: &Source) -> Vec<Diagnostic> {
    let mut scan = Scanner {
        source,
        lines: OnceCell::new(),
        bytes: source.text.as_bytes(),
        at: 0,
        out: Vec::new(),
    };
    // If the scan ended early, the cause is already reported.
    let _ended = scan.body(None, 0);
    limited(scan.out)
}

/// Returns the errors for quoted strings with line breaks, which the parser accepts.
pub(super) fn multi_line_strings(source: &Source) -> Vec<Diagnostic> {
    let mut found = find_errors(source);
    found.retain(|diag| diag.summary == MULTI_LINE);
    found
}

const MULTI_LINE: &str = "Invalid multi-line string";

/// The scan cannot continue after an error.
struct Aborted;

struct Scanner<'s> {
    source: &'s Source,
    lines: OnceCell<Lines>,
    bytes: &'s [u8],
    at: usize,
    out: Vec<Diagnostic>,
}

impl Scanner<'_> {
    fn report(&mut self, span: Range<usize>, summary: &str, detail: &str) {
        if self.out.len() <= DIAGNOSTICS_MAX {
            let location = self.location(span);
            self.out.push(Diagnostic::error(location, summary, detail));
        }
    }

    fn location(&self, span: Range<usize>) -> Location {
        let lines = self.lines.get_or_init(|| self.source.lines());
        self.source.locate(lines, span)
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    fn starts_with(&self, text: &str) -> bool {
        self.bytes[self.at..].starts_with(text.as_bytes())
    }

    /// Skips white space and comments, and also line ends if `newlines`.
    fn skip(&mut self, newlines: bool) {
        loop {
            match self.peek() {
                Some(b' ' | b'\t' | b'\r') => self.at += 1,
                Some(b'\n') if newlines => self.at += 1,
                Some(b'#') => self.line_end(),
                Some(b'/') if self.starts_with("//") => self.line_end(),
                Some(b'/') if self.starts_with("/*") => {
                    let rest = &self.source.text[self.at..];
                    self.at += rest.find("*/").map_or(rest.len(), |end| end + 2);
                }
                _ => return,
            }
        }
    }

    fn line_end(&mut self) {
        let rest = &self.bytes[self.at..];
        let end = rest.iter().position(|b| *b == b'\n');
        self.at += end.unwrap_or(rest.len());
    }

    /// Reads an identifier, if there is one.
    fn name(&mut self) -> Option<Range<usize>> {
        let rest = &self.source.text[self.at..];
        let first = rest.chars().next()?;
        if !(first.is_alphabetic() || first == '_') {
            return None;
        }
        let is_inside = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
        let length = rest.find(|c| !is_inside(c)).unwrap_or(rest.len());
        let start = self.at;
        self.at += length;
        Some(start..self.at)
    }

    /// Scans a body up to its closing brace; `open` is the offset of the opening one.
    fn body(&mut self, open: Option<usize>, depth: usize) -> Result<(), Aborted> {
        if depth > DEPTH_MAX {
            return Err(Aborted);
        }
        let mut arguments: BTreeMap<String, Range<usize>> = BTreeMap::new();
        loop {
            if self.out.len() > DIAGNOSTICS_MAX {
                return Err(Aborted);
            }
            self.skip(true);
            match (self.peek(), open) {
                (None, None) => return Ok(()),
                (None, Some(brace)) => {
                    self.report(
                        brace..brace + 1,
                        "Unclosed configuration block",
                        "There is no closing brace for this block before the end of the file. \
                         This may be caused by incorrect brace nesting elsewhere in this file.",
                    );
                    return Err(Aborted);
                }
                (Some(b'}'), Some(_)) => {
                    self.at += 1;
                    return Ok(());
                }
                (Some(b'"'), _) => {
                    let at = self.at;
                    self.report(
                        at..at + 1,
                        "Invalid argument name",
                        "Argument names must not be quoted.",
                    );
                    self.line_end();
                }
                _ => self.structure(&mut arguments, depth)?,
            }
        }
    }

    /// Scans an argument or a block.
    fn structure(
        &mut self,
        arguments: &mut BTreeMap<String, Range<usize>>,
        depth: usize,
    ) -> Result<(), Aborted> {
        let Some(name) = self.name() else {
            let width = self.source.text[self.at..]
                .chars()
                .next()
                .map_or(0, char::len_utf8);
            self.report(
                self.at..self.at + width,
                "Argument or block definition required",
                "An argument or block definition is required here.",
            );
            return Err(Aborted);
        };
        self.skip(false);
        if self.peek() == Some(b'=') {
            let text = self.source.text[name.clone()].to_string();
            if let Some(before) = arguments.get(&text) {
                let detail = format!(
                    "The argument {text:?} was already set at {}. Each argument may be set only \
                     once.",
                    self.location(before.clone())
                );
                self.report(name, "Attribute redefined", &detail);
            } else {
                arguments.insert(text, name);
            }
            self.at += 1;
            return self.expression(depth);
        }
        loop {
            match self.peek() {
                Some(b'"') => self.string(depth)?,
                Some(b'{') => {
                    let open = self.at;
                    self.at += 1;
                    return self.body(Some(open), depth + 1);
                }
                Some(b'=') => {
                    self.report(
                        self.at..self.at + 1,
                        "Invalid block definition",
                        "The equals sign \"=\" indicates an argument definition, and must not be \
                         used when defining a block.",
                    );
                    self.at += 1;
                    return self.expression(depth);
                }
                _ if self.name().is_some() => {}
                _ => {
                    self.report(
                        self.at..(self.at + 1).min(self.bytes.len()),
                        "Invalid block definition",
                        "Either a quoted string block label or an opening brace (\"{\") is \
                         expected here.",
                    );
                    return Err(Aborted);
                }
            }
            self.skip(false);
        }
    }

    /// Scans an expression up to the end of its line, or of the one-line block that contains it.
    fn expression(&mut self, depth: usize) -> Result<(), Aborted> {
        self.skip(false);
        if self.peek().is_none_or(|b| b"=,)]}*/?:.>%&|\n".contains(&b)) {
            self.invalid_expression();
            self.line_end();
            return Ok(());
        }
        let mut nesting = 0_usize;
        while let Some(byte) = self.peek() {
            match byte {
                b'\n' if nesting == 0 => return Ok(()),
                b'}' if nesting == 0 => return Ok(()),
                b'"' => self.string(depth)?,
                b'<' if self.starts_with("<<") => self.heredoc()?,
                b'#' => self.skip(false),
                b'/' if self.starts_with("//") || self.starts_with("/*") => self.skip(false),
                b'(' | b'[' | b'{' => {
                    nesting += 1;
                    self.at += 1;
                }
                b')' | b']' | b'}' => {
                    nesting = nesting.saturating_sub(1);
                    self.at += 1;
                }
                _ => self.at += 1,
            }
        }
        Ok(())
    }

    fn invalid_expression(&mut self) {
        let end = (self.at + 1).min(self.bytes.len());
        self.report(
            self.at..end,
            "Invalid expression",
            "Expected the start of an expression, but found an invalid expression token.",
        );
    }

    /// Scans a quoted string with its templates.
    fn string(&mut self, depth: usize) -> Result<(), Aborted> {
        if depth > DEPTH_MAX {
            return Err(Aborted);
        }
        self.at += 1;
        while let Some(byte) = self.peek() {
            match byte {
                b'\\' => self.at += 2,
                b'"' => {
                    self.at += 1;
                    return Ok(());
                }
                b'$' | b'%' if self.starts_with("$${") || self.starts_with("%%{") => self.at += 3,
                b'$' | b'%' if self.bytes.get(self.at + 1) == Some(&b'{') => {
                    self.at += 2;
                    self.interpolation(depth)?;
                }
                b'\n' => {
                    self.report(
                        self.at..self.at + 1,
                        MULTI_LINE,
                        "Quoted strings may not be split over multiple lines. To produce a \
                         multi-line string, either use the \\n escape to represent a newline \
                         character or use the \"heredoc\" multi-line template syntax.",
                    );
                    return Err(Aborted);
                }
                _ => self.at += 1,
            }
        }
        self.unterminated();
        Err(Aborted)
    }

    /// Scans an interpolation, from after the opening brace to after the closing one.
    fn interpolation(&mut self, depth: usize) -> Result<(), Aborted> {
        if self.peek() == Some(b'~') {
            self.at += 1;
        }
        self.skip(true);
        if self.peek() == Some(b'}') {
            self.invalid_expression();
        }
        let mut nesting = 0_usize;
        while let Some(byte) = self.peek() {
            match byte {
                b'"' => self.string(depth + 1)?,
                b'{' => {
                    nesting += 1;
                    self.at += 1;
                }
                b'}' => {
                    self.at += 1;
                    if nesting == 0 {
                        return Ok(());
                    }
                    nesting -= 1;
                }
                _ => self.at += 1,
            }
        }
        self.unterminated();
        Err(Aborted)
    }

    fn heredoc(&mut self) -> Result<(), Aborted> {
        self.at += 2;
        if self.peek() == Some(b'-') {
            self.at += 1;
        }
        let Some(marker) = self.name() else {
            // Not a heredoc. If it is an error, the parser reports it.
            return Ok(());
        };
        let marker = &self.source.text[marker];
        self.line_end();
        while self.at < self.bytes.len() {
            let start = self.at + 1;
            self.at = start;
            self.line_end();
            let line = self.source.text.get(start..self.at).unwrap_or("");
            if line.trim() == marker {
                return Ok(());
            }
        }
        self.unterminated();
        Err(Aborted)
    }

    fn unterminated(&mut self) {
        let end = self.bytes.len();
        self.report(
            end..end,
            "Unterminated template string",
            "No closing marker was found for the string.",
        );
    }
}
