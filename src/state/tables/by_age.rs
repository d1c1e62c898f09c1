//! The order in which the rows of a table were created, which is the order of lists.

use imbl::OrdSet;

use tumen_model::Index;

/// The ids of a table's rows by create index.
#[derive(Clone, PartialEq)]
pub(super) struct ByAge<I: Ord>(OrdSet<(Index, I)>);

impl<I: Copy + Ord> Default for ByAge<I> {
    fn default() -> Self {
        Self(OrdSet::new())
    }
}

impl<I: Copy + Ord> ByAge<I> {
    /// Adds a row. `old`: the create index of the row with the same id that it replaces.
    pub fn put(&mut self, id: I, created: Index, old: Option<Index>) {
        if old != Some(created) {
            self.remove(id, old);
            self.0.insert((created, id));
        }
    }

    /// Removes a row with its create index, if there is one.
    pub fn remove(&mut self, id: I, created: Option<Index>) {
        if let Some(created) = created {
            self.0.remove(&(created, id));
        }
    }

    /// The ids from `start` on, or with `reverse` down from it.
    pub fn ids(
        &self,
        start: Option<(Index, I)>,
        reverse: bool,
    ) -> Box<dyn Iterator<Item = I> + '_> {
        match (start, reverse) {
            (None, false) => Box::new(self.0.iter().map(|(_, id)| *id)),
            (None, true) => Box::new(self.0.iter().rev().map(|(_, id)| *id)),
            (Some(start), false) => Box::new(self.0.range(start..).map(|(_, id)| *id)),
            (Some(start), true) => Box::new(self.0.range(..=start).rev().map(|(_, id)| *id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_in_the_order_of_their_creation() {
        let mut rows = ByAge::default();
        rows.put('c', 1, None);
        rows.put('b', 7, None);
        rows.put('a', 7, None);
        rows.put('a', 7, Some(7));
        rows.put('d', 9, None);
        rows.put('d', 3, Some(9));
        let ids = |start, reverse| rows.ids(start, reverse).collect::<String>();
        assert_eq!(ids(None, false), "cdab");
        assert_eq!(ids(None, true), "badc");
        assert_eq!(ids(Some((3, 'd')), false), "dab");
        assert_eq!(ids(Some((4, 'x')), false), "ab");
        assert_eq!(ids(Some((7, 'a')), true), "adc");
        rows.remove('d', Some(3));
        rows.remove('x', None);
        assert_eq!(rows.ids(None, false).collect::<String>(), "cab");
    }
}
