//! Strings.

use super::arguments::{exactly, integer, text, texts};
use super::pattern::Pattern;
use super::{Scope, Table, own};
use tumen_gotemplate::{Value, print, quote};

pub(super) const TABLE: Table = &[
    ("abbrev", |_, arguments| {
        let [width, value] = exactly(arguments)?;
        Ok(abbreviate(0, integer(width)?, text(value)?).into())
    }),
    ("abbrevboth", |_, arguments| {
        let [start, width, value] = exactly(arguments)?;
        Ok(abbreviate(integer(start)?, integer(width)?, text(value)?).into())
    }),
    ("camelcase", |_, arguments| {
        let words = words(texts::<1>(arguments)?[0]);
        Ok(words
            .iter()
            .map(|word| own::title(&word.to_lowercase()))
            .collect::<String>()
            .into())
    }),
    ("cat", |_, values| {
        let words: Vec<_> = values
            .iter()
            .filter(|value| !matches!(value, Value::Nil))
            .collect();
        Ok(words
            .into_iter()
            .map(print)
            .collect::<Vec<_>>()
            .join(" ")
            .into())
    }),
    ("contains", |_, arguments| {
        let [part, text] = texts(arguments)?;
        Ok(text.contains(part).into())
    }),
    ("hasPrefix", |_, arguments| {
        let [part, text] = texts(arguments)?;
        Ok(text.starts_with(part).into())
    }),
    ("hasSuffix", |_, arguments| {
        let [part, text] = texts(arguments)?;
        Ok(text.ends_with(part).into())
    }),
    ("indent", |scope, arguments| {
        indent(scope, arguments, "").map(Value::from)
    }),
    ("initials", |_, arguments| {
        let words = texts::<1>(arguments)?[0].split_whitespace();
        Ok(words
            .filter_map(|word| word.chars().next())
            .collect::<String>()
            .into())
    }),
    ("kebabcase", |_, arguments| {
        Ok(lower_words(texts::<1>(arguments)?[0], "-").into())
    }),
    ("lower", |_, arguments| {
        Ok(texts::<1>(arguments)?[0].to_lowercase().into())
    }),
    ("nindent", |scope, arguments| {
        indent(scope, arguments, "\n").map(Value::from)
    }),
    ("nospace", |_, arguments| {
        Ok(texts::<1>(arguments)?[0]
            .replace(char::is_whitespace, "")
            .into())
    }),
    ("plural", |_, arguments| {
        let [one, many, count] = exactly(arguments)?;
        Ok(if integer(count)? == 1 { one } else { many }.clone())
    }),
    ("quote", |_, values| {
        let values = values.iter().filter(|value| !matches!(value, Value::Nil));
        Ok(values
            .map(|value| quote(print(value).as_bytes()))
            .collect::<Vec<_>>()
            .join(" ")
            .into())
    }),
    ("regexFind", |scope, arguments| {
        let [pattern, text] = texts(arguments)?;
        let found = Pattern::new(scope, pattern)?.find(text, 1)?.pop();
        Ok(text[found.unwrap_or_default()].into())
    }),
    ("regexFindAll", |scope, arguments| {
        let [pattern, value, count] = exactly(arguments)?;
        let (pattern, value) = (Pattern::new(scope, text(pattern)?)?, text(value)?);
        let count = usize::try_from(integer(count)?).unwrap_or(usize::MAX);
        let found = pattern.find(value, count)?.into_iter();
        Ok(found.map(|found| &value[found]).collect())
    }),
    ("regexMatch", |scope, arguments| {
        let [pattern, text] = texts(arguments)?;
        Pattern::new(scope, pattern)?
            .is_match(text)
            .map(Value::from)
    }),
    ("regexQuoteMeta", |_, arguments| {
        let mut out = String::new();
        for c in texts::<1>(arguments)?[0].chars() {
            if r"\.+*?()|[]{}^$".contains(c) {
                out.push('\\');
            }
            out.push(c);
        }
        Ok(out.into())
    }),
    ("regexReplaceAll", |scope, arguments| {
        let [pattern, text, new] = texts(arguments)?;
        Pattern::new(scope, pattern)?
            .replace(text, new)
            .map(Value::from)
    }),
    ("regexReplaceAllLiteral", |scope, arguments| {
        let [pattern, text, new] = texts(arguments)?;
        let new = new.replace('$', "$$");
        Pattern::new(scope, pattern)?
            .replace(text, &new)
            .map(Value::from)
    }),
    ("regexSplit", |scope, arguments| {
        let [pattern, value, count] = exactly(arguments)?;
        let (pattern, value) = (Pattern::new(scope, text(pattern)?)?, text(value)?);
        let count = usize::try_from(integer(count)?).unwrap_or(usize::MAX);
        Ok(pattern.split(value, count)?.into_iter().collect())
    }),
    ("repeat", |scope, arguments| {
        let [count, value] = exactly(arguments)?;
        let (count, text) = (usize::try_from(integer(count)?).unwrap_or(0), text(value)?);
        scope.budget.create(count.saturating_mul(text.len()))?;
        Ok(text.repeat(count).into())
    }),
    ("replace", |scope, arguments| {
        let [old, new, text] = texts(arguments)?;
        own::replace(scope, old, new, text).map(Value::from)
    }),
    ("snakecase", |_, arguments| {
        Ok(lower_words(texts::<1>(arguments)?[0], "_").into())
    }),
    ("squote", |_, values| {
        let values = values.iter().filter(|value| !matches!(value, Value::Nil));
        Ok(values
            .map(|value| format!("'{}'", print(value)))
            .collect::<Vec<_>>()
            .join(" ")
            .into())
    }),
    ("substr", |_, arguments| {
        let [start, end, value] = exactly(arguments)?;
        let (start, end) = (integer(start)?, integer(end)?);
        let text = text(value)?;
        let start = usize::try_from(start).unwrap_or(0);
        let end = usize::try_from(end).unwrap_or(text.len()).min(text.len());
        Ok(Value::from_bytes(
            text.as_bytes().get(start..end).unwrap_or_default().to_vec(),
        ))
    }),
    ("swapcase", |_, arguments| {
        let mut out = String::new();
        for c in texts::<1>(arguments)?[0].chars() {
            if c.is_lowercase() {
                out.extend(c.to_uppercase());
            } else {
                out.extend(c.to_lowercase());
            }
        }
        Ok(out.into())
    }),
    ("title", |_, arguments| {
        Ok(own::title(texts::<1>(arguments)?[0]).into())
    }),
    ("trim", |_, arguments| {
        Ok(texts::<1>(arguments)?[0].trim().into())
    }),
    ("trimAll", |_, arguments| {
        let [characters, text] = texts(arguments)?;
        Ok(own::trim(characters, text).into())
    }),
    ("trimPrefix", |_, arguments| {
        let [prefix, text] = texts(arguments)?;
        Ok(text.strip_prefix(prefix).unwrap_or(text).into())
    }),
    ("trimSuffix", |_, arguments| {
        let [suffix, text] = texts(arguments)?;
        Ok(text.strip_suffix(suffix).unwrap_or(text).into())
    }),
    ("trunc", |_, arguments| {
        let [count, value] = exactly(arguments)?;
        let (count, text) = (integer(count)?, text(value)?);
        let length = usize::try_from(count.unsigned_abs())
            .unwrap_or(usize::MAX)
            .min(text.len());
        let part = match count {
            0.. => &text.as_bytes()[..length],
            _ => &text.as_bytes()[text.len() - length..],
        };
        Ok(Value::from_bytes(part.to_vec()))
    }),
    ("untitle", |_, arguments| {
        let mut start = true;
        let mut out = String::new();
        for c in texts::<1>(arguments)?[0].chars() {
            if start {
                out.extend(c.to_lowercase());
            } else {
                out.push(c);
            }
            start = c.is_whitespace();
        }
        Ok(out.into())
    }),
    ("upper", |_, arguments| {
        Ok(texts::<1>(arguments)?[0].to_uppercase().into())
    }),
    ("wrap", |_, arguments| {
        let [width, value] = exactly(arguments)?;
        Ok(wrap(integer(width)?, "\n", text(value)?).into())
    }),
    ("wrapWith", |scope, arguments| {
        let [width, separator, value] = exactly(arguments)?;
        let (separator, value) = (text(separator)?, text(value)?);
        scope
            .budget
            .create(separator.len().saturating_mul(value.len()))?;
        Ok(wrap(integer(width)?, separator, value).into())
    }),
];

