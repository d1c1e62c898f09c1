//! Evaluates a filter for one object.

use std::cell::Cell;

use serde_json::Value;

use super::{Each, Expr, FilterError, Test};
use crate::text::parse_bool;

/// How many expressions and entries are looked at for one object: `any` and `all` multiply them.
const STEPS_MAX: usize = 1_000_000;

/// What the fields of an expression refer to.
pub(super) struct Scope<'a> {
    pub(super) object: &'a Value,
    /// The keys that may be missing from the object.
    pub(super) fields: &'a [&'a str],
    /// The names of `any` and `all`, innermost last.
    pub(super) names: Vec<(&'a str, &'a Value)>,
    /// The steps that were taken for the object.
    pub(super) steps: &'a Cell<usize>,
}

impl Scope<'_> {
    fn spend(&self, steps: usize) -> Result<(), FilterError> {
        self.steps.set(self.steps.get() + steps);
        if self.steps.get() > STEPS_MAX {
            let why = format!("the filter takes more than {STEPS_MAX} steps for one object");
            return Err(FilterError(why));
        }
        Ok(())
    }
}

/// Whether the object matches `expr`.
pub(super) fn eval(expr: &Expr, scope: &Scope<'_>) -> Result<bool, FilterError> {
    scope.spend(1)?;
    match expr {
        Expr::And(operands) => Ok(!any_is(false, operands, scope)?),
        Expr::Or(operands) => any_is(true, operands, scope),
        Expr::Not(inner) => Ok(!eval(inner, scope)?),
        Expr::Match(path, test) => match find(scope, path)? {
            Some(value) => eval_test(value, test, path),
            None => Ok(matches!(
                test,
                Test::NotEqual(_)
                    | Test::NotContains(_)
                    | Test::NotMatches(_)
                    | Test::Empty
                    | Test::Nil
            )),
        },
        Expr::Each(each) => eval_each(each, scope),
    }
}

