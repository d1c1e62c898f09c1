//! Pagination, filtering and sorting of lists.

use serde_json::Value;
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use super::error::HttpError;
use super::params::Params;
use tumen_model::text::filter::Filter;
use tumen_rpc::api::Part;

/// The sort key of an item. The key of a page's first item is the page's token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key<'a> {
    /// `<namespace>.<id>`
    Name(&'a str, &'a str),
    /// Just a name.
    Text(&'a str),
    /// Just an id.
    Id(Uuid),
    /// `<create index>.<id>`
    Created(u64, Uuid),
}

impl Key<'_> {
    fn token(&self) -> String {
        match self {
            Self::Name(namespace, id) => format!("{namespace}.{id}"),
            Self::Text(name) => (*name).to_owned(),
            Self::Id(id) => id.to_string(),
            Self::Created(index, id) => format!("{index}.{id}"),
        }
    }

    /// Whether this key sorts before `token`. A malformed token sorts after everything.
    fn is_before(&self, token: &str) -> bool {
        // The text of ids sorts as they do.
        let mut text = Uuid::encode_buffer();
        match self {
            Self::Id(id) => &*id.hyphenated().encode_lower(&mut text) < token,
            Self::Text(name) => *name < token,
            Self::Name(namespace, id) => match token.split_once('.') {
                Some(other) => (*namespace, *id) < other,
                None => true,
            },
            Self::Created(index, id) => {
                let parsed = token
                    .split_once('.')
                    .and_then(|(index, id)| Some((index.parse().ok()?, id)));
                match parsed {
                    Some(other) => (*index, &*id.hyphenated().encode_lower(&mut text)) < other,
                    None => true,
                }
            }
        }
    }

    /// Whether this key sorts before `token` or is its key.
    fn is_until(&self, token: &str) -> bool {
        self.is_before(token) || self.token() == token
    }
}

/// The parameters that all lists share.
#[derive(Debug)]
pub(crate) struct Listing {
    per_page: Option<i64>,
    next_token: String,
    reverse: bool,
    filter: Option<Filter>,
    /// Whether the items are sorted by their keys.
    sorts: bool,
}

/// A page of a list.
#[derive(Debug)]
pub(crate) struct Page<T> {
    pub items: Vec<T>,
    /// The token of the next page; empty if this is the last.
    pub next_token: String,
}

impl Listing {
    /// Reads the parameters.
    pub(crate) fn of(params: &Params) -> Result<Self, HttpError> {
        let per_page = match params.text("per_page") {
            "" => None,
            text => Some(i64::from(text.parse::<i32>().map_err(|_| {
                HttpError::bad_request("Expect a number for `per_page` query string parameter")
            })?)),
        };
        let filter = match params.text("filter") {
            "" => None,
            text => Some(Filter::parse(text).map_err(|e| {
                HttpError::bad_request(format!(
                    "failed to create result paginator: failed to read filter expression: {e}"
                ))
            })?),
        };
        Ok(Self {
            per_page: per_page.filter(|n| *n != 0),
            next_token: params.text("next_token").to_string(),
            reverse: params.flag("reverse", false)?,
            filter,
            sorts: true,
        })
    }

    /// Leaves the items in their order unless a page or `reverse` is requested. For lists that earlier
    /// versions did not page: scripts may rely on that order.
    pub(crate) fn keeping_order(self) -> Self {
        let sorts = self.per_page.is_some() || !self.next_token.is_empty() || self.reverse;
        Self { sorts, ..self }
    }

    /// The part of a list that contains the page, if the list is sorted by [`Key::Created`] and has no
    /// conditions but these parameters.
    pub(crate) fn part(&self) -> Option<Part> {
        let shown = u32::try_from(self.per_page?).ok()?;
        let start = match self.next_token.split_once('.') {
            None if self.next_token.is_empty() => None,
            Some((index, id)) if id.len() == Hyphenated::LENGTH => {
                Some((index.parse().ok()?, id.parse().ok()?))
            }
            _ => return None,
        };
        self.filter.is_none().then_some(Part {
            start,
            reverse: self.reverse,
            limit: shown.checked_add(1)?, // the next page starts with the last
        })
    }

    /// Whether there is a filter expression.
    pub(crate) fn filters(&self) -> bool {
        self.filter.is_some()
    }

    /// Removes the items that do not pass the filter, which no longer applies afterwards. For lists
    /// whose entries combine several items.
    pub(crate) fn take_filtered<T>(
        &mut self,
        items: Vec<T>,
        show: impl Fn(&T) -> Value,
    ) -> Result<Vec<T>, HttpError> {
        let mut passed = Vec::new();
        for item in items {
            if self.passes(|| show(&item), &[])? {
                passed.push(item);
            }
        }
        self.filter = None;
        Ok(passed)
    }

    fn passes(&self, show: impl Fn() -> Value, fields: &[&str]) -> Result<bool, HttpError> {
        let Some(filter) = &self.filter else {
            return Ok(true);
        };
        let passes = filter.matches(&show(), fields);
        passes.map_err(|e| HttpError::bad_request(format!("failed to read result page: {e}")))
    }

