//! Parses filter expressions: a scanner and a recursive descent parser.

use super::{Each, Expr, FilterError, Test};
use crate::text::go_regex::{self, Measured};

/// The maximum nesting depth, so that parsing cannot overflow the stack.
const DEPTH_MAX: usize = 64;
/// How deeply `any` and `all` may be nested: each level multiplies the work.
const EACH_DEPTH_MAX: usize = 3;
/// The size of all compiled patterns of a filter.
const PATTERN_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Debug, PartialEq)]
enum Token {
    Word(String),
    Text(String),
    Symbol(&'static str),
    End,
}

impl std::fmt::Display for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Word(word) => write!(f, "`{word}`"),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Symbol(symbol) => write!(f, "`{symbol}`"),
            Self::End => f.write_str("the end of the filter"),
        }
    }
}

/// Parses an expression.
pub(super) fn parse(text: &str) -> Result<Expr, FilterError> {
    let mut parser = Parser {
        text,
        tokens: scan(text)?,
        at: 0,
        depth: 0,
        each_depth: 0,
        pattern_bytes: 0,
    };
    let expr = parser.or()?;
    match parser.peek() {
        Token::End => Ok(expr),
        _ => Err(parser.expected("`and`, `or` or the end of the filter")),
    }
}

fn error_at(text: &str, offset: usize, message: &str) -> FilterError {
    let before = &text[..offset];
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
    FilterError(format!("{line}:{column} ({offset}): {message}"))
}

/// Splits the text into tokens with their offsets.
fn scan(text: &str) -> Result<Vec<(Token, usize)>, FilterError> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(c) = text[at..].chars().next() {
        let rest = &text[at..];
        if c.is_whitespace() {
            at += c.len_utf8();
            continue;
        }
        let symbol = ["==", "!=", "(", ")", "[", "]", "{", "}", ".", ","]
            .into_iter()
            .find(|s| rest.starts_with(s));
        let (token, length) = if let Some(symbol) = symbol {
            (Token::Symbol(symbol), symbol.len())
        } else if c == '"' || c == '`' {
            quoted(rest, c).ok_or_else(|| error_at(text, at, "unterminated string"))?
        } else if c.is_alphanumeric() || "_-/*".contains(c) {
            let length = rest
                .find(|c: char| !(c.is_alphanumeric() || "_-/*".contains(c)))
                .unwrap_or(rest.len());
            (Token::Word(rest[..length].to_string()), length)
        } else {
            return Err(error_at(text, at, &format!("unexpected character `{c}`")));
        };
        tokens.push((token, at));
        at += length;
    }
    tokens.push((Token::End, text.len()));
    Ok(tokens)
}

/// The string at the start of `rest`, and its length including the quotes. Only strings in `"` have
/// escapes.
fn quoted(rest: &str, quote: char) -> Option<(Token, usize)> {
    let mut text = String::new();
    let mut chars = rest.char_indices().skip(1);
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' if quote == '"' => {
                text.push(match chars.next()?.1 {
                    'n' => '\n',
                    't' => '\t',
                    other => other,
                });
            }
            c if c == quote => return Some((Token::Text(text), at + 1)),
            c => text.push(c),
        }
    }
    None
}

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(Token, usize)>,
    at: usize,
    depth: usize,
    each_depth: usize,
    pattern_bytes: usize,
}

