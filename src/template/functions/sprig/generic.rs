//! Defaults, conversions, types and encodings.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::arguments::{bytes, exactly, text, texts};
use super::hash::hex;
use super::json::{self, Style};
use super::{Scope, Table};
use crate::functions::encoding::to_json;
use tumen_gotemplate::{Value, equal, print};

pub(super) const TABLE: Table = &[
    ("all", |_, values| {
        Ok(values.iter().all(Value::truth).into())
    }),
    ("any", |_, values| {
        Ok(values.iter().any(Value::truth).into())
    }),
    ("b32dec", |_, arguments| {
        base32_decode(texts::<1>(arguments)?[0]).map(Value::from_bytes)
    }),
    ("b32enc", |_, arguments| {
        Ok(base32(bytes(&exactly::<1>(arguments)?[0])?).into())
    }),
    ("b64dec", |_, arguments| {
        let decoded = BASE64_STANDARD.decode(bytes(&exactly::<1>(arguments)?[0])?);
        decoded
            .map(Value::from_bytes)
            .map_err(|error| format!("no valid base64: {error}"))
    }),
    ("b64enc", |_, arguments| {
        Ok(BASE64_STANDARD
            .encode(bytes(&exactly::<1>(arguments)?[0])?)
            .into())
    }),
    ("coalesce", |_, values| {
        Ok(values
            .iter()
            .find(|value| value.truth())
            .cloned()
            .unwrap_or_default())
    }),
    ("deepCopy", |_, arguments| {
        Ok(exactly::<1>(arguments)?[0].clone())
    }),
    ("deepEqual", |_, arguments| {
        let [a, b] = exactly(arguments)?;
        Ok(equal(a, b).into())
    }),
    ("default", |_, arguments| match arguments {
        [default] => Ok(default.clone()),
        arguments => {
            let [default, value] = exactly(arguments)?;
            Ok(if value.truth() { value } else { default }.clone())
        }
    }),
    ("empty", |_, arguments| {
        Ok((!exactly::<1>(arguments)?[0].truth()).into())
    }),
    ("env", |scope, arguments| {
        Ok(scope
            .env(texts::<1>(arguments)?[0])
            .map_or("".into(), Value::from))
    }),
    ("expandenv", |scope, arguments| {
        expand(scope, texts::<1>(arguments)?[0]).map(Value::from)
    }),
    ("fail", |_, arguments| {
        Err(texts::<1>(arguments)?[0].to_string())
    }),
    ("fromJson", |scope, arguments| {
        json::parse(texts::<1>(arguments)?[0], scope.budget)
    }),
    ("hello", |_, _| Ok("Hello!".into())),
    ("kindIs", |_, arguments| {
        let [kind, value] = exactly(arguments)?;
        Ok((text(kind)? == kind_of(value)).into())
    }),
    ("kindOf", |_, arguments| {
        Ok(kind_of(&exactly::<1>(arguments)?[0]).into())
    }),
    ("ternary", |_, arguments| {
        let [yes, no, condition] = exactly(arguments)?;
        Ok(if condition.truth() { yes } else { no }.clone())
    }),
    ("toJson", |scope, arguments| {
        to_json(
            scope,
            arguments,
            Style {
                pretty: false,
                html: true,
            },
        )
    }),
    ("toPrettyJson", |scope, arguments| {
        to_json(
            scope,
            arguments,
            Style {
                pretty: true,
                html: true,
            },
        )
    }),
    ("toRawJson", |scope, arguments| {
        to_json(
            scope,
            arguments,
            Style {
                pretty: false,
                html: false,
            },
        )
    }),
    ("toString", |_, arguments| {
        let [value] = exactly(arguments)?;
        Ok(print(value).into())
    }),
    ("typeIs", |_, arguments| {
        let [name, value] = exactly(arguments)?;
        Ok((text(name)? == value.type_name()).into())
    }),
    ("typeIsLike", |_, arguments| {
        let [name, value] = exactly(arguments)?;
        Ok((text(name)?.trim_start_matches('*') == value.type_name()).into())
    }),
    ("typeOf", |_, arguments| {
        Ok(exactly::<1>(arguments)?[0].type_name().into())
    }),
    ("adler32sum", |_, arguments| {
        let add = |(a, b): (u32, u32), byte: &u8| {
            let a = (a + u32::from(*byte)) % 65521;
            (a, (b + a) % 65521)
        };
        let (a, b) = bytes(&exactly::<1>(arguments)?[0])?
            .iter()
            .fold((1, 0), add);
        Ok((b << 16 | a).to_string().into())
    }),
    ("sha1sum", |_, arguments| {
        use sha1::Digest;
        Ok(hex(&sha1::Sha1::digest(bytes(&exactly::<1>(arguments)?[0])?)).into())
    }),
    ("sha256sum", |_, arguments| {
        use sha2::Digest;
        Ok(hex(&sha2::Sha256::digest(bytes(&exactly::<1>(arguments)?[0])?)).into())
    }),
];

fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Nil => "invalid",
        Value::List(_) => "slice",
        Value::Map(_) => "map",
        Value::Struct(structure) if structure.text.is_some() => "string",
        Value::Struct(_) => "struct",
        other => other.type_name(),
    }
}

/// Replaces `$NAME` and `${NAME}`.
fn expand(scope: &Scope<'_>, text: &str) -> Result<String, String> {
    let (mut out, mut rest) = (String::new(), text);
    let after_last_brace = text.rsplit('}').next().map_or(0, str::len);
    while let Some((before, after)) = rest.split_once('$') {
        out.push_str(before);
        let (name, after) = match after
            .strip_prefix('{')
            .filter(|after| after.len() > after_last_brace)
            .and_then(|after| after.split_once('}'))
        {
            Some((name, after)) => (name, after),
            None => {
                let end = after.find(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
                after.split_at(end.unwrap_or(after.len()))
            }
        };
        match name {
            "" => out.push('$'),
            name => out.push_str(scope.env(name).map_or("", String::as_str)),
        }
        scope.budget.fits(out.len())?;
        rest = after;
    }
    Ok(out + rest)
}

const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

fn base32(bytes: &[u8]) -> String {
    let mut out = String::new();
    for chunk in bytes.chunks(5) {
        let mut block = [0; 8];
        block[3..3 + chunk.len()].copy_from_slice(chunk);
        let bits = u64::from_be_bytes(block);
        let digits = (chunk.len() * 8).div_ceil(5);
        for digit in 0..8 {
            let value = bits >> (35 - 5 * digit) & 31;
            out.push(if digit < digits {
                char::from(BASE32[value as usize])
            } else {
                '='
            });
        }
    }
    out
}

fn base32_decode(text: &str) -> Result<Vec<u8>, String> {
    let (mut out, mut bits, mut count) = (Vec::new(), 0_u32, 0);
    for byte in text.trim_end_matches('=').bytes() {
        let value = BASE32
            .iter()
            .position(|digit| *digit == byte)
            .ok_or("no valid base32")?;
        bits = bits << 5 | value as u32;
        count += 5;
        if count >= 8 {
            count -= 8;
            out.push((bits >> count) as u8);
            bits &= (1 << count) - 1;
        }
    }
    Ok(out)
}
