//! Vault's functions, which read variables where tasks do not use Vault.

use std::collections::BTreeSet;

use super::arguments::{text, texts};
use super::{Scope, Table};
use crate::data::{Data, Dependency, Variable, VaultSecret};
use tumen_gotemplate::Value;
use tumen_model::job::secret::without_folder;

pub(super) const TABLE: Table = &[("secret", secret), ("secrets", secrets)];

fn variable(scope: &Scope<'_>, path: &str) -> Dependency {
    Dependency::Variable {
        namespace: scope.context.namespace.to_string(),
        path: path.to_string(),
    }
}

/// The variable at the path, or at the path without `data`. Further arguments are those of a write,
/// such as the names of a certificate: the variable must hold its result.
fn secret(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let Some((path, parameters)) = arguments.split_first() else {
        return Err("needs a path".to_string());
    };
    for parameter in parameters {
        let parameter = text(parameter)?;
        if !parameter.is_empty() && !parameter.contains('=') {
            return Err("the arguments after the path must be `key=value`".to_string());
        }
    }
    if scope.context.vault {
        return stored_secret(scope, text(path)?, parameters);
    }
    let path = text(path)?
        .split('?')
        .next()
        .unwrap_or_default()
        .trim_matches('/');
    let own = variable(scope, path);
    let found = scope.variable(&own, value).or_else(|| {
        let other = variable(scope, &without_folder(path, "data")?);
        scope.variable(&other, value)
    });
    if found.is_none() {
        scope.miss(own);
    }
    Ok(found.unwrap_or_default())
}

/// The items are `.Data.x`, as in the first version of the store, and `.Data.data.x`, as in the
/// second.
fn value(variable: &Variable) -> Value {
    let items = || {
        variable
            .items
            .iter()
            .map(|(key, value)| (key.as_str(), value.into()))
    };
    let mut methods = Vec::new();
    if !variable.items.contains_key("data") {
        methods.push(("data", Value::map(items())));
    }
    let fields = vec![
        ("Data", Value::map_with(items(), Value::Nil, methods)),
        ("LeaseID", "".into()),
        ("LeaseDuration", 0.into()),
        ("Renewable", false.into()),
    ];
    Value::structure("Secret", fields)
}

/// A secret in Vault.
fn stored_secret(scope: &Scope<'_>, path: &str, parameters: &[Value]) -> Result<Value, String> {
    let parameters = parameters.iter().map(|p| Ok(text(p)?.to_string()));
    let parameters = parameters.collect::<Result<Vec<_>, String>>()?;
    let key = Dependency::VaultSecret {
        path: path.trim_matches('/').to_string(),
        parameters: parameters.into_iter().filter(|p| !p.is_empty()).collect(),
    };
    let found = scope.read(&key);
    let Some(Data::Secret(Some(secret))) = found.as_deref() else {
        scope.miss(key);
        return Ok(Value::Nil);
    };
    secret.items().values().for_each(|value| scope.hide(value));
    Ok(response(secret))
}

fn response(secret: &VaultSecret) -> Value {
    let fields = vec![
        ("Data", from_json(&secret.data)),
        ("LeaseID", secret.lease_id.as_str().into()),
        ("LeaseDuration", Value::Int(secret.lease_duration)),
        ("Renewable", secret.renewable.into()),
    ];
    Value::structure("Secret", fields)
}

/// Whole numbers stay whole, unlike those of `parseJSON`.
fn from_json(json: &serde_json::Value) -> Value {
    match json {
        serde_json::Value::Null => Value::Nil,
        serde_json::Value::Bool(flag) => Value::Bool(*flag),
        serde_json::Value::Number(number) => match number.as_i64() {
            Some(whole) => Value::Int(whole),
            None => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        serde_json::Value::String(text) => text.into(),
        serde_json::Value::Array(items) => items.iter().map(from_json).collect(),
        serde_json::Value::Object(map) => Value::map(
            map.iter()
                .map(|(key, value)| (key.as_str(), from_json(value))),
        ),
    }
}

/// The names below a path; those of folders end with a slash.
fn secrets(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let path = texts::<1>(arguments)?[0].trim_matches('/');
    if scope.context.vault {
        let key = Dependency::VaultNames {
            path: path.to_string(),
        };
        let found = scope.read(&key);
        return Ok(match found.as_deref() {
            Some(Data::Names(names)) => names
                .iter()
                .map(|name| Value::from(name.as_str()))
                .collect(),
            // Nothing is below the path.
            Some(Data::Secret(None)) => Value::list(Vec::new()),
            _ => {
                scope.miss(key);
                Value::Nil
            }
        });
    }
    let names = |prefix: String| {
        let namespace = scope.context.namespace.to_string();
        let folder = format!("{prefix}/");
        let found = scope.read(&Dependency::Variables { namespace, prefix });
        let Some(Data::Variables(found)) = found.as_deref() else {
            return BTreeSet::new();
        };
        let below = found
            .iter()
            .filter_map(|variable| variable.path.strip_prefix(&folder));
        below
            .map(|rest| match rest.split_once('/') {
                Some((folder, _)) => format!("{folder}/"),
                None => rest.to_string(),
            })
            .collect()
    };
    let mut found = names(path.to_string());
    if let Some(other) = without_folder(path, "metadata").filter(|_| found.is_empty()) {
        found = names(other);
    }
    Ok(found.into_iter().collect())
}
