//! Consul's functions. Keys are items of variables; services and nodes are those of this cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::arguments::{list, optional, text, texts};
use super::{Scope, Table, nomad};
use crate::data::{Data, Dependency, Instance, NodeInfo};
use tumen_gotemplate::Value;
use tumen_model::catalog::{self, CatalogQuery};
use tumen_model::job::secret::{NoVariable, variable_path};
use tumen_model::variable::check_path;

pub(super) const TABLE: Table = &[
    ("byKey", by_key),
    ("byMeta", by_meta),
    ("byPort", |_, arguments| by_port(arguments)),
    ("byTag", |_, arguments| by_tag(arguments)),
    ("connect", service),
    ("datacenters", datacenters),
    ("key", |scope, arguments| {
        let [path] = texts(arguments)?;
        let found = key(scope, path)?;
        if let (None, Some((variable, _))) = (&found, places(scope, path)?.into_iter().next()) {
            scope.miss(variable);
        }
        Ok(found.unwrap_or_default().into())
    }),
    ("keyExists", |scope, arguments| {
        Ok(key(scope, texts::<1>(arguments)?[0])?.is_some().into())
    }),
    ("keyOrDefault", |scope, arguments| {
        let [path, default] = texts(arguments)?;
        let found = key(scope, path)?.filter(|value| !value.is_empty());
        Ok(found.map_or(default.into(), Value::from))
    }),
    ("ls", |scope, arguments| {
        pairs(scope, arguments, false, false)
    }),
    ("node", node),
    ("nodes", nodes),
    ("safeLs", |scope, arguments| {
        pairs(scope, arguments, false, true)
    }),
    ("safeTree", |scope, arguments| {
        pairs(scope, arguments, true, true)
    }),
    ("service", service),
    ("services", |scope, arguments| {
        let query = optional(arguments)?;
        let datacenter = query.trim_start_matches('@');
        if !datacenter.is_empty() && scope.env("NOMAD_DC").is_none_or(|own| own != datacenter) {
            return Err("services of another datacenter cannot be listed".to_string());
        }
        let list = Dependency::Catalog(CatalogQuery {
            name: None,
            scope: catalog::Scope::From(scope.context.namespace.into()),
        });
        Ok(nomad::all_services(scope, &list))
    }),
    ("tree", |scope, arguments| {
        pairs(scope, arguments, true, false)
    }),
];

/// The item that holds the value of a key whose path is that of its variable.
const VALUE: &str = "value";

/// A path without its datacenter and its outer slashes.
fn plain(path: &str) -> &str {
    path.split('@').next().unwrap_or_default().trim_matches('/')
}

fn variable(scope: &Scope<'_>, path: &str) -> Dependency {
    Dependency::Variable {
        namespace: scope.context.namespace.to_string(),
        path: path.to_string(),
    }
}

/// Where the key `a/b` can be: the item `value` of the variable `a/b`, or else the item `b` of the
/// variable `a`. If no variable can have either path, they are [translated](variable_path).
fn places<'t>(scope: &Scope<'_>, path: &'t str) -> Result<Vec<(Dependency, &'t str)>, String> {
    let path = plain(path);
    let candidates = [Some((path, VALUE)), path.rsplit_once('/')];
    let spelled = |spell: fn(&str) -> String| -> Vec<_> {
        let all = candidates.into_iter().flatten();
        let all = all.map(|(path, item)| (spell(path), item));
        let valid = all.filter(|(path, _)| check_path(path).is_ok());
        let places = valid.map(|(path, item)| (variable(scope, &path), item));
        places.collect()
    };
    let mut places = spelled(str::to_string);
    if places.is_empty() {
        places = spelled(variable_path);
    }
    if places.is_empty() {
        return Err(format!("no variable can hold the key {path:?}"));
    }
    Ok(places)
}

