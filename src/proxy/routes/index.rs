//! Finds the few rules that may match a request among thousands, by host and by the start of the path.
//!
//! Pure.

use std::collections::HashMap;

use regex::Regex;
use regex_syntax::hir::{HirKind, Look};

use super::rule::Rule;

/// A rule with more alternatives than this is filed under fewer conditions.
const KEYS_MAX: usize = 1000;

/// A condition that requests must fulfil for one alternative of a rule. The default is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// A host, or a domain with a dot in front. Empty: any.
    host: String,
    /// What the path begins with.
    path: String,
}

/// The keys of a rule: each request that it matches fulfils one of them.
pub(super) fn keys(rule: &Rule) -> Vec<Key> {
    let host = |host: &str| Key {
        host: host.trim_start_matches('*').to_string(),
        path: String::new(),
    };
    let path = |path: &str| Key {
        host: String::new(),
        path: path.to_string(),
    };
    let mut all: Vec<Key> = match rule {
        Rule::Host(hosts) => hosts.iter().map(|name| host(name)).collect(),
        Rule::HostRegexp(hosts) => hosts.iter().map(|name| host(&fixed_host(name))).collect(),
        Rule::Path(paths) | Rule::PathPrefix(paths) => paths.iter().map(|p| path(p)).collect(),
        Rule::PathRegexp(paths) => paths.iter().map(|p| path(&fixed_ends(p).0)).collect(),
        Rule::Any(rules) => rules.iter().flat_map(keys).collect(),
        Rule::All(rules) => rules.iter().map(keys).fold(vec![Key::default()], both),
        _ => vec![Key::default()],
    };
    all.sort();
    all.dedup();
    all
}

/// The keys of `one && other`.
fn both(one: Vec<Key>, other: Vec<Key>) -> Vec<Key> {
    if one.len() * other.len() > KEYS_MAX.max(one.len()).max(other.len()) {
        return one;
    }
    let longer = |a: &String, b: &String| if a.len() < b.len() { b } else { a }.clone();
    let pairs = one.iter().flat_map(|a| other.iter().map(move |b| (a, b)));
    let join = |(a, b): (&Key, &Key)| Key {
        host: longer(&a.host, &b.host),
        path: longer(&a.path, &b.path),
    };
    pairs.map(join).collect()
}

/// The host or domain that all matches of an expression have.
fn fixed_host(regex: &Regex) -> String {
    match fixed_ends(regex) {
        (_, end, true) => end,
        (_, end, false) => end.find('.').map_or("", |dot| &end[dot..]).to_string(),
    }
}

/// The texts with which all matches of an expression begin and end, and whether there is only one match.
fn fixed_ends(regex: &Regex) -> (String, String, bool) {
    let tree = regex_syntax::parse(regex.as_str());
    let Ok(HirKind::Concat(parts)) = tree.as_ref().map(|tree| tree.kind()) else {
        return Default::default();
    };
    let text =
        |look: Look, anchor: usize, next: usize| match (parts[anchor].kind(), parts[next].kind()) {
            (HirKind::Look(found), HirKind::Literal(text)) if *found == look => {
                String::from_utf8(text.0.to_vec()).unwrap_or_default()
            }
            _ => String::new(),
        };
    // A concatenation has at least two parts.
    let last = parts.len() - 1;
    let (start, end) = (text(Look::Start, 0, 1), text(Look::End, last, last - 1));
    let is_whole = last == 2 && !start.is_empty() && !end.is_empty();
    (start, end, is_whole)
}

/// Positions in a list of rules, by their keys.
#[derive(Debug, Default)]
pub(super) struct Index {
    hosts: HashMap<String, Paths>,
    any_host: Paths,
    /// The length of the longest domain among `hosts`.
    domain_max: usize,
}

#[derive(Debug, Default)]
struct Paths {
    any: Vec<usize>,
    by_start: HashMap<Box<[u8]>, Vec<usize>>,
    /// Those of the keys of `by_start`, in order.
    lengths: Vec<usize>,
}

impl Paths {
    fn insert(&mut self, start: &str, position: usize) {
        if start.is_empty() {
            return self.any.push(position);
        }
        let found = self.by_start.entry(start.as_bytes().into()).or_default();
        found.push(position);
        if let Err(at) = self.lengths.binary_search(&start.len()) {
            self.lengths.insert(at, start.len());
        }
    }

    fn collect(&self, path: &str, into: &mut Vec<usize>) {
        into.extend(&self.any);
        let lengths = self.lengths.iter();
        let starts = lengths.map_while(|length| path.as_bytes().get(..*length));
        into.extend(
            starts
                .filter_map(|start| self.by_start.get(start))
                .flatten(),
        );
    }
}

