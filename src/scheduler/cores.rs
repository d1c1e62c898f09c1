//! Cores: which ones of a node a group's tasks can have for themselves.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tumen_model::cluster::cores::{CoreSet, NumaAffinity};
use tumen_model::scheduling::resources::Amounts;
use tumen_model::{AllocatedResources, Node, TaskGroup};

/// The tasks of a group that ask for cores.
pub(super) struct CoreRequests<'a>(Vec<Request<'a>>);

/// The order of the fields is that in which cores are assigned: what is hardest to fit comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Request<'a> {
    numa: Reverse<NumaAffinity>,
    count: Reverse<u32>,
    task: &'a str,
}

impl<'a> CoreRequests<'a> {
    pub(super) fn new(group: &'a TaskGroup) -> Self {
        let tasks = group.tasks.iter().filter(|t| t.resources.cores > 0);
        let requests = tasks.map(|task| Request {
            numa: Reverse(task.resources.numa),
            count: Reverse(task.resources.cores),
            task: &task.name,
        });
        let mut requests: Vec<Request<'_>> = requests.collect();
        requests.sort();
        Self(requests)
    }

    /// The number of cores that one allocation needs.
    pub(super) fn count(&self) -> u32 {
        self.0.iter().map(|r| r.count.0).sum()
    }

    /// The cores of each task, without those in `used`; `None` if there are too few.
    pub(super) fn assign(&self, node: &Node, used: &CoreSet) -> Option<BTreeMap<&'a str, CoreSet>> {
        if self.0.is_empty() {
            return Some(BTreeMap::new());
        }
        let all = node.reservable_cores().into_values();
        let mut free: Vec<CoreSet> = all.map(|cores| &cores - used).collect();
        let assigned = self.0.iter().map(|request| {
            let cores = take(&mut free, request.count.0 as usize, request.numa.0)?;
            Some((request.task, cores))
        });
        assigned.collect()
    }

    /// What an allocation with these `resources` uses on `node`: its cores count with their speed.
    pub(super) fn usage(&self, resources: &AllocatedResources, node: &Node) -> Amounts {
        if self.0.is_empty() {
            return resources.usage();
        }
        let mut resources = resources.clone();
        for request in &self.0 {
            if let Some(task) = resources.tasks.get_mut(request.task) {
                task.cpu_mhz = node.core_mhz().saturating_mul(request.count.0);
            }
        }
        resources.usage()
    }
}

/// Takes `count` cores out of those that are `free` on each NUMA node: from the fullest, so that
/// others keep whole ranges for later tasks.
fn take(free: &mut [CoreSet], count: usize, numa: NumaAffinity) -> Option<CoreSet> {
    free.sort_by_key(CoreSet::len);
    let whole = free.iter().position(|cores| cores.len() >= count);
    let first = match (numa, whole) {
        (NumaAffinity::Prefer | NumaAffinity::Require, Some(at)) => at,
        (NumaAffinity::Require, None) => return None,
        (NumaAffinity::Prefer, None) | (NumaAffinity::None, _) => 0,
    };
    let mut taken = CoreSet::new();
    for cores in &mut free[first..] {
        while taken.len() < count
            && let Some(core) = cores.pop_first()
        {
            taken.insert(core);
        }
    }
    (taken.len() == count).then_some(taken)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_model::cluster::cores::text;
    use tumen_model::testing::{job, node};

    /// The cores that tasks with these requests get on a node with three NUMA nodes.
    fn assign(requests: &[(u32, NumaAffinity)], used: &[u16]) -> Option<Vec<String>> {
        let mut node = node(1);
        for (id, cores) in ["0-3", "4-7", "8-9"].into_iter().enumerate() {
            let name = format!("numa.node{id}.cores");
            node.attributes.insert(name, cores.to_string());
        }
        let mut job = job("web", 1);
        let group = &mut job.spec.groups[0];
        let task = group.tasks.remove(0);
        for (at, (cores, numa)) in requests.iter().enumerate() {
            let mut task = task.clone();
            task.name = format!("t{at}");
            (task.resources.cores, task.resources.numa) = (*cores, *numa);
            group.tasks.push(task);
        }
        let used = used.iter().copied().collect();
        let assigned = CoreRequests::new(group).assign(&node, &used)?;
        Some(assigned.values().map(text).collect())
    }

    fn cores(list: &[&str]) -> Option<Vec<String>> {
        Some(list.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn no_core_is_given_twice() {
        use NumaAffinity::None;
        assert_eq!(assign(&[(2, None), (1, None)], &[]), cores(&["8-9", "0"]));
        assert_eq!(assign(&[(3, None)], &[0, 1, 2]), cores(&["3,8-9"]));
        assert_eq!(assign(&[(8, None), (3, None)], &[]), Option::None);
    }

    #[test]
    fn one_numa_node_is_preferred_or_required() {
        use NumaAffinity::{None, Prefer, Require};
        assert_eq!(assign(&[(3, Prefer)], &[0]), cores(&["1-3"]));
        assert_eq!(assign(&[(3, Require)], &[0, 1]), cores(&["4-6"]));
        assert_eq!(assign(&[(5, Prefer)], &[]), cores(&["0-2,8-9"]));
        assert_eq!(assign(&[(5, Require)], &[]), Option::None);
        // The order of the tasks does not matter.
        assert_eq!(
            assign(&[(2, None), (4, Require), (4, Require)], &[]),
            cores(&["8-9", "0-3", "4-7"])
        );
    }
}
