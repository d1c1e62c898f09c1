//! Splits the source into text and the tokens of actions.

use super::{Fault, Syntax, Value};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind {
    Text(String),
    /// The left delimiter.
    Open,
    /// The right delimiter.
    Close,
    Name(String),
    /// `.Name`, without the dot.
    Field(String),
    /// `$name` with the dollar sign.
    Variable(String),
    String(Value),
    Number(Value),
    Dot,
    Pipe,
    Comma,
    Declare,
    Assign,
    OpenParen,
    CloseParen,
    End,
}

#[derive(Clone, Debug)]
pub(super) struct Token {
    pub kind: Kind,
    pub at: usize,
    /// Whether white space precedes it.
    pub spaced: bool,
}

/// The characters that `{{-` and `-}}` remove.
const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

/// The most tokens of a template. Each takes about 200 bytes, with its part of the syntax tree.
const TOKENS_MAX: usize = 500_000;
/// The longest name of a variable, field or function, in bytes.
const NAME_MAX: usize = 256;

struct Lexer<'s> {
    source: &'s str,
    left: &'s str,
    right: &'s str,
    at: usize,
    tokens: Vec<Token>,
}

pub(super) fn lex<'s>(source: &'s str, syntax: Syntax<'s>) -> Result<Vec<Token>, Fault> {
    let or = |delimiter: &'s str, default| {
        if delimiter.is_empty() {
            default
        } else {
            delimiter
        }
    };
    let mut lexer = Lexer {
        source,
        left: or(syntax.left, "{{"),
        right: or(syntax.right, "}}"),
        at: 0,
        tokens: Vec::new(),
    };
    lexer.source()?;
    Ok(lexer.tokens)
}

impl<'s> Lexer<'s> {
    fn rest(&self) -> &'s str {
        &self.source[self.at..]
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn push(&mut self, kind: Kind, at: usize, spaced: bool) {
        self.tokens.push(Token { kind, at, spaced });
    }

    fn check_count(&self) -> Result<(), Fault> {
        if self.tokens.len() > TOKENS_MAX {
            let why = format!("the template has more than {TOKENS_MAX} words and signs");
            return Err(Fault::new(self.at, why));
        }
        Ok(())
    }

    fn source(&mut self) -> Result<(), Fault> {
        let mut trims_start = false;
        while let Some(length) = self.rest().find(self.left) {
            self.check_count()?;
            let text = &self.rest()[..length];
            let start = self.at;
            self.at += length + self.left.len();
            let trims_end = self.rest().starts_with('-') && self.rest()[1..].starts_with(SPACE);
            if trims_end {
                self.at += 1;
            }
            self.text(text, start, trims_start, trims_end);
            let comment = self.rest().trim_start_matches(SPACE);
            trims_start = if comment.starts_with("/*") {
                self.at = self.source.len() - comment.len();
                self.comment()?
            } else {
                self.push(Kind::Open, start + length, false);
                self.action()?
            };
        }
        let start = self.at;
        self.text(self.rest(), start, trims_start, false);
        self.push(Kind::End, self.source.len(), false);
        Ok(())
    }

    fn text(&mut self, text: &str, at: usize, trims_start: bool, trims_end: bool) {
        let text = if trims_start {
            text.trim_start_matches(SPACE)
        } else {
            text
        };
        let text = if trims_end {
            text.trim_end_matches(SPACE)
        } else {
            text
        };
        if !text.is_empty() {
            self.push(Kind::Text(text.to_string()), at, false);
        }
    }

    /// Skips a comment; returns whether the text after it is trimmed.
    fn comment(&mut self) -> Result<bool, Fault> {
        let start = self.at;
        match self.rest().find("*/") {
            Some(end) => self.at += end + 2,
            None => return Err(Fault::new(start, "unclosed comment")),
        }
        let spaced = self.skip_space();
        match self.close(spaced) {
            Some(trims) => Ok(trims),
            None => Err(Fault::new(start, "a comment must be alone in its action")),
        }
    }

    fn skip_space(&mut self) -> bool {
        let trimmed = self.rest().trim_start_matches(SPACE);
        let skipped = self.rest().len() - trimmed.len();
        self.at += skipped;
        skipped > 0
    }