/// Whether an operand has this result. Those after it are not evaluated.
fn any_is(result: bool, operands: &[Expr], scope: &Scope<'_>) -> Result<bool, FilterError> {
    for operand in operands {
        if eval(operand, scope)? == result {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether any entry of a list or map matches, or all of them.
fn eval_each(each: &Each, scope: &Scope<'_>) -> Result<bool, FilterError> {
    let entries: Vec<(Value, &Value)> = match find(scope, &each.path)? {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(items)) => {
            let indexed = items.iter().enumerate();
            indexed.map(|(at, item)| (Value::from(at), item)).collect()
        }
        Some(Value::Object(map)) => {
            let entries = map.iter();
            entries.map(|(k, v)| (Value::from(k.as_str()), v)).collect()
        }
        Some(Value::Bool(_) | Value::Number(_) | Value::String(_)) => {
            return Err(FilterError(format!(
                "`{}` needs a list or map, which {} is not",
                if each.all { "all" } else { "any" },
                each.path.join(".")
            )));
        }
    };
    scope.spend(entries.len())?;
    for (key, value) in entries {
        let names = match &each.names {
            (first, Some(second)) => vec![(&**first, &key), (&**second, value)],
            // A single name is that of an item, or of a key.
            (only, None) if key.is_number() => vec![(&**only, value)],
            (only, None) => vec![(&**only, &key)],
        };
        let inner = Scope {
            object: scope.object,
            fields: scope.fields,
            names: scope.names.iter().copied().chain(names).collect(),
            steps: scope.steps,
        };
        if eval(&each.inner, &inner)? != each.all {
            return Ok(!each.all);
        }
    }
    Ok(each.all)
}

/// The value at `path`; `None` if a key below the first level does not exist.
fn find<'a>(scope: &'a Scope<'_>, path: &[String]) -> Result<Option<&'a Value>, FilterError> {
    const OMITTED: &Value = &Value::Null;
    let Some((first, rest)) = path.split_first() else {
        return Ok(None);
    };
    let mut named = scope.names.iter().rev();
    let named = named.find(|(name, _)| *name == first.as_str());
    let mut value = match named.map(|(_, value)| *value).or(scope.object.get(first)) {
        Some(value) => value,
        None if scope.fields.contains(&first.as_str()) => OMITTED,
        None => {
            return Err(FilterError(format!(
                "error finding value in datum: /{} at part 0: couldn't find key: \
                 struct field with name \"{first}\"",
                path.join("/")
            )));
        }
    };
    for part in rest {
        let item = || value.get(part.parse::<usize>().ok()?);
        match value.get(part).or_else(item) {
            Some(inner) => value = inner,
            None => return Ok(None),
        }
    }
    Ok(Some(value))
}

fn eval_test(value: &Value, test: &Test, path: &[String]) -> Result<bool, FilterError> {
    match test {
        Test::Equal(wanted) => equal(value, wanted, path),
        Test::NotEqual(wanted) => equal(value, wanted, path).map(|same| !same),
        Test::Contains(wanted) => contains(value, wanted, path),
        Test::NotContains(wanted) => contains(value, wanted, path).map(|has| !has),
        Test::Matches(pattern) => text_of(value, path).map(|t| pattern.is_match(t)),
        Test::NotMatches(pattern) => text_of(value, path).map(|t| !pattern.is_match(t)),
        Test::Nil => Ok(value.is_null()),
        Test::NotNil => Ok(!value.is_null()),
        Test::Empty => is_empty(value, path),
        Test::NotEmpty => is_empty(value, path).map(|empty| !empty),
    }
}

fn equal(value: &Value, wanted: &str, path: &[String]) -> Result<bool, FilterError> {
    let mismatch = |kind: &str| {
        FilterError(format!(
            "cannot compare {} with \"{wanted}\": it is {kind}",
            path.join(".")
        ))
    };
    match value {
        Value::String(text) => Ok(text == wanted),
        Value::Bool(flag) => parse_bool(wanted)
            .map(|wanted| wanted == *flag)
            .ok_or_else(|| mismatch("a boolean")),
        Value::Number(number) => wanted
            .parse::<f64>()
            .map(|wanted| number.as_f64() == Some(wanted))
            .map_err(|_| mismatch("a number")),
        Value::Null => Ok(matches!(wanted, "" | "0" | "false")),
        Value::Array(_) => Err(mismatch("a list")),
        Value::Object(_) => Err(mismatch("an object")),
    }
}

fn contains(value: &Value, wanted: &str, path: &[String]) -> Result<bool, FilterError> {
    match value {
        Value::String(text) => Ok(text.contains(wanted)),
        Value::Object(entries) => Ok(entries.contains_key(wanted)),
        Value::Null => Ok(false),
        Value::Array(items) => {
            for item in items {
                if equal(item, wanted, path)? {
                    return Ok(true);
                }
            }
            Ok(false)
        }
        Value::Bool(_) | Value::Number(_) => Err(FilterError(format!(
            "`contains` needs a string, list or map, which {} is not",
            path.join(".")
        ))),
    }
}

fn text_of<'a>(value: &'a Value, path: &[String]) -> Result<&'a str, FilterError> {
    match value {
        Value::String(text) => Ok(text),
        Value::Null => Ok(""),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => Err(FilterError(
            format!("`matches` needs a string, which {} is not", path.join(".")),
        )),
    }
}

fn is_empty(value: &Value, path: &[String]) -> Result<bool, FilterError> {
    match value {
        Value::Null => Ok(true),
        Value::String(text) => Ok(text.is_empty()),
        Value::Array(items) => Ok(items.is_empty()),
        Value::Object(entries) => Ok(entries.is_empty()),
        Value::Bool(_) | Value::Number(_) => Err(FilterError(format!(
            "`is empty` needs a string, list or map, which {} is not",
            path.join(".")
        ))),
    }
}
