//! Reads rendered files whose lines are environment variables (`env = true`).
//!
//! A line is `KEY=VALUE`, with or without `export`. Blank lines and lines that begin with `#` are
//! skipped; elsewhere `#` is part of the value. A value may be in single quotes, or in double quotes
//! with the escapes of JSON.

use std::collections::BTreeMap;

/// The variables in `text`; the last of several with the same name counts.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut found = BTreeMap::new();
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    for (at, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (key, value) = variable(line).map_err(|why| format!("line {}: {why}", at + 1))?;
        found.insert(key, value);
    }
    Ok(found)
}

fn variable(line: &str) -> Result<(String, String), String> {
    let line = match line.strip_prefix("export") {
        Some(rest) if rest.starts_with([' ', '\t']) => rest.trim_start(),
        Some(_) | None => line,
    };
    let (key, value) = line.split_once('=').ok_or("it has no \"=\"")?;
    let key = key.trim_end();
    if key.is_empty() || key.contains(|c: char| c.is_whitespace() || c == '\0') {
        return Err(format!("{key:?} is no name of a variable"));
    }
    let value = value.trim_start();
    let value = match value.chars().next() {
        Some('\'') => {
            let (inner, rest) = value[1..]
                .split_once('\'')
                .ok_or("a single quote is missing")?;
            nothing_after(rest)?;
            inner.to_string()
        }
        Some('"') => quoted(value)?,
        Some(_) | None => value.to_string(),
    };
    if value.contains('\0') {
        return Err("the value contains a null character".to_string());
    }
    Ok((key.to_string(), value))
}

/// A JSON string, and nothing but a comment after it.
fn quoted(value: &str) -> Result<String, String> {
    let mut strings = serde_json::Deserializer::from_str(value).into_iter::<String>();
    match strings.next() {
        Some(Ok(text)) => {
            nothing_after(&value[strings.byte_offset()..])?;
            Ok(text)
        }
        Some(Err(_)) | None => {
            Err("the value in double quotes has no end or an invalid escape".to_string())
        }
    }
}

fn nothing_after(rest: &str) -> Result<(), String> {
    let rest = rest.trim_start();
    if rest.is_empty() || rest.starts_with('#') {
        return Ok(());
    }
    Err("there is text after the closing quote".to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_variables() {
        let check = |text: &str, want: &[(&str, &str)]| {
            let found = parse(text).unwrap();
            let found: Vec<_> = found
                .iter()
                .map(|(k, v)| (k.as_str(), v.as_str()))
                .collect();
            assert_eq!(found, want, "{text:?}");
        };
        check("", &[]);
        check(
            "# A=1\n\n  \t\nB=2\r\nC = 3 \r\n",
            &[("B", "2"), ("C", "3")],
        );
        check("export A=1\nexporter=x", &[("A", "1"), ("exporter", "x")]);
        check("A=b=c#d # e", &[("A", "b=c#d # e")]);
        check("A=\nB=''\nC=\"\"", &[("A", ""), ("B", ""), ("C", "")]);
        check("A='x \"y\" \\n' # note", &[("A", "x \"y\" \\n")]);
        check(r#"A="two\nlines \"q\" é" "#, &[("A", "two\nlines \"q\" é")]);
        check("A=it's", &[("A", "it's")]);
        check("A=1\nA=2", &[("A", "2")]);
        check("\u{feff}A=1", &[("A", "1")]);
    }

    #[test]
    fn errors_name_the_line() {
        let check = |text: &str, want: &str| assert_eq!(parse(text).unwrap_err(), want);
        check("A=1\nnothing", "line 2: it has no \"=\"");
        check("=1", "line 1: \"\" is no name of a variable");
        check("A B=1", "line 1: \"A B\" is no name of a variable");
        check("A='x", "line 1: a single quote is missing");
        check("A='x'y", "line 1: there is text after the closing quote");
        check(
            "A=\"x",
            "line 1: the value in double quotes has no end or an invalid escape",
        );
    }
}