impl Index {
    pub(super) fn new<'k>(rules: impl IntoIterator<Item = &'k [Key]>) -> Self {
        let mut index = Self::default();
        for (position, keys) in rules.into_iter().enumerate() {
            for Key { host, path } in keys {
                if host.starts_with('.') {
                    index.domain_max = index.domain_max.max(host.len());
                }
                let paths = match host.as_str() {
                    "" => &mut index.any_host,
                    _ => index.hosts.entry(host.clone()).or_default(),
                };
                paths.insert(path, position);
            }
        }
        index
    }

    /// The positions of the rules that may match, in order.
    pub(super) fn candidates(&self, host: &str, path: &str) -> Vec<usize> {
        let mut found = Vec::new();
        for paths in self.of_host(host) {
            paths.collect(path, &mut found);
        }
        found.sort_unstable();
        found.dedup();
        found
    }

    /// The positions of the rules that name this host, with any path.
    pub(super) fn naming(&self, host: &str) -> impl Iterator<Item = usize> {
        let paths = self.hosts.get(host).into_iter();
        let lists = paths.flat_map(|paths| paths.by_start.values().chain([&paths.any]));
        lists.flatten().copied()
    }

    /// The positions of the rules that may match this host, with any path.
    pub(super) fn any_path(&self, host: &str) -> impl Iterator<Item = usize> {
        let paths = self.of_host(host);
        let lists = paths.flat_map(|paths| paths.by_start.values().chain([&paths.any]));
        lists.flatten().copied()
    }

    fn of_host(&self, host: &str) -> impl Iterator<Item = &Paths> {
        let domains = host.rmatch_indices('.').map(|(dot, _)| &host[dot..]);
        let names = domains.take_while(|domain| domain.len() <= self.domain_max);
        let named = names.chain([host]).filter_map(|name| self.hosts.get(name));
        named.chain([&self.any_host])
    }
}

#[cfg(test)]
mod tests {
    use hyper::HeaderMap;
    use proptest::prelude::*;

    use super::*;
    use crate::routes::path::NormalPath;
    use crate::routes::rule::Request;

    fn index(rules: &[Rule]) -> Index {
        let keys: Vec<_> = rules.iter().map(keys).collect();
        Index::new(keys.iter().map(Vec::as_slice))
    }

    #[test]
    fn among_thousands_of_rules_only_those_for_the_host_and_path_are_tried() {
        for (rule, host, path) in [
            ("Host(`sN.test`)", "s77.test", "/"),
            ("Host(`a`) && PathPrefix(`/sN/`)", "a", "/s77/x"),
            ("PathPrefix(`/sN/`) || Host(`N.test`)", "a", "/s77/"),
            ("Host(`*.sN.test`)", "www.s77.test", "/"),
            (r"HostRegexp(`^.+\.sN\.test$`)", "www.s77.test", "/"),
            (r"HostRegexp(`^sN\.test$`)", "s77.test", "/"),
            ("PathRegexp(`^/sN/[0-9]+`)", "a", "/s77/1"),
        ] {
            let parse = |n: u32| Rule::parse(&rule.replace('N', &n.to_string())).unwrap();
            let rules: Vec<_> = (0..100).map(parse).collect();
            assert_eq!(index(&rules).candidates(host, path), [77], "{rule}");
        }
    }

    fn rule() -> impl Strategy<Value = String> {
        let matcher = prop::sample::select(vec![
            "Host(`a.b`)",
            "Host(`b`, `a.a.b`)",
            "Host(`*.b`)",
            r"HostRegexp(`a\.b$`)",
            r"HostRegexp(`^a\.b$`)",
            r"HostRegexp(`^a\.b`)",
            "HostRegexp(`^b$|a`)",
            "HostRegexp(`{x:.+}.b`)",
            "Path(`/a`)",
            "PathPrefix(`/a`, `/b/`)",
            "PathPrefix(`/a/b`)",
            "PathRegexp(`^/ab?`)",
            "PathRegexp(`/b$`)",
            "Method(`GET`)",
        ]);
        matcher
            .prop_map(String::from)
            .prop_recursive(3, 8, 2, |rule| {
                prop_oneof![
                    (rule.clone(), rule.clone()).prop_map(|(a, b)| format!("({a} && {b})")),
                    (rule.clone(), rule.clone()).prop_map(|(a, b)| format!("({a} || {b})")),
                    rule.prop_map(|a| format!("!{a}")),
                ]
            })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..Default::default() })]

        #[test]
        fn no_rule_that_matches_is_missed(text in rule()) {
            let rules = [Rule::parse(&text).unwrap()];
            let index = index(&rules);
            for host in ["b", "a.b", "aa.b", "a.a.b", "a.bb"] {
                for path in ["/", "/a", "/ab", "/a/b", "/b/"] {
                    let request = Request {
                        host,
                        port: 80,
                        method: "GET",
                        path: &NormalPath::parse(path).unwrap(),
                        query: "",
                        headers: &HeaderMap::new(),
                        client: [10, 0, 0, 1].into(),
                    };
                    let is_tried = !index.candidates(host, path).is_empty();
                    prop_assert!(is_tried || !rules[0].matches(&request), "{host}{path}");
                }
            }
        }
    }
}
