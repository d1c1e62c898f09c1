//! Finds the rule for a name among patterns.

use std::collections::{BTreeMap, BTreeSet};

use tumen_model::glob;

/// Capabilities by pattern.
#[derive(Clone, Debug)]
pub(super) struct Rules<C>(BTreeMap<String, BTreeSet<C>>);

impl<C> Default for Rules<C> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<C: Copy + Ord> Rules<C> {
    /// Adds the capabilities of one policy to those of others with the same pattern. `deny` wins.
    pub(super) fn add(&mut self, pattern: &str, capabilities: &[C], deny: C) {
        let all = self.0.entry(pattern.to_string()).or_default();
        all.extend(capabilities);
        if all.contains(&deny) {
            *all = BTreeSet::from([deny]);
        }
    }

    /// The capabilities for a name: those of the rule with exactly this name, or else of the
    /// pattern that has the most characters in common with it.
    pub(super) fn of(&self, name: &str) -> Option<&BTreeSet<C>> {
        self.exactly(name).or_else(|| self.closest(name))
    }

    pub(super) fn exactly(&self, name: &str) -> Option<&BTreeSet<C>> {
        self.0.get(name).filter(|_| !name.contains('*'))
    }

    pub(super) fn closest(&self, name: &str) -> Option<&BTreeSet<C>> {
        let patterns = self.0.iter().filter(|(pattern, _)| pattern.contains('*'));
        let matching = patterns.filter(|(pattern, _)| glob(pattern, name));
        // Of equally long patterns the first one, so that every server decides alike.
        let closest = matching.min_by_key(|(pattern, _)| std::cmp::Reverse(fixed(pattern)));
        closest.map(|(_, capabilities)| capabilities)
    }

    /// The capabilities of every rule.
    pub(super) fn all(&self) -> impl Iterator<Item = &BTreeSet<C>> {
        self.0.values()
    }
}

/// How many characters of a pattern are not `*`.
fn fixed(pattern: &str) -> usize {
    pattern.chars().filter(|c| *c != '*').count()
}
