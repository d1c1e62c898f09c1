//! Encodings: base64, JSON, YAML and TOML.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};

use super::arguments::{bytes, exactly, lossy};
use super::json::Style;
use super::{Scope, Table, json, toml, yaml};
use tumen_gotemplate::Value;

pub(super) const TABLE: Table = &[
    ("base64Decode", |_, arguments| {
        decode(&BASE64_STANDARD, arguments)
    }),
    ("base64Encode", |_, arguments| {
        Ok(BASE64_STANDARD
            .encode(bytes(&exactly::<1>(arguments)?[0])?)
            .into())
    }),
    ("base64URLDecode", |_, arguments| {
        decode(&BASE64_URL_SAFE, arguments)
    }),
    ("base64URLEncode", |_, arguments| {
        Ok(BASE64_URL_SAFE
            .encode(bytes(&exactly::<1>(arguments)?[0])?)
            .into())
    }),
    ("parseJSON", |scope, arguments| {
        match &*lossy(&exactly::<1>(arguments)?[0])? {
            "" => Ok(empty_map()),
            text => json::parse(text, scope.budget),
        }
    }),
    ("parseYAML", |scope, arguments| {
        match &*lossy(&exactly::<1>(arguments)?[0])? {
            "" => Ok(empty_map()),
            text => yaml::parse(text, scope.budget),
        }
    }),
    ("toJSON", |scope, arguments| {
        to_json(
            scope,
            arguments,
            Style {
                pretty: false,
                html: true,
            },
        )
    }),
    ("toJSONPretty", |scope, arguments| {
        to_json(
            scope,
            arguments,
            Style {
                pretty: true,
                html: true,
            },
        )
    }),
    ("toTOML", |scope, arguments| {
        let [value] = exactly(arguments)?;
        toml::write(value, scope.budget).map(Value::from)
    }),
    ("toUnescapedJSON", |scope, arguments| {
        to_json(
            scope,
            arguments,
            Style {
                pretty: false,
                html: false,
            },
        )
    }),
    ("toUnescapedJSONPretty", |scope, arguments| {
        to_json(
            scope,
            arguments,
            Style {
                pretty: true,
                html: false,
            },
        )
    }),
    ("toYAML", |scope, arguments| {
        let [value] = exactly(arguments)?;
        // Every line is indented, and a string can have one for every other byte.
        let indented = value.size().saturating_mul(value.depth().into());
        scope
            .budget
            .fits(usize::try_from(indented).unwrap_or(usize::MAX))?;
        yaml::write(value).map(Value::from)
    }),
];

fn empty_map() -> Value {
    Value::map::<&str>([])
}

fn decode(engine: &impl base64::Engine, arguments: &[Value]) -> Result<Value, String> {
    let [text] = exactly(arguments)?;
    // Line breaks are allowed, as in Go.
    let mut text = bytes(text)?.to_vec();
    text.retain(|byte| !matches!(byte, b'\r' | b'\n'));
    let bytes = engine
        .decode(text)
        .map_err(|error| format!("no valid base64: {error}"))?;
    Ok(Value::from_bytes(bytes))
}

pub(super) fn to_json(
    scope: &Scope<'_>,
    arguments: &[Value],
    style: Style,
) -> Result<Value, String> {
    let [value] = exactly(arguments)?;
    json::write(value, style, scope.budget).map(Value::from)
}