fn key(scope: &Scope<'_>, path: &str) -> Result<Option<String>, String> {
    let item = |(variable, item): (Dependency, &str)| {
        let value = scope.variable(&variable, |variable| variable.items.get(item).cloned());
        value.flatten()
    };
    Ok(places(scope, path)?.into_iter().find_map(item))
}

/// The keys below a path, `deep` or only those without a further slash. `needed`: the task waits
/// until there is one.
fn pairs(
    scope: &Scope<'_>,
    arguments: &[Value],
    deep: bool,
    needed: bool,
) -> Result<Value, String> {
    let written = plain(texts::<1>(arguments)?[0]);
    let prefix = &*variable_path(written);
    if prefix != "nomad" && check_path(prefix).is_err() {
        return Err(NoVariable(written.to_string()).to_string());
    }
    let dependency = Dependency::Variables {
        namespace: scope.context.namespace.to_string(),
        prefix: prefix.to_string(),
    };
    let found = scope.read(&dependency);
    let found = match found.as_deref() {
        Some(Data::Variables(found)) => &found[..],
        _ => &[],
    };
    let mut pairs = BTreeMap::new();
    for path in found.iter().map(|variable| &variable.path) {
        let rest = path.strip_prefix(prefix).unwrap_or_default();
        if !(path == prefix || rest.starts_with('/')) {
            continue;
        }
        let folder = rest.trim_start_matches('/');
        scope.variable(&variable(scope, path), |variable| {
            for (item, value) in &variable.items {
                let key = match (folder, item.as_str()) {
                    ("", VALUE) => continue,
                    ("", item) => item.to_string(),
                    (folder, VALUE) => folder.to_string(),
                    (folder, item) => format!("{folder}/{item}"),
                };
                if deep || !key.contains('/') {
                    let pair = pair(
                        &format!("{written}/{key}"),
                        &key,
                        value,
                        variable.modify_index,
                    );
                    pairs.insert(key, pair);
                }
            }
        });
    }
    if needed && pairs.is_empty() {
        scope.miss(dependency);
    }
    Ok(pairs.into_values().collect())
}

fn pair(path: &str, key: &str, value: &str, modify_index: u64) -> Value {
    let fields = vec![
        ("Path", path.into()),
        ("Key", key.into()),
        ("Value", value.into()),
        ("Exists", true.into()),
        ("ModifyIndex", Value::Uint(modify_index)),
    ];
    Value::structure("KeyPair", fields)
}

/// Groups the pairs of `tree` by the first part of their keys, which they lose.
fn by_key(_: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let mut groups: BTreeMap<String, Vec<(String, Value)>> = BTreeMap::new();
    for item in list(
        super::arguments::exactly::<1>(arguments)?
            .first()
            .unwrap_or(&Value::Nil),
    )? {
        let (key, value) = (field(item, "Key")?, field(item, "Value")?);
        if let Some((group, rest)) = text(&key)?.split_once('/')
            && !rest.is_empty()
        {
            let renamed = pair(text(&field(item, "Path")?)?, rest, text(&value)?, 0);
            let group = groups.entry(group.to_string()).or_default();
            group.push((rest.to_string(), renamed));
        }
    }
    Ok(Value::map(
        groups
            .into_iter()
            .map(|(key, pairs)| (key, Value::map(pairs))),
    ))
}

fn field(item: &Value, name: &str) -> Result<Value, String> {
    item.field(name).map(Option::unwrap_or_default)
}

/// Puts each item of a list into the groups that `keys` names.
fn group(
    items: &Value,
    keys: impl Fn(&Value) -> Result<Vec<String>, String>,
) -> Result<Value, String> {
    let mut groups: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for item in list(items)? {
        for key in keys(item)? {
            groups.entry(key).or_default().push(item.clone());
        }
    }
    Ok(Value::map(
        groups
            .into_iter()
            .map(|(key, items)| (key, Value::list(items))),
    ))
}

