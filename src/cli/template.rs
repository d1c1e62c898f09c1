//! `-t`: renders the API's JSON with a Go template.

use serde_json::Value as Json;

use tumen_gotemplate::{
    Absent, Budget, Cost, Functions, Limits, Syntax, Template, TemplateError, Value, print,
};

/// Runs `template` with `data` as its dot.
pub fn render(template: &str, data: &Json) -> Result<String, TemplateError> {
    let budget = Budget::new(Limits::default());
    let template = Template::parse(template, Syntax::default(), &JsonFunctions)?;
    let out = template.execute(&value(data), &JsonFunctions, Absent::Nothing, &budget)?;
    Ok(String::from_utf8_lossy(&out).into_owned())
}

/// Functions for JSON, besides those of Go.
struct JsonFunctions;

impl Functions for JsonFunctions {
    fn check(&self, name: &str) -> Result<(), String> {
        match name {
            "join" | "json" | "toJSON" => Ok(()),
            _ => Err(format!("there is no function {name}")),
        }
    }

    fn cost(&self, _: &str) -> Cost {
        Cost::Scan
    }

    fn call(&self, name: &str, arguments: &[Value], _: &Budget) -> Result<Value, String> {
        match (name, arguments) {
            ("join", [items, separator]) => {
                let items = items.as_list().ok_or("needs a list and a separator")?;
                let items: Vec<_> = items.iter().map(print).collect();
                Ok(items.join(&print(separator)).into())
            }
            ("join", _) => Err("needs a list and a separator".to_string()),
            (_, [value]) => Ok(json(value).to_string().into()),
            _ => Err("needs one value".to_string()),
        }
    }
}

fn json(value: &Value) -> Json {
    match value {
        Value::Bool(flag) => (*flag).into(),
        Value::Int(number) => (*number).into(),
        Value::Uint(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::List(list) => list.items().iter().map(json).collect(),
        Value::Map(map) => {
            let entries = map.entries.iter();
            entries
                .map(|(key, item)| (key.to_string(), json(item)))
                .collect()
        }
        value => value.as_str().map_or(Json::Null, Json::from),
    }
}

/// Converts JSON to template data.
fn value(json: &Json) -> Value {
    match json {
        Json::Null => Value::Nil,
        Json::Bool(flag) => Value::Bool(*flag),
        Json::Number(number) => match (number.as_i64(), number.as_u64()) {
            (Some(number), _) => Value::Int(number),
            (None, Some(number)) => Value::Uint(number),
            (None, None) => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        Json::String(text) => text.into(),
        Json::Array(items) => items.iter().map(value).collect(),
        Json::Object(map) => Value::map(map.iter().map(|(key, item)| (key.as_str(), value(item)))),
    }
}

#[cfg(test)]
mod tests;
