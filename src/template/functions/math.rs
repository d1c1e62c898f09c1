//! Arithmetic. The first argument is the right operand, so that `5 | subtract 2` is 3.

use super::Table;
use super::arguments::{exactly, text, texts};
use tumen_gotemplate::Value;

pub(super) const TABLE: Table = &[
    ("add", |_, arguments| {
        compute(arguments, i64::checked_add, |a, b| a + b)
    }),
    ("divide", |_, arguments| {
        compute(arguments, i64::checked_div, |a, b| a / b)
    }),
    ("maximum", |_, arguments| {
        compute(arguments, |a, b| Some(a.max(b)), f64::max)
    }),
    ("minimum", |_, arguments| {
        compute(arguments, |a, b| Some(a.min(b)), f64::min)
    }),
    ("modulo", |_, arguments| {
        compute(arguments, i64::checked_rem, |a, b| a % b)
    }),
    ("multiply", |_, arguments| {
        compute(arguments, i64::checked_mul, |a, b| a * b)
    }),
    ("parseBool", |_, arguments| match texts(arguments)? {
        ["1" | "t" | "T" | "true" | "True" | "TRUE"] => Ok(true.into()),
        ["" | "0" | "f" | "F" | "false" | "False" | "FALSE"] => Ok(false.into()),
        [_] => Err("the string is neither true nor false".to_string()),
    }),
    ("parseFloat", |_, arguments| {
        number(&exactly::<1>(arguments)?[0]).map(Value::Float)
    }),
    ("parseInt", |_, arguments| {
        number(&exactly::<1>(arguments)?[0]).map(Value::Int)
    }),
    ("parseUint", |_, arguments| {
        number(&exactly::<1>(arguments)?[0]).map(Value::Uint)
    }),
    ("subtract", |_, arguments| {
        compute(arguments, i64::checked_sub, |a, b| a - b)
    }),
];

/// The number in a string; an empty one is 0.
fn number<T: std::str::FromStr + Default>(value: &Value) -> Result<T, String> {
    match text(value)? {
        "" => Ok(T::default()),
        text => text
            .parse()
            .map_err(|_| "the string is no such number".to_string()),
    }
}

/// Computes with integers, or with floats if one argument is one.
fn compute(
    arguments: &[Value],
    whole: fn(i64, i64) -> Option<i64>,
    float: fn(f64, f64) -> f64,
) -> Result<Value, String> {
    let [b, a] = exactly(arguments)?;
    let integer = |value: &Value| match value {
        Value::Int(number) => Some(*number),
        Value::Uint(number) => i64::try_from(*number).ok(),
        _ => None,
    };
    if let (Some(a), Some(b)) = (integer(a), integer(b)) {
        let result = whole(a, b).map(Value::Int);
        return result.ok_or_else(|| "the result is no integer".to_string());
    }
    let as_float = |value: &Value| match value {
        Value::Float(number) => Ok(*number),
        value => match integer(value) {
            Some(number) => Ok(number as f64),
            None => Err(format!("needs numbers, but got {}", value.kind())),
        },
    };
    Ok(Value::Float(float(as_float(a)?, as_float(b)?)))
}
