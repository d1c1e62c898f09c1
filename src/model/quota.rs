//! Quotas: limits for the allocations of one or several namespaces together.

use serde::{Deserialize, Serialize};

use super::Index;
use super::namespace;
use crate::scheduling::alloc::Allocation;
use crate::scheduling::resources::AllocatedResources;

pub use crate::scheduling::metric::QuotaHit;

/// The longest description, in bytes.
const DESCRIPTION_MAX: usize = 256;

/// A limit for the namespaces that name it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    pub name: String,
    pub description: String,
    /// The region in which it applies, as it was given. The cluster is in this one.
    pub region: String,
    /// In each dimension: 0 is no limit, and less than 0 permits nothing.
    pub limit: QuotaAmounts,
    pub create_index: Index,
    pub modify_index: Index,
}

/// What allocations use, or may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaAmounts {
    pub cpu_mhz: i64,
    pub memory_mb: i64,
    /// The number of allocations.
    pub count: i64,
}

/// A quota and what its namespaces use of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaUsage {
    pub quota: Quota,
    /// What the allocations use that have not ended and shall not stop.
    pub used: QuotaAmounts,
}

impl Quota {
    /// All errors in its fields.
    pub fn validation_errors(&self) -> Vec<String> {
        let mut found = Vec::new();
        if !namespace::is_name(&self.name) {
            let (name, pattern) = (&self.name, namespace::NAME_PATTERN);
            found.push(format!("invalid name {name:?}. Must match regex {pattern}"));
        }
        if self.description.len() > DESCRIPTION_MAX {
            found.push(format!("description longer than {DESCRIPTION_MAX}"));
        }
        found
    }
}

impl QuotaAmounts {
    /// What an allocation counts: nothing if it has ended or shall stop.
    pub fn of(alloc: &Allocation) -> Self {
        if alloc.is_terminal() {
            return Self::default();
        }
        Self::held(&alloc.resources)
    }

    /// What a new allocation with these resources counts.
    pub fn held(resources: &AllocatedResources) -> Self {
        let used = resources.usage();
        let number = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        Self {
            cpu_mhz: number(used.cpu_mhz),
            memory_mb: number(used.memory_mb),
            count: 1,
        }
    }

    pub fn plus(self, other: Self) -> Self {
        Self {
            cpu_mhz: self.cpu_mhz.saturating_add(other.cpu_mhz),
            memory_mb: self.memory_mb.saturating_add(other.memory_mb),
            count: self.count.saturating_add(other.count),
        }
    }

    pub fn minus(self, other: Self) -> Self {
        Self {
            cpu_mhz: self.cpu_mhz.saturating_sub(other.cpu_mhz),
            memory_mb: self.memory_mb.saturating_sub(other.memory_mb),
            count: self.count.saturating_sub(other.count),
        }
    }

    fn dimensions(self) -> [(&'static str, i64); 3] {
        [
            ("cpu", self.cpu_mhz),
            ("memory", self.memory_mb),
            ("count", self.count),
        ]
    }

    /// Whether this is more than nothing in any dimension.
    pub fn is_more(self) -> bool {
        self.dimensions().iter().any(|(_, amount)| *amount > 0)
    }
}

impl QuotaUsage {
    /// Whether there is too little left for `more`. A dimension of which no more is used is never
    /// exceeded, so that jobs can shrink below a limit that was lowered.
    pub fn hit(&self, more: QuotaAmounts) -> Option<QuotaHit> {
        let needed = self.used.plus(more).dimensions().into_iter();
        let limits = self.quota.limit.dimensions().into_iter();
        let all = needed.zip(limits).zip(more.dimensions());
        let exhausted = all.filter_map(|(((name, needed), (_, limit)), (_, more))| {
            let exceeds = more > 0 && limit != 0 && needed > limit.max(0);
            let text = || {
                format!(
                    "{name} exhausted ({needed} needed > {} limit)",
                    limit.max(0)
                )
            };
            exceeds.then(text)
        });
        let exhausted: Vec<String> = exhausted.collect();
        (!exhausted.is_empty()).then(|| QuotaHit {
            name: self.quota.name.clone(),
            exhausted,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amounts(cpu_mhz: i64, memory_mb: i64, count: i64) -> QuotaAmounts {
        QuotaAmounts {
            cpu_mhz,
            memory_mb,
            count,
        }
    }

    #[test]
    fn only_what_grows_beyond_a_limit_is_refused() {
        let usage = QuotaUsage {
            quota: Quota {
                limit: amounts(0, 500, -1),
                ..Quota::default()
            },
            used: amounts(900, 400, 0),
        };
        let exhausted = |more| usage.hit(more).map(|hit| hit.exhausted.join(", "));
        assert_eq!(exhausted(amounts(5000, 100, 0)), None);
        assert_eq!(
            exhausted(amounts(1, 101, 1)).unwrap(),
            "memory exhausted (501 needed > 500 limit), count exhausted (1 needed > 0 limit)"
        );
        let lowered = QuotaUsage {
            quota: Quota {
                limit: amounts(0, 100, 0),
                ..Quota::default()
            },
            ..usage
        };
        assert_eq!(lowered.hit(amounts(10, -50, 0)), None);
        assert!(lowered.hit(amounts(0, 1, 0)).is_some());
    }
}
