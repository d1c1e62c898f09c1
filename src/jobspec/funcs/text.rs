//! String functions.

use std::collections::BTreeSet;

use super::{
    CallError, Function, Kind, Param, check_length, check_size, failed, integer, list, text,
};
use crate::eval::BUDGET;
use crate::value::Value;
use tumen_model::text::go_regex;

const STR: Param = Param("str", Kind::String);

/// A function with one string parameter.
const fn unary(
    name: &'static str,
    run: fn(&[Value], &dyn crate::HostAccess) -> Result<Value, CallError>,
) -> Function {
    Function {
        name,
        params: &[STR],
        rest: None,
        run,
    }
}

pub(super) static TABLE: &[Function] = &[
    unary("upper", |a, _| Ok(Value::text(text(&a[0]).to_uppercase()))),
    unary("lower", |a, _| Ok(Value::text(text(&a[0]).to_lowercase()))),
    unary("title", |a, _| Ok(Value::text(title(text(&a[0]))))),
    unary("trimspace", |a, _| Ok(Value::text(text(&a[0]).trim()))),
    unary("chomp", |a, _| {
        Ok(Value::text(text(&a[0]).trim_end_matches(['\n', '\r'])))
    }),
    unary("reverse", |a, _| Ok(reversed(&a[0]))),
    unary("strrev", |a, _| Ok(reversed(&a[0]))),
    unary("strlen", |a, _| {
        Ok(Value::count(text(&a[0]).chars().count()))
    }),
    Function {
        name: "trim",
        params: &[STR, Param("cutset", Kind::String)],
        rest: None,
        run: |a, _| {
            let cut: BTreeSet<char> = text(&a[1]).chars().collect();
            Ok(Value::text(text(&a[0]).trim_matches(|c| cut.contains(&c))))
        },
    },
    Function {
        name: "trimprefix",
        params: &[STR, Param("prefix", Kind::String)],
        rest: None,
        run: |a, _| {
            let input = text(&a[0]);
            Ok(Value::text(
                input.strip_prefix(text(&a[1])).unwrap_or(input),
            ))
        },
    },
    Function {
        name: "trimsuffix",
        params: &[STR, Param("suffix", Kind::String)],
        rest: None,
        run: |a, _| {
            let input = text(&a[0]);
            Ok(Value::text(
                input.strip_suffix(text(&a[1])).unwrap_or(input),
            ))
        },
    },
    Function {
        name: "replace",
        params: &[
            STR,
            Param("substr", Kind::String),
            Param("replace", Kind::String),
        ],
        rest: None,
        run: |a, _| {
            let (input, part, by) = (text(&a[0]), text(&a[1]), text(&a[2]));
            let count = input.matches(part).count();
            check_length(input.len().saturating_add(count.saturating_mul(by.len())))?;
            Ok(Value::text(input.replace(part, by)))
        },
    },
    Function {
        name: "regex_replace",
        params: &[
            STR,
            Param("pattern", Kind::String),
            Param("replace", Kind::String),
        ],
        rest: None,
        run: |a, _| match go_regex::compile(text(&a[1])) {
            Ok(pattern) => {
                let (input, by) = (text(&a[0]), text(&a[2]));
                // Each reference in the replacement may insert the whole match.
                let most = by.len() + by.matches('$').count().saturating_mul(input.len());
                let count = pattern.find_iter(input).count();
                check_length(input.len().saturating_add(count.saturating_mul(most)))?;
                Ok(Value::text(pattern.replace_all(input, by).into_owned()))
            }
            Err(error) => failed(format!("invalid regular expression: {error}")),
        },
    },
    Function {
        name: "split",
        params: &[Param("separator", Kind::String), STR],
        rest: None,
        run: |a, _| {
            let (separator, input) = (text(&a[0]), text(&a[1]));
            check_size(input.matches(separator).count() * 2 * size_of::<Value>())?;
            Ok(Value::List(split(separator, input)))
        },
    },
    Function {
        name: "join",
        params: &[Param("separator", Kind::String)],
        rest: Some(Param("lists", Kind::StringList)),
        run: |a, _| {
            let parts: Vec<&str> = a[1..].iter().flat_map(list).map(text).collect();
            check_length(parts.len().saturating_mul(text(&a[0]).len()))?;
            Ok(Value::text(parts.join(text(&a[0]))))
        },
    },
    Function {
        name: "substr",
        params: &[
            STR,
            Param("offset", Kind::Integer),
            Param("length", Kind::Integer),
        ],
        rest: None,
        run: |a, _| substr(text(&a[0]), integer(&a[1]), integer(&a[2])),
    },
    Function {
        name: "indent",
        params: &[Param("spaces", Kind::Integer), STR],
        rest: None,
        run: |a, _| {
            let Ok(spaces @ 0..=4096) = usize::try_from(integer(&a[0])) else {
                return failed("the number of spaces must be between 0 and 4096");
            };
            let lines = text(&a[1]).matches('\n').count();
            check_length(text(&a[1]).len() + lines * spaces)?;
            let line = format!("\n{}", " ".repeat(spaces));
            Ok(Value::text(text(&a[1]).replace('\n', &line)))
        },
    },
];

/// The work of compiling `pattern` and finding all its matches, as far as the budget goes.
pub(super) fn search_work(input: &str, pattern: &str) -> usize {
    let pattern = match go_regex::measure(pattern) {
        Ok(pattern) => pattern,
        Err(regex::Error::CompiledTooBig(bytes)) => return bytes,
        Err(_) => return pattern.len() * 64,
    };
    let mut work = pattern.bytes / 8 + input.len().saturating_mul(pattern.width) / 4;
    let mut matches = pattern.regex.find_iter(input);
    while work < BUDGET
        && let Some(found) = matches.next()
    {
        // The search may have looked beyond the match, which is rare and fast.
        let rest = input.len() - found.end();
        work += rest.min(pattern.reach.unwrap_or(rest)) * pattern.width / 64;
    }
    work
}

fn reversed(value: &Value) -> Value {
    Value::text(text(value).chars().rev().collect::<String>())
}

/// Converts the first letter of each word to upper case.
fn title(text: &str) -> String {
    let mut at_start = true;
    text.chars()
        .map(|c| {
            let out = if at_start { c.to_ascii_uppercase() } else { c };
            at_start = !(c.is_alphanumeric() || c == '_' || c == '\'');
            out
        })
        .collect()
}

fn split(separator: &str, text: &str) -> Vec<Value> {
    if separator.is_empty() {
        return text.chars().map(|c| Value::text(c.to_string())).collect();
    }
    text.split(separator).map(Value::text).collect()
}

/// The characters from `offset` (from the end if negative), `length` of them (−1: all).
fn substr(text: &str, offset: i64, length: i64) -> Result<Value, CallError> {
    let chars: Vec<char> = text.chars().collect();
    let count = i64::try_from(chars.len()).unwrap_or(i64::MAX);
    let start = if offset < 0 {
        count.saturating_add(offset)
    } else {
        offset
    };
    if length < -1 {
        return failed("length should be a non-negative integer or -1");
    }
    let start = usize::try_from(start.clamp(0, count)).unwrap_or(0);
    let rest = &chars[start..];
    let taken = match usize::try_from(length) {
        Ok(length) => &rest[..length.min(rest.len())],
        Err(_) => rest,
    };
    Ok(Value::text(taken.iter().collect::<String>()))
}
