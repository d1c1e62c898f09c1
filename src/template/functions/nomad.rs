//! Variables and services as Nomad's functions return them.

use std::rc::Rc;

use sha2::{Digest, Sha256};

use super::arguments::{integer, optional, text, texts};
use super::{Scope, Table, time};
use crate::data::{Data, Dependency, Instance, Variable};
use tumen_gotemplate::Value;
use tumen_model::job::secret::NoVariable;
use tumen_model::variable::check_path;

pub(super) const TABLE: Table = &[
    ("nomadService", service),
    ("nomadServices", services),
    ("nomadVar", variable),
    ("nomadVarExists", |scope, arguments| {
        let dependency = variable_at(scope, texts::<1>(arguments)?[0])?;
        Ok(scope.variable(&dependency, |_| ()).is_some().into())
    }),
    ("nomadVarList", |scope, arguments| {
        list(scope, arguments, false)
    }),
    ("nomadVarListSafe", |scope, arguments| {
        list(scope, arguments, true)
    }),
];

/// Splits `path@namespace.region`; returns the path and the namespace.
fn path_and_namespace(scope: &Scope<'_>, text: &str) -> Result<(String, String), String> {
    let (path, place) = text.trim().split_once('@').unwrap_or((text.trim(), ""));
    let (namespace, region) = place.split_once('.').unwrap_or((place, ""));
    scope.check_region(region)?;
    let namespace = if namespace.is_empty() {
        scope.context.namespace
    } else {
        namespace
    };
    Ok((path.trim_matches('/').to_string(), namespace.to_string()))
}

fn variable_at(scope: &Scope<'_>, text: &str) -> Result<Dependency, String> {
    let (path, namespace) = path_and_namespace(scope, text)?;
    if path.is_empty() {
        return Err("the path is empty".to_string());
    }
    Ok(Dependency::Variable { namespace, path })
}

fn variable(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let dependency = variable_at(scope, texts::<1>(arguments)?[0])?;
    if let Dependency::Variable { path, .. } = &dependency {
        check_path(path).map_err(|_| NoVariable(path.clone()).to_string())?;
    }
    let found = scope.variable(&dependency, items);
    if found.is_none() {
        scope.miss(dependency);
    }
    Ok(found.unwrap_or_default())
}

/// How messages about its items name a variable.
pub(super) fn origin(variable: &Variable) -> Rc<str> {
    format!("the variable {}", variable.path).into()
}

/// The items of a variable. Each is a string that also has its key and its variable.
fn items(variable: &Variable) -> Value {
    let (metadata, origin) = (metadata(variable), origin(variable));
    let plain = Value::string_map(&variable.items).with_origin(&origin);
    let mut fields = metadata_fields(variable);
    fields.push(("Items", plain.clone()));
    let methods = vec![("Metadata", metadata.clone())];
    let parent = Value::structure_with("NomadVariable", fields, methods, None);
    let item = |(key, value): (&String, &String)| {
        let fields = vec![("Key", key.into()), ("Value", value.into())];
        let methods = vec![("Parent", parent.clone()), ("Metadata", metadata.clone())];
        let text = Some(value.as_str().into());
        let item = Value::structure_with("NomadVarItem", fields, methods, text);
        (key.clone(), item)
    };
    let tuple = |(key, value): (&String, &String)| {
        Value::structure("Tuple", vec![("K", key.into()), ("V", value.into())])
    };
    let methods = vec![
        ("ItemsMap", plain),
        ("Keys", variable.items.keys().collect()),
        ("Metadata", metadata.clone()),
        ("Parent", parent.clone()),
        ("Tuples", variable.items.iter().map(tuple).collect()),
        ("Values", variable.items.values().collect()),
    ];
    Value::map_with(variable.items.iter().map(item), "".into(), methods).with_origin(&origin)
}

fn metadata_fields(variable: &Variable) -> Vec<(&'static str, Value)> {
    vec![
        ("Namespace", (&variable.namespace).into()),
        ("Path", (&variable.path).into()),
        ("CreateIndex", Value::Uint(variable.create_index)),
        ("ModifyIndex", Value::Uint(variable.modify_index)),
        ("CreateTime", time::value(variable.create_time)),
        ("ModifyTime", time::value(variable.modify_time)),
    ]
}

/// Its text is the path.
fn metadata(variable: &Variable) -> Value {
    let path = Some(variable.path.as_str().into());
    Value::structure_with("NomadVarMeta", metadata_fields(variable), Vec::new(), path)
}

