//! Maps.

use std::collections::BTreeMap;

use super::Table;
use super::arguments::{exactly, list, text};
use super::collection::{entries, merge};
use tumen_gotemplate::{Value, print};

pub(super) const TABLE: Table = &[
    ("dict", |_, arguments| {
        let pair = |pair: &[Value]| match pair {
            [key, value] => (print(key), value.clone()),
            [key, ..] => (print(key), "".into()),
            [] => Default::default(),
        };
        Ok(Value::map(arguments.chunks(2).map(pair)))
    }),
    ("dig", |_, arguments| {
        let [path @ .., default, map] = arguments else {
            return Err("needs a default and a map".to_string());
        };
        let mut value = map.clone();
        for key in path {
            match entries(&value)?.remove(text(key)?) {
                Some(inner) => value = inner,
                None => return Ok(default.clone()),
            }
        }
        Ok(value)
    }),
    ("get", |_, arguments| {
        let [map, key] = exactly(arguments)?;
        Ok(entries(map)?
            .remove(text(key)?)
            .unwrap_or_else(|| "".into()))
    }),
    ("hasKey", |_, arguments| {
        let [map, key] = exactly(arguments)?;
        Ok(entries(map)?.contains_key(text(key)?).into())
    }),
    ("keys", |_, maps| {
        let mut keys = Vec::new();
        for map in maps {
            keys.extend(entries(map)?.into_keys().map(Value::String));
        }
        Ok(Value::list(keys))
    }),
    // The first map wins.
    ("merge", |_, maps| {
        maps.iter()
            .rev()
            .try_fold(Value::map::<&str>([]), |all, map| merge(&all, map))
    }),
    // The last map wins.
    ("mergeOverwrite", |_, maps| {
        maps.iter()
            .try_fold(Value::map::<&str>([]), |all, map| merge(&all, map))
    }),
    ("omit", |_, arguments| select(arguments, false)),
    ("pick", |_, arguments| select(arguments, true)),
    ("pluck", |_, arguments| {
        let Some((key, maps)) = arguments.split_first() else {
            return Err("needs a key".to_string());
        };
        let mut found = Vec::new();
        for map in maps {
            found.extend(entries(map)?.remove(text(key)?));
        }
        Ok(Value::list(found))
    }),
    ("values", |_, arguments| {
        Ok(entries(&exactly::<1>(arguments)?[0])?
            .into_values()
            .collect())
    }),
];

/// The entries of the first argument whose keys are among the others, or are not.
fn select(arguments: &[Value], among: bool) -> Result<Value, String> {
    let Some((map, keys)) = arguments.split_first() else {
        return Err("needs a map".to_string());
    };
    let mut wanted = Vec::new();
    for key in keys {
        match key {
            Value::List(_) => wanted.extend(list(key)?.iter().map(print)),
            key => wanted.push(text(key)?.to_string()),
        }
    }
    let mut selected: BTreeMap<_, _> = entries(map)?;
    selected.retain(|key, _| wanted.iter().any(|wanted| **wanted == **key) == among);
    Ok(Value::map(selected))
}
