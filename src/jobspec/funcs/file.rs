//! Functions for paths and files.

use super::{CallError, Function, Kind, Param, failed, text};
use crate::value::Value;

const PATH: Param = Param("path", Kind::String);

const fn unary(
    name: &'static str,
    run: fn(&[Value], &dyn crate::HostAccess) -> Result<Value, CallError>,
) -> Function {
    Function {
        name,
        params: &[PATH],
        rest: None,
        run,
    }
}

pub(super) static TABLE: &[Function] = &[
    unary("file", |a, host| {
        let bytes = host.read(text(&a[0])).map_err(CallError::Failed)?;
        String::from_utf8(bytes).map_or_else(
            |_| failed("contents of the file are not valid UTF-8; use filebase64 instead"),
            |text| Ok(Value::String(text)),
        )
    }),
    unary("filebase64", |a, host| {
        use base64::Engine as _;
        let bytes = host.read(text(&a[0])).map_err(CallError::Failed)?;
        Ok(Value::text(base64::prelude::BASE64_STANDARD.encode(bytes)))
    }),
    unary("fileexists", |a, host| {
        let exists = host.exists(text(&a[0])).map_err(CallError::Failed)?;
        Ok(Value::Bool(exists))
    }),
    unary("abspath", |a, host| {
        let path = host.absolute(text(&a[0])).map_err(CallError::Failed)?;
        Ok(Value::String(path))
    }),
    unary("pathexpand", |a, host| {
        let path = host.expand_home(text(&a[0])).map_err(CallError::Failed)?;
        Ok(Value::String(path))
    }),
    Function {
        name: "fileset",
        params: &[PATH, Param("pattern", Kind::String)],
        rest: None,
        run: |a, host| {
            let files = host.list(text(&a[0])).map_err(CallError::Failed)?;
            let pattern = glob(text(&a[1])).map_err(CallError::Failed)?;
            let mut found: Vec<String> =
                files.into_iter().filter(|f| pattern.is_match(f)).collect();
            found.sort();
            Ok(Value::List(found.into_iter().map(Value::String).collect()))
        },
    },
    unary("basename", |a, _| {
        let path = text(&a[0]).trim_end_matches('/');
        Ok(Value::text(match path.rsplit('/').next() {
            None | Some("") if text(&a[0]).starts_with('/') => "/",
            None | Some("") => ".",
            Some(name) => name,
        }))
    }),
    unary("dirname", |a, _| {
        Ok(Value::text(match text(&a[0]).rsplit_once('/') {
            None => ".",
            Some(("", _)) => "/",
            Some((dir, _)) => dir,
        }))
    }),
];

/// A glob (`*`, `**`, `?`, `[…]`, `{a,b}`) as a regular expression over relative paths.
fn glob(pattern: &str) -> Result<regex::Regex, String> {
    let mut out = String::from("^");
    let mut chars = pattern.chars().peekable();
    let mut braces = 0;
    while let Some(c) = chars.next() {
        match c {
            '*' if chars.peek() == Some(&'*') => {
                chars.next();
                if chars.peek() == Some(&'/') {
                    chars.next();
                    out.push_str("(?:.*/)?");
                } else {
                    out.push_str(".*");
                }
            }
            '*' => out.push_str("[^/]*"),
            '?' => out.push_str("[^/]"),
            '{' => {
                braces += 1;
                out.push_str("(?:");
            }
            '}' if braces > 0 => {
                braces -= 1;
                out.push(')');
            }
            ',' if braces > 0 => out.push('|'),
            '[' | ']' | '-' => out.push(c),
            other => out.push_str(&regex::escape(&other.to_string())),
        }
    }
    out.push('$');
    regex::Regex::new(&out).map_err(|_| format!("failed to glob pattern: {pattern:?}"))
}