    /// Skips the right delimiter, if it is next; returns whether the text after it is trimmed.
    fn close(&mut self, spaced: bool) -> Option<bool> {
        let trimmed = self.rest().strip_prefix('-').filter(|_| spaced);
        let trims = trimmed.is_some_and(|rest| rest.starts_with(self.right));
        if !trims && !self.rest().starts_with(self.right) {
            return None;
        }
        self.at += self.right.len() + usize::from(trims);
        Some(trims)
    }

    /// Splits an action up to its right delimiter; returns whether the text after it is trimmed.
    fn action(&mut self) -> Result<bool, Fault> {
        loop {
            self.check_count()?;
            let spaced = self.skip_space();
            let at = self.at;
            if let Some(trims) = self.close(spaced) {
                self.push(Kind::Close, at, spaced);
                return Ok(trims);
            }
            let kind = self.token()?;
            self.push(kind, at, spaced);
        }
    }

    fn token(&mut self) -> Result<Kind, Fault> {
        let start = self.at;
        let Some(c) = self.peek() else {
            let open = self.tokens.iter().rfind(|token| token.kind == Kind::Open);
            let at = open.map_or(start, |token| token.at);
            return Err(Fault::new(at, "unclosed action"));
        };
        let next = self.rest()[c.len_utf8()..].chars().next();
        let single = match c {
            '|' => Kind::Pipe,
            ',' => Kind::Comma,
            '(' => Kind::OpenParen,
            ')' => Kind::CloseParen,
            '=' => Kind::Assign,
            ':' if next == Some('=') => {
                self.at += 2;
                return Ok(Kind::Declare);
            }
            '"' | '`' => return self.string(c),
            '\'' => return self.character(),
            '+' | '-' | '0'..='9' => return self.number(),
            '.' if next.is_some_and(|c| c.is_ascii_digit()) => return self.number(),
            '.' if next.is_some_and(is_word) => {
                self.at += 1;
                return Ok(Kind::Field(self.word()?));
            }
            '.' => Kind::Dot,
            '$' => {
                self.at += 1;
                return Ok(Kind::Variable(format!("${}", self.word()?)));
            }
            c if is_word(c) => return Ok(Kind::Name(self.word()?)),
            c => return Err(Fault::new(start, format!("unexpected {c:?} in an action"))),
        };
        self.at += c.len_utf8();
        Ok(single)
    }

    /// Reads letters, digits and underscores.
    fn word(&mut self) -> Result<String, Fault> {
        let rest = self.rest();
        let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
        if end > NAME_MAX {
            let why = format!("a name is longer than {NAME_MAX} bytes");
            return Err(Fault::new(self.at, why));
        }
        self.at += end;
        let ends = |c| SPACE.contains(&c) || ".,|:()=".contains(c);
        match self.peek() {
            Some(c) if !ends(c) && !self.rest().starts_with(self.right) => {
                let hint = match c {
                    '-' => "; write (index . \"a-b\") for such a key",
                    _ => "",
                };
                Err(Fault::new(
                    self.at,
                    format!("unexpected {c:?} in a name{hint}"),
                ))
            }
            _ => Ok(rest[..end].to_string()),
        }
    }

    fn string(&mut self, quote: char) -> Result<Kind, Fault> {
        let start = self.at;
        let inner = &self.rest()[1..];
        let mut escaped = false;
        let end = inner.find(|c| match c {
            _ if escaped => {
                escaped = false;
                c == '\n'
            }
            '\\' if quote == '"' => {
                escaped = true;
                false
            }
            '\n' => quote == '"',
            c => c == quote,
        });
        let Some(end) = end.filter(|end| inner[*end..].starts_with(quote)) else {
            return Err(Fault::new(start, "a string has no closing quote"));
        };
        self.at += end + 2;
        let text = &inner[..end];
        if quote == '`' {
            return Ok(Kind::String(Value::from(text)));
        }
        match unescape(text) {
            Some(bytes) => Ok(Kind::String(Value::from_bytes(bytes))),
            None => Err(Fault::new(start, "a string has an invalid escape sequence")),
        }
    }

