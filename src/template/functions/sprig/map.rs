//! Maps.

use std::collections::BTreeSet;

use super::Table;
use super::arguments::{exactly, list, text};
use super::collection::{entries, entry, merge};
use tumen_gotemplate::{Value, print};

pub(super) const TABLE: Table = &[
    ("dict", |scope, arguments| {
        let pair = |pair: &[Value]| {
            scope
                .budget
                .create(usize::try_from(pair[0].size()).unwrap_or(usize::MAX))?;
            Ok((
                print(&pair[0]),
                pair.get(1).cloned().unwrap_or_else(|| "".into()),
            ))
        };
        let pairs: Result<Vec<_>, String> = arguments.chunks(2).map(pair).collect();
        Ok(Value::map(pairs?))
    }),
    ("dig", |_, arguments| {
        let [path @ .., default, map] = arguments else {
            return Err("needs a default and a map".to_string());
        };
        let mut value = map.clone();
        for key in path {
            match entry(&value, text(key)?)? {
                Some(inner) => value = inner,
                None => return Ok(default.clone()),
            }
        }
        Ok(value)
    }),
    ("get", |_, arguments| {
        let [map, key] = exactly(arguments)?;
        Ok(entry(map, text(key)?)?.unwrap_or_else(|| "".into()))
    }),
    ("hasKey", |_, arguments| {
        let [map, key] = exactly(arguments)?;
        Ok(entry(map, text(key)?)?.is_some().into())
    }),
    ("keys", |_, maps| {
        let mut keys = Vec::new();
        for map in maps {
            keys.extend(entries(map)?.into_keys().map(Value::String));
        }
        Ok(Value::list(keys))
    }),
    // The first map wins.
    ("merge", |scope, maps| {
        maps.iter()
            .rev()
            .try_fold(Value::map::<&str>([]), |all, map| {
                merge(&all, map, scope.budget)
            })
    }),
    // The last map wins.
    ("mergeOverwrite", |scope, maps| {
        maps.iter().try_fold(Value::map::<&str>([]), |all, map| {
            merge(&all, map, scope.budget)
        })
    }),
    ("omit", |_, arguments| select(arguments, false)),
    ("pick", |_, arguments| select(arguments, true)),
    ("pluck", |_, arguments| {
        let Some((key, maps)) = arguments.split_first() else {
            return Err("needs a key".to_string());
        };
        let mut found = Vec::new();
        for map in maps {
            found.extend(entry(map, text(key)?)?);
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
    let mut wanted = BTreeSet::new();
    for key in keys {
        match key {
            Value::List(_) => wanted.extend(list(key)?.iter().map(print)),
            key => wanted.extend([text(key)?.to_string()]),
        }
    }
    let mut selected = entries(map)?;
    selected.retain(|key, _| wanted.contains(&**key) == among);
    Ok(Value::map(selected))
}