    /// Sorts `items` by `key` and returns the requested page. `show` returns the JSON that the
    /// filter is applied to; `fields` are the keys that may be missing from it.
    pub(crate) fn page<T: Clone>(
        &self,
        items: impl IntoIterator<Item = T>,
        key: impl for<'k> Fn(&'k T) -> Key<'k>,
        fields: &[&str],
        show: impl Fn(&T) -> Value,
    ) -> Result<Page<T>, HttpError> {
        let mut items: Vec<T> = items.into_iter().collect();
        if self.sorts && !items.is_sorted_by(|a, b| key(a) <= key(b)) {
            items.sort_by(|a, b| key(a).cmp(&key(b)));
        }
        let page = self.page_of_sorted(&items, |_| true, key, fields, show)?;
        Ok(Page {
            items: page.items.into_iter().cloned().collect(),
            next_token: page.next_token,
        })
    }

    /// [`page`](Self::page) of the items for which `wanted` is true, in a list that is sorted by
    /// `key`. Without conditions, this costs what the page holds.
    pub(crate) fn page_of_sorted<'i, T>(
        &self,
        items: &'i [T],
        wanted: impl Fn(&T) -> bool,
        key: impl for<'k> Fn(&'k T) -> Key<'k>,
        fields: &[&str],
        show: impl Fn(&T) -> Value,
    ) -> Result<Page<&'i T>, HttpError> {
        let mut page = Page {
            items: Vec::new(),
            next_token: String::new(),
        };
        for item in self.rest(items, &key).filter(|item| wanted(item)) {
            if !self.passes(|| show(item), fields)? {
                continue;
            }
            let full = self
                .per_page
                .is_some_and(|n| usize::try_from(n).unwrap_or(0) <= page.items.len());
            if full {
                page.next_token = key(item).token();
                break;
            }
            page.items.push(item);
        }
        Ok(page)
    }

    /// The items from the start of the page on, in the requested direction.
    fn rest<'i, T>(
        &self,
        items: &'i [T],
        key: impl for<'k> Fn(&'k T) -> Key<'k>,
    ) -> Box<dyn Iterator<Item = &'i T> + 'i> {
        let token = self.next_token.as_str();
        match (self.reverse, token.is_empty()) {
            (false, true) => Box::new(items.iter()),
            (true, true) => Box::new(items.iter().rev()),
            (false, false) => {
                let start = items.partition_point(|item| key(item).is_before(token));
                Box::new(items[start..].iter())
            }
            // In descending order, earlier items have greater keys.
            (true, false) => {
                let end = items.partition_point(|item| key(item).is_until(token));
                Box::new(items[..end].iter().rev())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The items of a page, and the token of the next one. The ids are shortened to a letter.
    fn pages(query: &str) -> (Vec<u64>, String) {
        const ZEROS: &str = "00000000-0000-0000-0000-00000000000";
        let items = [(30, 0xc), (9, 0xa), (100, 0xb)];
        let page = Listing::of(&Params::parse(&query.replace('.', &format!(".{ZEROS}"))))
            .unwrap()
            .page(
                items,
                |(index, id)| Key::Created(*index, Uuid::from_u128(*id)),
                &[],
                |(index, id)| json!({"ID": format!("{id:x}"), "N": index}),
            )
            .unwrap();
        (
            page.items.iter().map(|(n, _)| *n).collect(),
            page.next_token.replace(ZEROS, ""),
        )
    }

    #[test]
    fn pagination_works_in_both_directions() {
        assert_eq!(pages(""), (vec![9, 30, 100], String::new()));
        assert_eq!(pages("reverse=true"), (vec![100, 30, 9], String::new()));
        assert_eq!(pages("per_page=2"), (vec![9, 30], "100.b".into()));
        assert_eq!(
            pages("per_page=2&next_token=100.b"),
            (vec![100], String::new())
        );
        assert_eq!(
            pages("per_page=1&next_token=30.b"), // between two items
            (vec![30], "100.b".into())
        );
        assert_eq!(
            pages("reverse=true&per_page=2"),
            (vec![100, 30], "9.a".into())
        );
        assert_eq!(
            pages("reverse=true&per_page=2&next_token=9.a"),
            (vec![9], String::new())
        );
        assert_eq!(pages("per_page=-1"), (vec![], "9.a".into()));
        assert_eq!(
            pages("per_page=1&next_token=garbage"),
            (vec![], String::new())
        );
        assert_eq!(
            pages("per_page=1&filter=ID+!%3D+a"),
            (vec![30], "100.b".into())
        );
    }

    #[test]
    fn names_are_sorted_by_namespace_first() {
        let jobs = [("a", "web"), ("b", "cache"), ("b", "web")];
        let page = |query: &str| {
            let listing = Listing::of(&Params::parse(query)).unwrap();
            let page = listing.page_of_sorted(
                &jobs,
                |(_, id)| *id == "web",
                |(namespace, id)| Key::Name(namespace, id),
                &[],
                |_| json!({}),
            );
            let page = page.unwrap();
            let items: Vec<_> = page.items.into_iter().copied().collect();
            (items, page.next_token)
        };
        assert_eq!(page("per_page=1"), (vec![("a", "web")], "b.web".into()));
        let rest = "per_page=1&next_token=b.web";
        assert_eq!(page(rest), (vec![("b", "web")], String::new()));
    }

    #[test]
    fn a_page_without_conditions_is_a_part_of_the_list() {
        let part = |query| Listing::of(&Params::parse(query)).unwrap().part();
        let id = Uuid::from_u128(7);
        let second = format!("per_page=2&reverse=true&next_token=30.{id}");
        assert_eq!(
            part(&second),
            Some(Part {
                start: Some((30, id)),
                reverse: true,
                limit: 3
            })
        );
        assert_eq!(part("per_page=2").unwrap().start, None);
        for all in [
            "",
            "per_page=-1",
            "per_page=2&next_token=x",
            "per_page=2&next_token=30.x",
            "per_page=2&filter=ID+!%3D+a",
        ] {
            assert_eq!(part(all), None, "{all}");
        }
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        let fails = |query| Listing::of(&Params::parse(query)).unwrap_err().text;
        assert_eq!(
            fails("per_page=x"),
            "Expect a number for `per_page` query string parameter"
        );
        assert!(fails("filter=%3D%3D").starts_with("failed to create result paginator: "));
    }
}
