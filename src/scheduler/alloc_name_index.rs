//! Allocation names: `<job>.<group>[<n>]`, with the lowest free `n`.

use std::collections::BTreeMap;
use std::sync::Arc;

use tumen_model::scheduling::alloc::alloc_name;
use tumen_model::{Allocation, JobId};

/// Tracks which names of a group are in use.
pub(super) struct AllocNameIndex {
    job: JobId,
    group: String,
    /// By `n`: how many allocations have the name. A canary shares its name with the allocation
    /// that it will replace.
    in_use: BTreeMap<u32, u32>,
}

impl AllocNameIndex {
    /// The index of the names that `allocs` have.
    pub(super) fn new<'a>(
        job: &JobId,
        group: &str,
        allocs: impl Iterator<Item = &'a Arc<Allocation>>,
    ) -> Self {
        let mut index = Self {
            job: job.clone(),
            group: group.to_string(),
            in_use: BTreeMap::new(),
        };
        for alloc in allocs {
            index.add(alloc);
        }
        index
    }

    /// Marks the name of `alloc` as in use.
    pub(super) fn add(&mut self, alloc: &Allocation) {
        if let Some(n) = alloc.index() {
            *self.in_use.entry(n).or_default() += 1;
        }
    }

    /// Frees the name of `alloc`, unless another allocation has it too.
    pub(super) fn remove(&mut self, alloc: &Allocation) {
        let Some(n) = alloc.index() else { return };
        match self.in_use.get_mut(&n) {
            Some(times) if *times > 1 => *times -= 1,
            Some(_) => {
                self.in_use.remove(&n);
            }
            None => {}
        }
    }

    fn name(&self, n: u32) -> String {
        alloc_name(&self.job, &self.group, n)
    }

    /// Reserves the lowest `count` free names.
    pub(super) fn next(&mut self, count: usize) -> Vec<String> {
        let free: Vec<u32> = (0..=u32::MAX)
            .filter(|n| !self.in_use.contains_key(n))
            .take(count)
            .collect();
        for n in &free {
            self.in_use.insert(*n, 1);
        }
        free.into_iter().map(|n| self.name(n)).collect()
    }

    /// Reserves names for canaries: first those of the allocations that they will replace, then
    /// free ones.
    pub(super) fn next_canaries(
        &mut self,
        count: usize,
        replaced: &[Arc<Allocation>],
    ) -> Vec<String> {
        let shared: Vec<u32> = replaced
            .iter()
            .filter_map(|a| a.index())
            .filter(|n| self.in_use.get(n) == Some(&1))
            .take(count)
            .collect();
        for n in &shared {
            self.in_use.insert(*n, 2);
        }
        let mut names: Vec<String> = shared.into_iter().map(|n| self.name(n)).collect();
        names.extend(self.next(count - names.len()));
        names
    }
}
