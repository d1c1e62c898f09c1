//! Functions for lists and maps.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::arguments::{exactly, integer, list, text};
use super::{Scope, Table};
use tumen_gotemplate::{Budget, Value, equal};

pub(super) const TABLE: Table = &[
    ("contains", |_, arguments| {
        let [wanted, within] = exactly(arguments)?;
        Ok(is_in(within, wanted).into())
    }),
    ("containsAll", |scope, arguments| {
        Ok((some_in(scope, arguments)?.all(|yes| yes)).into())
    }),
    ("containsAny", |scope, arguments| {
        Ok((some_in(scope, arguments)?.any(|yes| yes)).into())
    }),
    ("containsNone", |scope, arguments| {
        Ok((!some_in(scope, arguments)?.any(|yes| yes)).into())
    }),
    ("containsNotAll", |scope, arguments| {
        Ok((!some_in(scope, arguments)?.all(|yes| yes)).into())
    }),
    ("explode", |scope, arguments| {
        let pair = |pair: &Value| {
            let field = |name| pair.field(name).map(Option::unwrap_or_default);
            Ok((text(&field("Key")?)?.to_string(), field("Value")?))
        };
        let pairs: Result<Vec<_>, String> = list(&exactly::<1>(arguments)?[0])?
            .iter()
            .map(pair)
            .collect();
        explode(pairs?, scope.budget)
    }),
    ("explodeMap", |scope, arguments| {
        let entries = entries(&exactly::<1>(arguments)?[0])?;
        explode(
            entries
                .into_iter()
                .map(|(key, value)| (key.to_string(), value)),
            scope.budget,
        )
    }),
    ("in", |_, arguments| {
        let [within, wanted] = exactly(arguments)?;
        Ok(is_in(within, wanted).into())
    }),
    ("loop", numbers),
    ("mergeMap", |scope, arguments| {
        let [wins, other] = exactly(arguments)?;
        merge(other, wins, scope.budget)
    }),
    ("mergeMapWithOverride", |scope, arguments| {
        let [other, wins] = exactly(arguments)?;
        merge(other, wins, scope.budget)
    }),
];

/// Whether a list has an item, or a string a part.
pub(super) fn is_in(within: &Value, wanted: &Value) -> bool {
    match (within.as_str(), wanted.as_str()) {
        (Some(text), Some(part)) => text.contains(part),
        _ => within
            .as_list()
            .unwrap_or_default()
            .iter()
            .any(|item| equal(item, wanted)),
    }
}

/// For each item of the first list, whether the second has it.
fn some_in<'v>(
    scope: &Scope<'_>,
    arguments: &'v [Value],
) -> Result<impl Iterator<Item = bool> + use<'v>, String> {
    let [wanted, within] = exactly(arguments)?;
    scope
        .budget
        .scan(within.size().saturating_mul(list(wanted)?.len() as u64))?;
    Ok(list(wanted)?.iter().map(|wanted| is_in(within, wanted)))
}

pub(super) fn entries(value: &Value) -> Result<BTreeMap<Rc<str>, Value>, String> {
    match value {
        Value::Map(map) => Ok(map.entries.clone()),
        Value::Nil => Ok(BTreeMap::new()),
        other => Err(format!("needs a map, but got {}", other.kind())),
    }
}

/// The value of one key.
pub(super) fn entry(map: &Value, key: &str) -> Result<Option<Value>, String> {
    match map {
        Value::Map(map) => Ok(map.entries.get(key).cloned()),
        other => entries(other).map(|_| None),
    }
}

/// A tree of maps, or a value.
enum Branch {
    Inner(BTreeMap<String, Branch>),
    Leaf(Value),
}

/// Builds nested maps from keys with slashes.
fn explode(
    pairs: impl IntoIterator<Item = (String, Value)>,
    budget: &Budget,
) -> Result<Value, String> {
    let (mut root, mut folders) = (BTreeMap::new(), 0);
    for (key, value) in pairs {
        let mut folder = &mut root;
        let mut parts: Vec<_> = key.split('/').collect();
        let last = parts.pop().unwrap_or_default();
        if parts.len() > 50 {
            return Err("a key has more than 50 parts".to_string());
        }
        for part in parts {
            folders += usize::from(!folder.contains_key(part));
            budget.fits(folders * 512)?;
            let inner = folder.entry(part.to_string());
            match inner.or_insert_with(|| Branch::Inner(BTreeMap::new())) {
                Branch::Inner(inner) => folder = inner,
                Branch::Leaf(_) => {
                    return Err(format!("the key {part:?} has a value and a folder"));
                }
            }
        }
        if !last.is_empty() {
            folder.insert(last.to_string(), Branch::Leaf(value));
        }
    }
    Ok(value(Branch::Inner(root)))
}

fn value(branch: Branch) -> Value {
    match branch {
        Branch::Leaf(value) => value,
        Branch::Inner(inner) => {
            Value::map(inner.into_iter().map(|(key, inner)| (key, value(inner))))
        }
    }
}

/// The entries of both maps; where both have a key, `wins` does, and inner maps are merged.
pub(super) fn merge(other: &Value, wins: &Value, budget: &Budget) -> Result<Value, String> {
    let (mut merged, wins) = (entries(other)?, entries(wins)?);
    // Maps that share inner ones are larger than they look.
    let keys = merged.keys().chain(wins.keys());
    budget.scan(keys.map(|key| key.len() as u64 + 32).sum())?;
    for (key, value) in wins {
        let value = match (merged.get(&key), &value) {
            (Some(inner @ Value::Map(old)), Value::Map(new)) => {
                let entries = old.entries.len() + new.entries.len();
                budget.create(512 + entries * size_of::<Value>())?;
                merge(inner, &value, budget)?
            }
            // An empty value counts as absent.
            (Some(inner), value) if !value.truth() => inner.clone(),
            _ => value,
        };
        merged.insert(key, value);
    }
    Ok(Value::map(merged))
}

/// `loop 3` is 0, 1, 2; `loop 5 7` is 5, 6.
fn numbers(scope: &Scope<'_>, arguments: &[Value]) -> Result<Value, String> {
    let (start, end) = match arguments {
        [end] => (0, integer(end)?),
        [start, end] => (integer(start)?, integer(end)?),
        _ => return Err("needs one or two numbers".to_string()),
    };
    let count = usize::try_from(end.saturating_sub(start)).unwrap_or(0);
    scope
        .budget
        .create(count.saturating_mul(size_of::<Value>()))?;
    Ok((start..end).collect())
}
