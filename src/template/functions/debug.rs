//! Functions that show what a value is.

use super::arguments::text;
use super::{Scope, Table};
use tumen_gotemplate::{Value, sprintf};

pub(super) const TABLE: Table = &[
    ("spew_dump", dump),
    ("spew_printf", format),
    ("spew_sdump", dump),
    ("spew_sprintf", format),
];

/// The types and values, one on each line.
fn dump(scope: &Scope<'_>, values: &[Value]) -> Result<Value, String> {
    let line = |value: &Value| sprintf("(%T) %+v\n", &[value.clone(), value.clone()], scope.budget);
    values
        .iter()
        .map(line)
        .collect::<Result<String, String>>()
        .map(Value::from)
}

fn format(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let Some((format, values)) = arguments.split_first() else {
        return Err("needs a format".to_string());
    };
    sprintf(text(format)?, values, scope.budget).map(Value::from)
}