    /// `'x'`: the character's number.
    fn character(&mut self) -> Result<Kind, Fault> {
        let start = self.at;
        let invalid = || {
            Fault::new(
                start,
                "a character constant must be one character in quotes",
            )
        };
        let inner = &self.rest()[1..];
        let skipped = if inner.starts_with("\\'") { 2 } else { 0 };
        let end = skipped + inner[skipped..].find('\'').ok_or_else(invalid)?;
        self.at += end + 2;
        let text = inner[..end].replace("\\'", "'");
        let text = unescape(&text).and_then(|bytes| String::from_utf8(bytes).ok());
        let text = text.ok_or_else(invalid)?;
        let mut chars = text.chars();
        match (chars.next(), chars.next()) {
            (Some(c), None) => Ok(Kind::Number(Value::Int(i64::from(u32::from(c))))),
            _ => Err(invalid()),
        }
    }

    fn number(&mut self) -> Result<Kind, Fault> {
        let start = self.at;
        let rest = self.rest();
        let mut before = ' ';
        let unsigned = rest.strip_prefix(['+', '-']).unwrap_or(rest);
        let is_hex = unsigned.starts_with("0x") || unsigned.starts_with("0X");
        let end = rest.find(|c: char| {
            let exponent = if is_hex { "pP" } else { "eE" };
            let sign = "+-".contains(c) && (before == ' ' || exponent.contains(before));
            before = c;
            !(sign || is_word(c) || c == '.')
        });
        let text = &rest[..end.unwrap_or(rest.len())];
        self.at += text.len();
        match parse_number(text) {
            Some(value) => Ok(Kind::Number(value)),
            None => Err(Fault::new(start, format!("invalid number {text:?}"))),
        }
    }
}

fn is_word(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

/// The value of a number constant.
fn parse_number(text: &str) -> Option<Value> {
    let plain = text.replace('_', "").to_lowercase();
    let (negative, digits) = match plain.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, plain.strip_prefix('+').unwrap_or(&plain)),
    };
    let (radix, digits) = match digits.get(..2) {
        Some("0x") => (16, &digits[2..]),
        Some("0o") => (8, &digits[2..]),
        Some("0b") => (2, &digits[2..]),
        Some(_) if digits.starts_with('0') && digits.bytes().all(|b| b.is_ascii_digit()) => {
            (8, &digits[1..])
        }
        _ => (10, digits),
    };
    if digits.starts_with(['+', '-']) {
        return None;
    }
    if radix == 10 && digits.contains(['.', 'e']) {
        let valid = digits
            .bytes()
            .all(|b| b.is_ascii_digit() || b".e+-".contains(&b));
        let value: f64 = digits.parse().ok().filter(|_| valid)?;
        return Some(Value::Float(if negative { -value } else { value }));
    }
    let value = i128::from(u64::from_str_radix(digits, radix).ok()?);
    let value = if negative { -value } else { value };
    i64::try_from(value).ok().map(Value::Int)
}

/// The bytes of a string with Go's escape sequences; `None` if one is invalid.
fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, escaped)) = rest.split_once('\\') {
        out.extend(before.as_bytes());
        let code = escaped.chars().next()?;
        let number = |start: usize, length: usize, radix| {
            let digits = escaped.get(start..start + length)?;
            let valid = digits.chars().all(|c| c.is_digit(radix));
            u32::from_str_radix(digits, radix).ok().filter(|_| valid)
        };
        let mut length = 1;
        match code {
            'a' => out.push(7),
            'b' => out.push(8),
            'f' => out.push(12),
            'n' => out.push(b'\n'),
            'r' => out.push(b'\r'),
            't' => out.push(b'\t'),
            'v' => out.push(11),
            '\\' | '"' => out.push(code as u8),
            '0'..='7' => {
                length = 3;
                out.push(u8::try_from(number(0, 3, 8)?).ok()?);
            }
            'x' => {
                length = 3;
                out.push(u8::try_from(number(1, 2, 16)?).ok()?);
            }
            'u' | 'U' => {
                let digits = if code == 'u' { 4 } else { 8 };
                length = 1 + digits;
                let c = char::from_u32(number(1, digits, 16)?)?;
                out.extend(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => return None,
        }
        rest = &escaped[length..];
    }
    out.extend(rest.as_bytes());
    Some(out)
}
