//! Checks the number and the types of arguments.

use std::borrow::Cow;

use tumen_gotemplate::Value;

/// The arguments, if there are `N`.
pub(super) fn exactly<const N: usize>(arguments: &[Value]) -> Result<&[Value; N], String> {
    let count = arguments.len();
    let wrong = |_| format!("needs {N} arguments, but got {count}");
    arguments.try_into().map_err(wrong)
}

/// `N` strings.
pub(super) fn texts<const N: usize>(arguments: &[Value]) -> Result<[&str; N], String> {
    let mut found = [""; N];
    for (found, value) in found.iter_mut().zip(exactly::<N>(arguments)?) {
        *found = text(value)?;
    }
    Ok(found)
}

/// At most one string; empty if there is none.
pub(super) fn optional(arguments: &[Value]) -> Result<&str, String> {
    match arguments {
        [] => Ok(""),
        arguments => Ok(texts::<1>(arguments)?[0]),
    }
}

pub(super) fn text(value: &Value) -> Result<&str, String> {
    let wrong = || format!("needs a string, but got {}", value.kind());
    value.as_str().ok_or_else(wrong)
}

/// The bytes of a string, which need not be UTF-8.
pub(super) fn bytes(value: &Value) -> Result<&[u8], String> {
    match value {
        Value::Bytes(bytes) => Ok(bytes),
        value => text(value).map(str::as_bytes),
    }
}

/// A string, with replacement characters for what is not UTF-8.
pub(super) fn lossy(value: &Value) -> Result<Cow<'_, str>, String> {
    bytes(value).map(String::from_utf8_lossy)
}

pub(super) fn list(value: &Value) -> Result<&[Value], String> {
    let wrong = || format!("needs a list, but got {}", value.kind());
    value.as_list().ok_or_else(wrong)
}

/// An integer, also as a string.
pub(super) fn integer(value: &Value) -> Result<i64, String> {
    match value {
        Value::Int(number) => Some(*number),
        Value::Uint(number) => i64::try_from(*number).ok(),
        Value::Float(number) if number.fract() == 0.0 => Some(*number as i64),
        value => value.as_str().and_then(|text| text.trim().parse().ok()),
    }
    .ok_or_else(|| format!("needs an integer, but got {}", value.kind()))
}