/// The variables below a prefix. `needed`: the task waits until there is one.
fn list(scope: &Scope<'_>, arguments: &[Value], needed: bool) -> Result<Value, String> {
    let (prefix, namespace) = path_and_namespace(scope, optional(arguments)?)?;
    let dependency = Dependency::Variables { namespace, prefix };
    let found = scope.read(&dependency);
    let found = match found.as_deref() {
        Some(Data::Variables(found)) => &found[..],
        _ => &[],
    };
    if needed && found.is_empty() {
        scope.miss(dependency);
    }
    Ok(found.iter().map(metadata).collect())
}

/// [`name_and_parameter`] with the task's namespace as the default.
fn name_and_namespace<'t>(scope: &Scope<'_>, text: &'t str) -> Result<(&'t str, String), String> {
    let (name, namespace) = name_and_parameter(scope, text)?;
    Ok((
        name,
        namespace.unwrap_or(scope.context.namespace).to_string(),
    ))
}

/// Splits `name?ns=namespace@region` and the like; returns the name and the namespace.
pub(super) fn name_and_parameter<'t>(
    scope: &Scope<'_>,
    text: &'t str,
) -> Result<(&'t str, Option<&'t str>), String> {
    let (query, region) = text.split_once('@').unwrap_or((text, ""));
    scope.check_region(region)?;
    let (name, parameters) = query.split_once('?').unwrap_or((query, ""));
    let mut namespace = None;
    for parameter in parameters
        .split('&')
        .filter(|parameter| !parameter.is_empty())
    {
        match parameter.split_once('=') {
            Some(("ns", value)) => namespace = Some(value),
            _ => return Err(format!("the parameter {parameter:?} is not supported")),
        }
    }
    Ok((name, namespace))
}

/// `nomadService "tag.name"`, or `nomadService 2 "key" "name"`, which chooses two instances.
fn service(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let (query, choice) = match arguments {
        [query] => (text(query)?, None),
        [count, key, query] => (text(query)?, Some((integer(count)?, text(key)?))),
        _ => return Err("needs a service, or a number, a key and a service".to_string()),
    };
    let (name, namespace) = name_and_namespace(scope, query)?;
    let (tag, name) = match name.rsplit_once('.') {
        Some((tag, name)) => (Some(tag), name),
        None => (None, name),
    };
    let name = name.to_string();
    let data = scope.read(&Dependency::Service { namespace, name });
    let mut found: Vec<&Instance> = match data.as_deref() {
        Some(Data::Service(found)) => found.iter().collect(),
        _ => Vec::new(),
    };
    found.retain(|instance| tag.is_none_or(|tag| instance.tags.iter().any(|own| own == tag)));
    if let Some((count, key)) = choice {
        scope
            .budget
            .scan(key.len().saturating_mul(found.len()) as u64)?;
        // An instance that comes or goes changes the choice of few keys.
        found.sort_by_cached_key(|instance| Sha256::digest(format!("{key}/{}", instance.id)));
        found.truncate(usize::try_from(count).unwrap_or(0));
    }
    Ok(found.into_iter().map(instance).collect())
}

fn instance(instance: &Instance) -> Value {
    let fields = vec![
        ("ID", (&instance.id).into()),
        ("Name", (&instance.name).into()),
        ("Node", (&instance.node_id).into()),
        ("Address", (&instance.address).into()),
        ("Port", i64::from(instance.port).into()),
        ("Datacenter", (&instance.datacenter).into()),
        ("Tags", tags(&instance.tags)),
        ("JobID", (&instance.job_id).into()),
        ("AllocID", (&instance.alloc_id).into()),
    ];
    Value::structure("NomadService", fields)
}

pub(super) fn tags(tags: &[String]) -> Value {
    let mut sorted: Vec<_> = tags.iter().collect();
    sorted.sort();
    sorted.into_iter().collect()
}

fn services(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let (name, namespace) = name_and_namespace(scope, optional(arguments)?)?;
    if !name.is_empty() {
        return Err(format!(
            "lists all services; for one, write nomadService {name:?}"
        ));
    }
    Ok(all_services(scope, &Dependency::Services { namespace }))
}

/// All services, with their tags.
pub(super) fn all_services(scope: &Scope<'_>, list: &Dependency) -> Value {
    let data = scope.read(list);
    let found = match data.as_deref() {
        Some(Data::Services(found)) => &found[..],
        _ => &[],
    };
    let summary = |service: &crate::data::ServiceSummary| {
        let fields = vec![
            ("Name", (&service.name).into()),
            ("Namespace", (&service.namespace).into()),
            ("Tags", tags(&service.tags)),
        ];
        Value::structure("ServicesSnippet", fields)
    };
    found.iter().map(summary).collect()
}
