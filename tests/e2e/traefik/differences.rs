//! Compares two results, and looks their differences up in the page that lists them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use tumen_test_support::root;

const PAGE: &str = "docs/reference/traefik-differences.md";

/// The status, and whether an instance got the request.
pub const OUTCOME: &str = "outcome";
/// The value of a part that is not there.
const NONE: &str = "none";

/// What has happened to a request, by part, such as `request header host`.
pub type Facts = BTreeMap<String, String>;

/// A text in backquotes. Each must be needed.
struct Pattern {
    text: String,
    is_used: bool,
}

/// Cases, parts, Traefik's values and ours. A row without cases is for all of them.
type Row = [Vec<Pattern>; 4];

pub struct Listed(Vec<(usize, Row)>);

impl Listed {
    pub fn read() -> Self {
        let page = fs::read_to_string(root().join(PAGE)).unwrap();
        let mut rows = Vec::new();
        for (number, line) in (1..).zip(page.lines()) {
            let cells: Vec<&str> = line.split(" | ").collect();
            let [what, part, traefik, tumen, why, cases] = cells[..] else {
                continue;
            };
            if what != "| when" {
                let row = [cases, part, traefik, tumen].map(patterns);
                let is_vague = |all: &[Pattern]| all.iter().any(|one| one.text == "…");
                let is_exact = !(is_vague(&row[2]) && is_vague(&row[3]))
                    && row[1..].iter().all(|all| !all.is_empty())
                    && !format!("{cases}{part}").contains('…');
                assert!(is_exact && !why.is_empty(), "{PAGE}:{number} is too vague");
                rows.push((number, row));
            }
        }
        Self(rows)
    }

    pub fn unlisted(&mut self, case: &str, traefik: &Facts, tumen: &Facts) -> Vec<String> {
        let mut unlisted = Vec::new();
        for part in BTreeSet::from_iter(traefik.keys().chain(tumen.keys())) {
            // The outcome says that there are no two messages to compare.
            let is_comparable = match part.split(' ').next().unwrap() {
                _ if part.ends_with("stall") => true,
                "request" => [traefik, tumen]
                    .iter()
                    .all(|f| f.contains_key("request line")),
                "response" | "own" => traefik[OUTCOME] == tumen[OUTCOME],
                _ => true,
            };
            let [theirs, ours] = [traefik, tumen].map(|f| f.get(part).map_or(NONE, String::as_str));
            if is_comparable && theirs != ours && !self.excuses([case, part, theirs, ours]) {
                unlisted.push(format!(
                    "{part}: Traefik `{theirs:.200}`, Tumen `{ours:.200}`"
                ));
            }
        }
        unlisted
    }

    fn excuses(&mut self, difference: [&str; 4]) -> bool {
        self.0.iter_mut().any(|(_, row)| {
            let mut found = Vec::new();
            for (cell, text) in row
                .iter_mut()
                .zip(difference)
                .filter(|(c, _)| !c.is_empty())
            {
                match cell.iter_mut().find(|one| fits(&one.text, text)) {
                    Some(pattern) => found.push(pattern),
                    None => return false,
                }
            }
            found.into_iter().for_each(|one| one.is_used = true);
            true
        })
    }

    pub fn unused(&self) -> Vec<String> {
        let unused = self.0.iter().filter_map(|(number, row)| {
            let all = row.iter().flatten().filter(|one| !one.is_used);
            let texts: Vec<&String> = all.map(|one| &one.text).collect();
            (!texts.is_empty()).then(|| format!("{PAGE}:{number}: no longer occurs: {texts:?}"))
        });
        unused.collect()
    }
}

fn patterns(cell: &str) -> Vec<Pattern> {
    let texts = cell.split('`').skip(1).step_by(2).map(str::to_owned);
    let is_used = false;
    texts.map(|text| Pattern { text, is_used }).collect()
}

/// `…` stands for any text, but not for a part that is missing.
fn fits(pattern: &str, text: &str) -> bool {
    let Some((start, end)) = pattern.split_once('…') else {
        return pattern == text;
    };
    text != NONE && (text.strip_prefix(start)).is_some_and(|rest| rest.ends_with(end))
}
