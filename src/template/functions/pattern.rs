//! Regular expressions whose work is counted.

use std::ops::Range;
use std::rc::Rc;

use super::Scope;
use tumen_gotemplate::Budget;
use tumen_model::text::go_regex::{self, Measured};

/// After a match, a search may have looked at all the rest of the text. That is rare and fast, so
/// it counts this many times less than other reading.
const OVERSHOOT_DISCOUNT: u64 = 32;
/// Each group makes a search copy more. Go has no such limit.
const GROUPS_MAX: usize = 100;

pub(super) struct Pattern<'b> {
    compiled: Rc<Measured>,
    budget: &'b Budget,
}

impl<'b> Pattern<'b> {
    /// Compiles a pattern, once for each rendering.
    pub(super) fn new(scope: &Scope<'b>, pattern: &str) -> Result<Self, String> {
        let budget = scope.budget;
        let mut known = scope.patterns.borrow_mut();
        if let Some(compiled) = known.get(pattern).cloned() {
            return Ok(Self { compiled, budget });
        }
        budget.create(pattern.len().saturating_mul(256))?;
        let compiled = go_regex::measure(pattern).map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => format!("{pattern:?} is too large"),
            _ => format!("{pattern:?} is no regular expression"),
        })?;
        if compiled.regex.captures_len() > GROUPS_MAX + 1 {
            return Err(format!("the pattern has more than {GROUPS_MAX} groups"));
        }
        budget.create(compiled.bytes)?;
        let compiled = Rc::new(compiled);
        known.insert(pattern.to_string(), compiled.clone());
        Ok(Self { compiled, budget })
    }

    /// Counts a search through `bytes` of text.
    fn search(&self, bytes: usize) -> Result<(), String> {
        self.budget.scan(self.work(bytes))
    }

    fn work(&self, bytes: usize) -> u64 {
        bytes.saturating_mul(self.compiled.width) as u64
    }

    /// Counts a match with `rest` bytes after it.
    fn matched(&self, rest: usize) -> Result<(), String> {
        let overshoot = rest.min(self.compiled.reach.unwrap_or(rest));
        self.budget.spend(1)?;
        self.budget.scan(self.work(overshoot) / OVERSHOOT_DISCOUNT)
    }

    /// The places of the first `count` matches.
    pub(super) fn find(&self, text: &str, count: usize) -> Result<Vec<Range<usize>>, String> {
        self.search(text.len())?;
        let found = self.compiled.regex.find_iter(text).take(count);
        found
            .map(|found| {
                self.matched(text.len() - found.end())?;
                Ok(found.range())
            })
            .collect()
    }

    pub(super) fn is_match(&self, text: &str) -> Result<bool, String> {
        self.search(text.len())?;
        Ok(self.compiled.regex.is_match(text))
    }

    /// At most `count` parts between the matches; the last is all the rest.
    pub(super) fn split<'t>(&self, text: &'t str, count: usize) -> Result<Vec<&'t str>, String> {
        let Some(cuts) = count.checked_sub(1) else {
            return Ok(Vec::new());
        };
        let (mut parts, mut start) = (Vec::new(), 0);
        for found in self.find(text, cuts)? {
            parts.push(&text[start..found.start]);
            start = found.end;
        }
        parts.push(&text[start..]);
        Ok(parts)
    }

    /// Replaces matches; `$1` and `${name}` are groups of the match.
    pub(super) fn replace(&self, text: &str, new: &str) -> Result<String, String> {
        self.search(text.len())?;
        let references = new.matches('$').count();
        // The end of each `${` is searched for, also if there is none.
        let reading = new.len().saturating_mul(1 + new.matches("${").count());
        let (mut out, mut end) = (String::new(), 0);
        for found in self.compiled.regex.captures_iter(text) {
            let Some(whole) = found.get(0) else { continue };
            self.matched(text.len() - whole.end())?;
            self.budget.scan(reading as u64)?;
            out.push_str(&text[end..whole.start()]);
            let most = references.saturating_mul(whole.len());
            self.budget
                .fits(most.saturating_add(out.len() + new.len()))?;
            found.expand(new, &mut out);
            end = whole.end();
        }
        out.push_str(&text[end..]);
        Ok(out)
    }
}