/// Puts spaces before each line, and `before` before all.
fn indent(scope: &Scope<'_>, arguments: &[Value], before: &str) -> Result<String, String> {
    let [spaces, value] = exactly(arguments)?;
    let spaces = usize::try_from(integer(spaces)?).map_err(|_| "the number is negative")?;
    let text = text(value)?;
    scope
        .budget
        .create((text.matches('\n').count() + 1).saturating_mul(spaces))?;
    let pad = " ".repeat(spaces);
    Ok(format!(
        "{before}{pad}{}",
        text.replace('\n', &format!("\n{pad}"))
    ))
}

/// Cuts characters away and puts `...` in their place.
fn abbreviate(start: i64, width: i64, text: &str) -> String {
    let characters: Vec<char> = text.chars().collect();
    let (start, width) = (start.max(0) as usize, width.max(0) as usize);
    if width < 4 || (start > 0 && width < 7) || characters.len() <= width {
        return text.to_string();
    }
    let start = start.min(characters.len());
    // The dots need as much room as the characters that they replace.
    if start <= 4 {
        return characters[..width - 3].iter().collect::<String>() + "...";
    }
    if characters.len() - start < width - 3 {
        let end = &characters[characters.len() - (width - 3)..];
        return format!("...{}", end.iter().collect::<String>());
    }
    let middle = &characters[start..start + width - 6];
    format!("...{}...", middle.iter().collect::<String>())
}

/// The words of `FirstName`, `first_name` or `first-name`.
fn words(text: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let characters: Vec<char> = text.chars().collect();
    for (at, c) in characters.iter().enumerate() {
        let before = at.checked_sub(1).map(|at| characters[at]);
        let after = characters.get(at + 1);
        let starts = c.is_uppercase()
            && (before.is_some_and(|c| c.is_lowercase() || c.is_ascii_digit())
                || before.is_some_and(char::is_uppercase)
                    && after.is_some_and(|c| c.is_lowercase()));
        if starts || !c.is_alphanumeric() {
            words.push(String::new());
        }
        if let Some(word) = words.last_mut().filter(|_| c.is_alphanumeric()) {
            word.push(*c);
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

fn lower_words(text: &str, separator: &str) -> String {
    words(text).join(separator).to_lowercase()
}

/// Breaks a line before words that would make it longer than `width`.
fn wrap(width: i64, separator: &str, text: &str) -> String {
    let width = usize::try_from(width).unwrap_or(0).max(1);
    let (mut out, mut length) = (String::new(), 0);
    for (at, word) in text.split(' ').enumerate() {
        let word_length = word.chars().count();
        if at > 0 {
            let fits = length + 1 + word_length <= width;
            out.push_str(if fits { " " } else { separator });
            length = if fits { length + 1 } else { 0 };
        }
        out.push_str(word);
        length += word_length;
    }
    out
}