fn by_tag(arguments: &[Value]) -> Result<Value, String> {
    let [services] = super::arguments::exactly(arguments)?;
    group(services, |service| {
        let tags = field(service, "Tags")?;
        list(&tags)?
            .iter()
            .map(|tag| text(tag).map(str::to_string))
            .collect()
    })
}

fn by_port(arguments: &[Value]) -> Result<Value, String> {
    let [services] = super::arguments::exactly(arguments)?;
    group(services, |service| {
        Ok(vec![tumen_gotemplate::print(&field(service, "Port")?)])
    })
}

/// Groups services by the values of some meta keys, separated by commas; a key with `|int` is a
/// number, which is padded.
fn by_meta(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let [keys, services] = super::arguments::exactly(arguments)?;
    let keys = text(keys)?;
    group(services, |service| {
        let meta = field(service, "ServiceMeta")?;
        let part = |key: &str| {
            let (name, is_number) = match key.strip_suffix("|int") {
                Some(name) => (name, true),
                None => (key, false),
            };
            let value = field(&meta, name)?;
            let value = value.as_str().unwrap_or_default();
            scope
                .budget
                .create(size_of::<String>() + name.len() + value.len())?;
            if is_number {
                let number = if value.is_empty() { "0" } else { value };
                let number: i64 = number.parse().map_err(|_| format!("{name} is no number"))?;
                return Ok(format!("{number:05}"));
            }
            let value = if value.is_empty() {
                format!("_no_{name}_")
            } else {
                value.to_string()
            };
            let valid = |c: char| c.is_ascii_alphanumeric() || c == '-';
            Ok(value
                .chars()
                .map(|c| if valid(c) { c } else { '_' })
                .collect())
        };
        let parts: Result<Vec<String>, String> = keys.split(',').map(part).collect();
        Ok(vec![parts?.join("_")])
    })
}

/// `service "tag.name@datacenter~near|status,status"`: the instances that pass their checks, or
/// those with one of the statuses.
fn service(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let parts: Result<Vec<&str>, String> = arguments.iter().map(text).collect();
    let query = parts?.join("|");
    let (query, statuses) = query.split_once('|').unwrap_or((&query, "passing"));
    let statuses: BTreeSet<&str> = statuses.split(',').map(str::trim).collect();
    for status in &statuses {
        if !["any", "passing", "warning", "critical", "unknown"].contains(status) {
            return Err(format!("the status {status:?} is unknown"));
        }
    }
    let (query, near) = query.split_once('~').unwrap_or((query, ""));
    let (query, datacenter) = query.split_once('@').unwrap_or((query, ""));
    let (name, namespace) = nomad::name_and_parameter(scope, query)?;
    let (tag, name) = match name.rsplit_once('.') {
        Some((tag, name)) => (Some(tag), name),
        None => (None, name),
    };
    if name.is_empty() {
        return Ok(Value::list(Vec::new()));
    }
    let namespaces = match namespace {
        Some(named) => catalog::Scope::Only(named.into()),
        None => catalog::Scope::From(scope.context.namespace.into()),
    };
    let data = scope.read(&Dependency::Catalog(CatalogQuery::named(name, namespaces)));
    let has = |instance: &Instance, tag: &str| {
        instance
            .tags
            .iter()
            .any(|own| own.eq_ignore_ascii_case(tag))
    };
    let accepts = |instance: &&Instance| {
        let status = statuses.contains("any") || statuses.contains(instance.status.as_str());
        status
            && (datacenter.is_empty() || datacenter.eq_ignore_ascii_case(&instance.datacenter))
            && tag.is_none_or(|tag| has(instance, tag))
    };
    let mut found: Vec<&Instance> = match data.as_deref() {
        Some(Data::Service(found)) => found.iter().filter(accepts).collect(),
        _ => Vec::new(),
    };
    let nodes = if scope.shows_nodes || !["", "_agent"].contains(&near) {
        all_nodes(scope, "")
    } else {
        Vec::new()
    };
    let by_id: BTreeMap<_, _> = nodes.iter().map(|node| (&node.id, node)).collect();
    let node_of = |i: &Instance| by_id.get(&i.node_id).copied();
    // The nearest instances are those on the same node.
    let nearest = match near {
        "_agent" => scope.env("node.unique.id").map_or("", String::as_str),
        near => nodes
            .iter()
            .find(|node| node.name == near)
            .map_or("", |node| &node.id),
    };
    found.sort_by_cached_key(|i| {
        let node = node_of(i).map_or(&i.node_id, |node| &node.name);
        (i.node_id != nearest, node.clone(), i.id.clone())
    });
    Ok(found.into_iter().map(|i| instance(i, node_of(i))).collect())
}

