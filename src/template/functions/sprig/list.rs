//! Lists.

use std::slice::from_ref;

use super::Table;
use super::arguments::{exactly, integer, list, text, texts};
use super::collection::is_in;
use super::own;
use tumen_gotemplate::{Value, equal, print};

pub(super) const TABLE: Table = &[
    ("append", |_, arguments| {
        let [items, new] = exactly(arguments)?;
        Ok(Value::list([list(items)?, from_ref(new)].concat()))
    }),
    ("chunk", |_, arguments| {
        let [size, items] = exactly(arguments)?;
        let size = usize::try_from(integer(size)?).unwrap_or(0).max(1);
        Ok(list(items)?
            .chunks(size)
            .map(|part| Value::list(part.to_vec()))
            .collect())
    }),
    ("compact", |_, arguments| {
        let items = list(&exactly::<1>(arguments)?[0])?.iter();
        Ok(items.filter(|item| item.truth()).cloned().collect())
    }),
    ("concat", |_, lists| {
        let lists: Result<Vec<_>, _> = lists.iter().map(list).collect();
        Ok(Value::list(lists?.concat()))
    }),
    ("first", |_, arguments| {
        Ok(list(&exactly::<1>(arguments)?[0])?
            .first()
            .cloned()
            .unwrap_or_default())
    }),
    ("has", |_, arguments| {
        let [wanted, items] = exactly(arguments)?;
        Ok((items.as_str().is_none() && is_in(items, wanted)).into())
    }),
    ("initial", |_, arguments| {
        let items = list(&exactly::<1>(arguments)?[0])?;
        Ok(Value::list(items[..items.len().saturating_sub(1)].to_vec()))
    }),
    ("join", |scope, arguments| {
        let [separator, items] = exactly(arguments)?;
        match items {
            Value::List(items) => own::join(scope, text(separator)?, items.items()),
            one => Ok(print(one).into()),
        }
    }),
    ("last", |_, arguments| {
        Ok(list(&exactly::<1>(arguments)?[0])?
            .last()
            .cloned()
            .unwrap_or_default())
    }),
    ("list", |_, items| Ok(Value::list(items.to_vec()))),
    ("prepend", |_, arguments| {
        let [items, new] = exactly(arguments)?;
        Ok(Value::list([from_ref(new), list(items)?].concat()))
    }),
    ("rest", |_, arguments| {
        let items = list(&exactly::<1>(arguments)?[0])?;
        Ok(Value::list(items.get(1..).unwrap_or_default().to_vec()))
    }),
    ("reverse", |_, arguments| {
        Ok(list(&exactly::<1>(arguments)?[0])?
            .iter()
            .rev()
            .cloned()
            .collect())
    }),
    ("slice", |_, arguments| {
        let Some((items, bounds)) = arguments.split_first() else {
            return Err("needs a list".to_string());
        };
        let items = list(items)?;
        let bound = |at: usize, default: usize| match bounds.get(at) {
            Some(bound) => integer(bound).map(|bound| usize::try_from(bound).unwrap_or(0)),
            None => Ok(default),
        };
        let (start, end) = (bound(0, 0)?, bound(1, items.len())?);
        let part = items
            .get(start..end)
            .ok_or("the position is out of range")?;
        Ok(Value::list(part.to_vec()))
    }),
    ("sortAlpha", |_, arguments| {
        let mut texts = strings(&exactly::<1>(arguments)?[0])?;
        texts.sort();
        Ok(texts.into_iter().collect())
    }),
    ("split", |_, arguments| {
        let [separator, text] = texts(arguments)?;
        Ok(numbered(text.split(separator)))
    }),
    ("splitList", |_, arguments| {
        let [separator, text] = texts(arguments)?;
        Ok(match text {
            "" => [""].into_iter().collect(),
            text => own::split(separator, text),
        })
    }),
    ("splitn", |_, arguments| {
        let [separator, count, value] = exactly(arguments)?;
        let count = usize::try_from(integer(count)?).unwrap_or(usize::MAX);
        Ok(numbered(text(value)?.splitn(count, text(separator)?)))
    }),
    ("toStrings", |_, arguments| {
        Ok(strings(&exactly::<1>(arguments)?[0])?.into_iter().collect())
    }),
    ("uniq", |scope, arguments| {
        let mut unique: Vec<Value> = Vec::new();
        for item in list(&exactly::<1>(arguments)?[0])? {
            // Comparing ends at the first difference, which mostly comes early.
            let compared = item.size().saturating_mul(unique.len() as u64);
            scope.budget.scan(compared / 8)?;
            if !unique.iter().any(|own| equal(own, item)) {
                unique.push(item.clone());
            }
        }
        Ok(Value::list(unique))
    }),
    ("without", |scope, arguments| {
        let Some((items, removed)) = arguments.split_first() else {
            return Err("needs a list".to_string());
        };
        scope
            .budget
            .scan(items.size().saturating_mul(removed.len() as u64))?;
        let keeps = |item: &&Value| !removed.iter().any(|removed| equal(removed, item));
        Ok(list(items)?.iter().filter(keeps).cloned().collect())
    }),
];

/// The items as strings; one value is a list of itself.
fn strings(value: &Value) -> Result<Vec<String>, String> {
    Ok(match value {
        Value::List(items) => items.items().iter().map(print).collect(),
        one => vec![print(one)],
    })
}

/// A map with the keys `_0`, `_1` and so on.
fn numbered<'t>(parts: impl Iterator<Item = &'t str>) -> Value {
    let entries = parts
        .enumerate()
        .map(|(at, part)| (format!("_{at}"), part.into()));
    Value::map_with(entries, "".into(), Vec::new())
}
