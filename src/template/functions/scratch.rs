//! `scratch`: values that a template keeps while it is rendered.

use std::rc::Rc;

use super::arguments::{exactly, text, texts};
use super::{Scope, Table};
use tumen_gotemplate::{Budget, Value};

pub(super) const TABLE: Table = &[("scratch", |scope, _| Ok(scratch(scope)))];

/// What an entry takes besides its key and what its value refers to.
const ENTRY_BYTES: usize = 64;

fn scratch(scope: &Scope<'_>) -> Value {
    let store = || scope.scratch.clone();
    let (has, get, set, set_new) = (store(), store(), store(), store());
    let (put, put_new, values) = (store(), store(), store());
    let methods = vec![
        (
            "Key",
            Value::method(move |arguments, _| {
                Ok(has.borrow().contains_key(texts::<1>(arguments)?[0]).into())
            }),
        ),
        (
            "Get",
            Value::method(move |arguments, _| {
                Ok(get
                    .borrow()
                    .get(texts::<1>(arguments)?[0])
                    .cloned()
                    .unwrap_or_default())
            }),
        ),
        (
            "Set",
            Value::method(move |arguments, budget| {
                let [key, value] = exactly(arguments)?;
                budget.create(text(key)?.len() + ENTRY_BYTES)?;
                set.borrow_mut().insert(text(key)?.into(), value.clone());
                Ok("".into())
            }),
        ),
        (
            "SetX",
            Value::method(move |arguments, budget| {
                let [key, value] = exactly(arguments)?;
                budget.create(text(key)?.len() + ENTRY_BYTES)?;
                let mut store = set_new.borrow_mut();
                store
                    .entry(text(key)?.into())
                    .or_insert_with(|| value.clone());
                Ok("".into())
            }),
        ),
        (
            "MapSet",
            Value::method(move |arguments, budget| {
                map_set(&mut put.borrow_mut(), arguments, true, budget)
            }),
        ),
        (
            "MapSetX",
            Value::method(move |arguments, budget| {
                map_set(&mut put_new.borrow_mut(), arguments, false, budget)
            }),
        ),
        (
            "MapValues",
            Value::method(move |arguments, _| {
                match values.borrow().get(texts::<1>(arguments)?[0]) {
                    Some(Value::Map(map)) => Ok(map.entries.values().cloned().collect()),
                    _ => Ok(Value::Nil),
                }
            }),
        ),
    ];
    Value::structure_with("Scratch", Vec::new(), methods, None)
}

type Store = std::collections::BTreeMap<Rc<str>, Value>;

/// Sets a key of the map called by the first argument; `replaces` its old value.
fn map_set(
    store: &mut Store,
    arguments: &[Value],
    replaces: bool,
    budget: &Budget,
) -> Result<Value, String> {
    let [name, key, value] = exactly(arguments)?;
    let (name, key) = (text(name)?, text(key)?);
    budget.create(key.len() + ENTRY_BYTES)?;
    let entries = match store.get(name) {
        None => {
            budget.create(name.len() + 10 * ENTRY_BYTES)?;
            Store::new()
        }
        Some(Value::Map(map)) => {
            budget.create(map.entries.len() * size_of::<Value>())?;
            map.entries.clone()
        }
        Some(_) => return Err(format!("{name:?} is not a map")),
    };
    if replaces || !entries.contains_key(key) {
        let new = entries.into_iter().chain([(key.into(), value.clone())]);
        store.insert(name.into(), Value::map(new));
    }
    Ok("".into())
}