fn instance(instance: &Instance, node: Option<&NodeInfo>) -> Value {
    let fields = vec![
        ("Node", node.map_or("".into(), |node| (&node.name).into())),
        ("NodeID", (&instance.node_id).into()),
        (
            "NodeAddress",
            node.map_or("".into(), |node| (&node.address).into()),
        ),
        ("NodeDatacenter", (&instance.datacenter).into()),
        (
            "NodeMeta",
            node.map_or(Value::Nil, |node| Value::string_map(&node.meta)),
        ),
        ("ServiceMeta", Value::string_map(&instance.meta)),
        ("Address", (&instance.address).into()),
        ("ID", (&instance.id).into()),
        ("Name", (&instance.name).into()),
        ("Tags", nomad::tags(&instance.tags)),
        ("Status", (&instance.status).into()),
        ("Port", i64::from(instance.port).into()),
        ("Namespace", (&instance.namespace).into()),
    ];
    Value::structure("HealthService", fields)
}

/// The nodes of a datacenter; empty: all.
fn all_nodes(scope: &Scope<'_>, datacenter: &str) -> Vec<NodeInfo> {
    match scope.read(&Dependency::Nodes).as_deref() {
        Some(Data::Nodes(nodes)) => {
            let within = |node: &&NodeInfo| datacenter.is_empty() || node.datacenter == datacenter;
            let mut nodes: Vec<_> = nodes.iter().filter(within).cloned().collect();
            nodes.sort_by(|a, b| a.name.cmp(&b.name));
            nodes
        }
        _ => Vec::new(),
    }
}

fn node_value(node: &NodeInfo) -> Value {
    let fields = vec![
        ("ID", (&node.id).into()),
        ("Node", (&node.name).into()),
        ("Address", (&node.address).into()),
        ("Datacenter", (&node.datacenter).into()),
        ("Meta", Value::string_map(&node.meta)),
    ];
    Value::structure("Node", fields)
}

fn nodes(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let query = optional(arguments)?;
    let datacenter = query
        .split('~')
        .next()
        .unwrap_or_default()
        .trim_start_matches('@');
    Ok(all_nodes(scope, datacenter)
        .iter()
        .map(node_value)
        .collect())
}

/// `node "name@datacenter"`; without a name, the task's node.
fn node(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let query = optional(arguments)?;
    let (name, datacenter) = query.split_once('@').unwrap_or((query, ""));
    let name = match name {
        "" => scope.env("node.unique.name").map_or("", String::as_str),
        name => name,
    };
    let nodes = all_nodes(scope, datacenter);
    let found = nodes
        .iter()
        .find(|node| node.name == name || node.id == name);
    Ok(found.map_or(Value::Nil, |node| {
        Value::structure("CatalogNode", vec![("Node", node_value(node))])
    }))
}

fn datacenters(scope: &Scope<'_>, _: &[Value]) -> Result<Value, String> {
    let mut names: Vec<_> = all_nodes(scope, "")
        .into_iter()
        .map(|n| n.datacenter)
        .collect();
    names.sort();
    names.dedup();
    Ok(names.into_iter().collect())
}
