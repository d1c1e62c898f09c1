//! The task's environment and files, and the time.

use super::arguments::{optional, texts};
use super::{Scope, Table, time};
use crate::data::{Data, Dependency};
use tumen_gotemplate::Value;

pub(super) const TABLE: Table = &[
    ("env", |scope, arguments| {
        let [name] = texts(arguments)?;
        Ok(scope.env(name).map_or("".into(), Value::from))
    }),
    ("envOrDefault", |scope, arguments| {
        let [name, default] = texts(arguments)?;
        Ok(scope.env(name).map_or(default.into(), Value::from))
    }),
    ("file", file),
    ("mustEnv", |scope, arguments| {
        let [name] = texts(arguments)?;
        let value = scope.env(name).filter(|value| !value.is_empty());
        let empty = || format!("the environment variable {name} is empty");
        value.map(Value::from).ok_or_else(empty)
    }),
    ("sockaddr", |scope, arguments| {
        let [template] = texts(arguments)?;
        let own = scope.env("attr.unique.network.ip-address");
        match (template.trim(), own) {
            ("GetPrivateIP", Some(own)) => Ok(own.into()),
            _ => Err("only GetPrivateIP is supported: write env \"NOMAD_IP_LABEL\"".to_string()),
        }
    }),
    ("timestamp", |scope, arguments| {
        let now = scope.context.now;
        Ok(match optional(arguments)? {
            "" => time::format(now, time::RFC3339),
            "unix" => now.0.div_euclid(1_000_000_000).to_string(),
            layout => time::format(now, layout),
        }
        .into())
    }),
];

fn file(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let path = texts::<1>(arguments)?[0].to_string();
    if path.is_empty() {
        return Ok("".into());
    }
    let dependency = Dependency::File { path };
    match scope.read(&dependency).as_deref() {
        Some(Data::File(Some(content))) => Ok(Value::from_bytes(content.clone())),
        _ => {
            scope.miss(dependency);
            Ok("".into())
        }
    }
}
