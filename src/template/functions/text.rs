//! Functions for strings. The string comes last, so that they can be used in a pipeline.

use std::collections::BTreeSet;

use super::arguments::{exactly, integer, list, lossy, text, texts};
use super::pattern::Pattern;
use super::{Scope, Table};
use tumen_gotemplate::{Value, print};

pub(super) const TABLE: Table = &[
    ("indent", |scope, arguments| {
        let [spaces, text] = exactly(arguments)?;
        let spaces = usize::try_from(integer(spaces)?).map_err(|_| "the number is negative")?;
        indent(scope, spaces, &lossy(text)?).map(Value::from)
    }),
    ("join", |scope, arguments| {
        let [separator, items] = exactly(arguments)?;
        join(scope, text(separator)?, list(items)?)
    }),
    ("regexMatch", |scope, arguments| {
        let [pattern, text] = texts(arguments)?;
        Pattern::new(scope, pattern)?
            .is_match(text)
            .map(Value::from)
    }),
    ("regexReplaceAll", |scope, arguments| {
        let [pattern, new, text] = texts(arguments)?;
        Pattern::new(scope, pattern)?
            .replace(text, new)
            .map(Value::from)
    }),
    ("replaceAll", |scope, arguments| {
        let [old, new, text] = texts(arguments)?;
        replace(scope, old, new, text).map(Value::from)
    }),
    ("split", |_, arguments| {
        let [separator, text] = texts(arguments)?;
        Ok(split(separator, text.trim()))
    }),
    ("splitToMap", |_, arguments| {
        let [outer, inner, text] = texts(arguments)?;
        let pairs = text
            .trim()
            .split(outer)
            .filter(|pair| pair.len() >= inner.len())
            .filter_map(|pair| pair.split_once(inner));
        let pairs = pairs.map(|(key, value)| (key, value.into()));
        Ok(Value::map_with(pairs, "".into(), Vec::new()))
    }),
    ("toLower", |_, arguments| {
        Ok(texts::<1>(arguments)?[0].to_lowercase().into())
    }),
    ("toTitle", |_, arguments| {
        Ok(title(texts::<1>(arguments)?[0]).into())
    }),
    ("toUpper", |_, arguments| {
        Ok(texts::<1>(arguments)?[0].to_uppercase().into())
    }),
    ("trim", |_, arguments| {
        let [characters, text] = texts(arguments)?;
        Ok(trim(characters, text).into())
    }),
    ("trimPrefix", |_, arguments| {
        let [prefix, text] = texts(arguments)?;
        Ok(text.strip_prefix(prefix).unwrap_or(text).into())
    }),
    ("trimSpace", |_, arguments| {
        Ok(texts::<1>(arguments)?[0].trim().into())
    }),
    ("trimSuffix", |_, arguments| {
        let [suffix, text] = texts(arguments)?;
        Ok(text.strip_suffix(suffix).unwrap_or(text).into())
    }),
];

/// Puts spaces before each line that is not empty.
pub(super) fn indent(scope: &Scope<'_>, spaces: usize, text: &str) -> Result<String, String> {
    let lines = text.matches('\n').count() + 1;
    scope.budget.create(lines.saturating_mul(spaces))?;
    let pad = " ".repeat(spaces);
    let mut out = String::with_capacity(text.len() + lines * spaces);
    for line in text.split_inclusive('\n') {
        if line != "\n" {
            out.push_str(&pad);
        }
        out.push_str(line);
    }
    Ok(out)
}

pub(super) fn join(scope: &Scope<'_>, separator: &str, items: &[Value]) -> Result<Value, String> {
    scope
        .budget
        .create(separator.len().saturating_mul(items.len()))?;
    let items: Vec<_> = items.iter().map(print).collect();
    Ok(items.join(separator).into())
}

/// An empty string has no parts; an empty separator gives the characters.
pub(super) fn split(separator: &str, text: &str) -> Value {
    match separator {
        _ if text.is_empty() => Value::list(Vec::new()),
        "" => text.chars().map(String::from).collect(),
        separator => text.split(separator).collect(),
    }
}

pub(super) fn replace(
    scope: &Scope<'_>,
    old: &str,
    new: &str,
    text: &str,
) -> Result<String, String> {
    scope
        .budget
        .create(text.matches(old).count().saturating_mul(new.len()))?;
    Ok(text.replace(old, new))
}

/// Removes these characters from both ends.
pub(super) fn trim<'t>(characters: &str, text: &'t str) -> &'t str {
    let characters: BTreeSet<char> = characters.chars().collect();
    text.trim_matches(|c| characters.contains(&c))
}

/// Makes the first letter of each word upper case.
pub(super) fn title(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut in_word = false;
    for c in text.chars() {
        if in_word {
            out.push(c);
        } else {
            out.extend(c.to_uppercase());
        }
        in_word = c.is_alphanumeric() || matches!(c, '_' | '\'');
    }
    out
}