impl Parser<'_> {
    fn peek(&self) -> &Token {
        &self.tokens[self.at].0
    }

    fn next(&mut self) -> Token {
        let token = self.peek().clone();
        if token != Token::End {
            self.at += 1;
        }
        token
    }

    fn accept_symbol(&mut self, symbol: &str) -> bool {
        let found = matches!(self.peek(), Token::Symbol(s) if *s == symbol);
        self.at += usize::from(found);
        found
    }

    fn accept_word(&mut self, word: &str) -> bool {
        let found = matches!(self.peek(), Token::Word(w) if w == word);
        self.at += usize::from(found);
        found
    }

    fn error(&self, message: &str) -> FilterError {
        error_at(self.text, self.tokens[self.at].1, message)
    }

    fn expected(&self, what: &str) -> FilterError {
        self.error(&format!("expected {what}, found {}", self.peek()))
    }

    fn or(&mut self) -> Result<Expr, FilterError> {
        self.chain("or", Self::and, Expr::Or)
    }

    fn and(&mut self) -> Result<Expr, FilterError> {
        self.chain("and", Self::not, Expr::And)
    }

    /// Parses operands with `word` between them.
    fn chain(
        &mut self,
        word: &str,
        operand: fn(&mut Self) -> Result<Expr, FilterError>,
        join: fn(Vec<Expr>) -> Expr,
    ) -> Result<Expr, FilterError> {
        let mut operands = vec![operand(self)?];
        while self.accept_word(word) {
            operands.push(operand(self)?);
        }
        Ok(match <[Expr; 1]>::try_from(operands) {
            Ok([only]) => only,
            Err(operands) => join(operands),
        })
    }

    fn not(&mut self) -> Result<Expr, FilterError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(self.error("the expression is nested too deeply"));
        }
        let expr = if self.accept_word("not") {
            Expr::Not(Box::new(self.not()?))
        } else if self.accept_symbol("(") {
            let inner = self.or()?;
            if !self.accept_symbol(")") {
                return Err(self.expected("`)`"));
            }
            inner
        } else if self.begins_each() {
            self.each()?
        } else {
            self.matching()?
        };
        self.depth -= 1;
        Ok(expr)
    }

    /// Whether `any` or `all` is followed by a field; otherwise it is one itself.
    fn begins_each(&self) -> bool {
        let operators = ["in", "not", "is", "contains", "matches"];
        matches!(self.peek(), Token::Word(w) if w == "any" || w == "all")
            && match self.tokens.get(self.at + 1) {
                Some((Token::Word(word), _)) => !operators.contains(&word.as_str()),
                Some((Token::Text(_), _)) => true,
                _ => false,
            }
    }

    /// Parses `any field as name { … }`.
    fn each(&mut self) -> Result<Expr, FilterError> {
        let all = self.next() == Token::Word("all".to_string());
        let path = self.field()?;
        if !self.accept_word("as") {
            return Err(self.expected("`as`"));
        }
        let first = self.name()?;
        let second = if self.accept_symbol(",") {
            Some(self.name()?)
        } else {
            None
        };
        if !self.accept_symbol("{") {
            return Err(self.expected("`{`"));
        }
        self.each_depth += 1;
        if self.each_depth > EACH_DEPTH_MAX {
            return Err(self.error("the expression is nested too deeply"));
        }
        let inner = self.or()?;
        self.each_depth -= 1;
        if !self.accept_symbol("}") {
            return Err(self.expected("`}`"));
        }
        Ok(Expr::Each(Box::new(Each {
            all,
            path,
            names: (first, second),
            inner,
        })))
    }

    fn name(&mut self) -> Result<String, FilterError> {
        let Token::Word(name) = self.peek().clone() else {
            return Err(self.expected("a name"));
        };
        self.next();
        Ok(name)
    }

    /// Parses `field test` or `value in field`.
    fn matching(&mut self) -> Result<Expr, FilterError> {
        if let Token::Text(value) = self.peek().clone()
            && (!value.starts_with('/') || self.is_membership_at(self.at + 1))
        {
            self.next();
            return self.membership(value);
        }
        let field = self.field()?;
        if self.is_membership_at(self.at) {
            return self.membership(field.join("."));
        }
        let test = self.test()?;
        Ok(Expr::Match(field, test))
    }

    /// Whether the tokens from this position on are `in` or `not in`.
    fn is_membership_at(&self, at: usize) -> bool {
        let is = |at, word| matches!(self.tokens.get(at), Some((Token::Word(w), _)) if w == word);
        is(at, "in") || (is(at, "not") && is(at + 1, "in"))
    }

    fn membership(&mut self, value: String) -> Result<Expr, FilterError> {
        let negated = self.accept_word("not");
        if !self.accept_word("in") {
            return Err(self.expected("`in` or `not in`"));
        }
        let field = self.field()?;
        let test = if negated {
            Test::NotContains(value)
        } else {
            Test::Contains(value)
        };
        Ok(Expr::Match(field, test))
    }

    fn field(&mut self) -> Result<Vec<String>, FilterError> {
        if let Token::Text(text) = self.peek().clone()
            && let Some(pointer) = text.strip_prefix('/')
        {
            self.next();
            let unescape = |part: &str| part.replace("~1", "/").replace("~0", "~");
            return Ok(pointer.split('/').map(unescape).collect());
        }
        let Token::Word(first) = self.peek().clone() else {
            return Err(self.expected("a field or a value"));
        };
        self.next();
        let mut path = vec![first];
        loop {
            if self.accept_symbol(".") {
                let Token::Word(part) = self.peek().clone() else {
                    return Err(self.expected("a name after `.`"));
                };
                self.next();
                path.push(part);
            } else if self.accept_symbol("[") {
                let Token::Text(part) = self.peek().clone() else {
                    return Err(self.expected("a quoted key after `[`"));
                };
                self.next();
                path.push(part);
                if !self.accept_symbol("]") {
                    return Err(self.expected("`]`"));
                }
            } else {
                return Ok(path);
            }
        }
    }

    fn test(&mut self) -> Result<Test, FilterError> {
        if self.accept_symbol("==") {
            return Ok(Test::Equal(self.value()?));
        }
        if self.accept_symbol("!=") {
            return Ok(Test::NotEqual(self.value()?));
        }
        if self.accept_word("is") {
            let negated = self.accept_word("not");
            if self.accept_word("nil") {
                return Ok(if negated { Test::NotNil } else { Test::Nil });
            }
            if !self.accept_word("empty") {
                return Err(self.expected("`empty` or `nil`"));
            }
            return Ok(if negated { Test::NotEmpty } else { Test::Empty });
        }
        let negated = self.accept_word("not");
        if self.accept_word("contains") {
            let value = self.value()?;
            return Ok(if negated {
                Test::NotContains(value)
            } else {
                Test::Contains(value)
            });
        }
        if self.accept_word("matches") {
            let pattern = self.value()?;
            let Measured { regex, bytes, .. } = go_regex::measure(&pattern).map_err(|e| {
                self.error(&format!("{pattern:?} is not a regular expression: {e}"))
            })?;
            self.pattern_bytes += bytes;
            if self.pattern_bytes > PATTERN_BYTES_MAX {
                let max = PATTERN_BYTES_MAX >> 20;
                return Err(self.error(&format!("the patterns need more than {max} MiB")));
            }
            return Ok(if negated {
                Test::NotMatches(regex)
            } else {
                Test::Matches(regex)
            });
        }
        Err(self.expected("`==`, `!=`, `is`, `in`, `contains` or `matches`"))
    }

    /// Parses a quoted string, or words with dots between them, such as a number.
    fn value(&mut self) -> Result<String, FilterError> {
        match self.peek().clone() {
            Token::Text(text) => {
                self.next();
                Ok(text)
            }
            Token::Word(_) => Ok(self.field()?.join(".")),
            Token::Symbol(_) | Token::End => Err(self.expected("a value")),
        }
    }
}
