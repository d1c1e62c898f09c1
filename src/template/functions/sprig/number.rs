//! Numbers. Other values are converted, and what is no number is 0.

use super::arguments::{exactly, integer};
use super::{Scope, Table};
use tumen_gotemplate::Value;

pub(super) const TABLE: Table = &[
    ("add", |_, values| fold(values, i64::checked_add)),
    ("add1", |_, arguments| {
        fold(
            &[exactly::<1>(arguments)?[0].clone(), Value::Int(1)],
            i64::checked_add,
        )
    }),
    ("add1f", |_, arguments| {
        Ok(Value::Float(float(&exactly::<1>(arguments)?[0]) + 1.0))
    }),
    ("addf", |_, values| Ok(fold_floats(values, |a, b| a + b))),
    ("atoi", |_, arguments| {
        Ok(Value::Int(int(&exactly::<1>(arguments)?[0])))
    }),
    ("biggest", |_, values| fold(values, |a, b| Some(a.max(b)))),
    ("ceil", |_, arguments| {
        Ok(Value::Float(float(&exactly::<1>(arguments)?[0]).ceil()))
    }),
    ("div", |_, arguments| {
        fold(exactly::<2>(arguments)?, i64::checked_div)
    }),
    ("divf", |_, values| Ok(fold_floats(values, |a, b| a / b))),
    ("float64", |_, arguments| {
        Ok(Value::Float(float(&exactly::<1>(arguments)?[0])))
    }),
    ("floor", |_, arguments| {
        Ok(Value::Float(float(&exactly::<1>(arguments)?[0]).floor()))
    }),
    ("int", |_, arguments| {
        Ok(Value::Int(int(&exactly::<1>(arguments)?[0])))
    }),
    ("int64", |_, arguments| {
        Ok(Value::Int(int(&exactly::<1>(arguments)?[0])))
    }),
    ("max", |_, values| fold(values, |a, b| Some(a.max(b)))),
    ("maxf", |_, values| Ok(fold_floats(values, f64::max))),
    ("min", |_, values| fold(values, |a, b| Some(a.min(b)))),
    ("minf", |_, values| Ok(fold_floats(values, f64::min))),
    ("mod", |_, arguments| {
        fold(exactly::<2>(arguments)?, i64::checked_rem)
    }),
    ("mul", |_, values| fold(values, i64::checked_mul)),
    ("mulf", |_, values| Ok(fold_floats(values, |a, b| a * b))),
    ("round", |_, arguments| {
        let [value, digits] = exactly(arguments)?;
        let scale = 10_f64.powi(integer(digits)?.clamp(-300, 300) as i32);
        Ok(Value::Float((float(value) * scale).round() / scale))
    }),
    ("seq", sequence),
    ("sub", |_, arguments| {
        fold(exactly::<2>(arguments)?, i64::checked_sub)
    }),
    ("subf", |_, values| Ok(fold_floats(values, |a, b| a - b))),
    ("toDecimal", |_, arguments| {
        let text = tumen_gotemplate::print(&exactly::<1>(arguments)?[0]);
        Ok(Value::Int(i64::from_str_radix(&text, 8).unwrap_or(0)))
    }),
    ("until", |scope, arguments| {
        let end = integer(&exactly::<1>(arguments)?[0])?;
        Ok(steps(scope, 0, end, end.signum())?.into_iter().collect())
    }),
    ("untilStep", |scope, arguments| {
        let [start, end, step] = exactly(arguments)?;
        Ok(
            steps(scope, integer(start)?, integer(end)?, integer(step)?)?
                .into_iter()
                .collect(),
        )
    }),
];

pub(super) fn float(value: &Value) -> f64 {
    match value {
        Value::Int(number) => *number as f64,
        Value::Uint(number) => *number as f64,
        Value::Float(number) => *number,
        Value::Bool(flag) => f64::from(u8::from(*flag)),
        value => value
            .as_str()
            .and_then(|text| text.parse().ok())
            .unwrap_or(0.0),
    }
}

pub(super) fn int(value: &Value) -> i64 {
    integer(value).unwrap_or_else(|_| float(value) as i64)
}

fn fold(values: &[Value], step: fn(i64, i64) -> Option<i64>) -> Result<Value, String> {
    let mut numbers = values.iter().map(int);
    let first = numbers.next().unwrap_or(0);
    let result = numbers.try_fold(first, step).map(Value::Int);
    result.ok_or_else(|| "the result is no integer".to_string())
}

fn fold_floats(values: &[Value], step: fn(f64, f64) -> f64) -> Value {
    Value::Float(values.iter().map(float).reduce(step).unwrap_or(0.0))
}

/// The numbers from `start` up or down to `end`, without `end`.
fn steps(scope: &Scope<'_>, start: i64, end: i64, step: i64) -> Result<Vec<i64>, String> {
    if step == 0 || (end > start) != (step > 0) {
        return Ok(Vec::new());
    }
    let count =
        (i128::from(end) - i128::from(start)).unsigned_abs() / u128::from(step.unsigned_abs());
    let count = usize::try_from(count)
        .unwrap_or(usize::MAX)
        .saturating_add(1);
    scope
        .budget
        .create(count.saturating_mul(size_of::<Value>()))?;
    let next = |number: &i64| number.checked_add(step);
    let within = |number: &i64| {
        if step > 0 {
            *number < end
        } else {
            *number > end
        }
    };
    Ok(std::iter::successors(Some(start), next)
        .take_while(within)
        .collect())
}

/// `seq 5`, `seq 2 5` and `seq 0 2 10`, as the program `seq`, on one line.
fn sequence(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let numbers: Result<Vec<i64>, String> = arguments.iter().map(integer).collect();
    let (start, step, end) = match numbers?[..] {
        [end] => (1, if end < 1 { -1 } else { 1 }, end),
        [start, end] => (start, if end < start { -1 } else { 1 }, end),
        [start, step, end] => (start, step, end),
        _ => return Err("needs one to three numbers".to_string()),
    };
    let numbers = steps(scope, start, end.saturating_add(step.signum()), step)?;
    let numbers: Vec<_> = numbers.iter().map(i64::to_string).collect();
    Ok(numbers.join(" ").into())
}
