//! When each part of the state last changed.

use imbl::OrdMap;

use crate::key::Key;
use tumen_model::{AllocId, DeploymentId, EvalId, Index, JobKey, NodeId};

pub type JobIndexes = [Index; 5];
type NodeIndexes = [Index; 3];

/// The keys of a job, in the order of its [`JobIndexes`].
const JOB: [fn(JobKey) -> Key; 5] = [
    Key::Job,
    Key::JobAllocs,
    Key::JobEvals,
    Key::JobDeployments,
    Key::JobServices,
];
/// The position of [`Key::JobAllocs`].
pub const JOB_ALLOCS: usize = 1;
const NODE: [fn(NodeId) -> Key; 3] = [Key::Node, Key::NodeAllocs, Key::ClientAllocs];
const ALLOC: [fn(AllocId) -> Key; 2] = [Key::Alloc, Key::AllocServices];
const EVAL: [fn(EvalId) -> Key; 2] = [Key::Eval, Key::EvalAllocs];
const DEPLOYMENT: [fn(DeploymentId) -> Key; 2] = [Key::Deployment, Key::DeploymentAllocs];

/// The modify index of each [`Key`]; 0: it never changed.
///
/// The keys of one object are together, because most commands change several of them, and each entry
/// that changes costs a copy of its neighbours.
#[derive(Clone, Default)]
pub(crate) struct ChangedAt {
    jobs: OrdMap<JobKey, JobIndexes>,
    nodes: OrdMap<NodeId, NodeIndexes>,
    allocs: OrdMap<AllocId, [Index; 2]>,
    evals: OrdMap<EvalId, [Index; 2]>,
    deployments: OrdMap<DeploymentId, [Index; 2]>,
    /// The keys of tables, services and variables.
    others: OrdMap<Key, Index>,
}

/// Where the index of a key is: the object, and the position among its keys.
enum Place<'a> {
    Job(&'a JobKey, usize),
    Node(NodeId, usize),
    Alloc(AllocId, usize),
    Eval(EvalId, usize),
    Deployment(DeploymentId, usize),
    Other,
}

impl<'a> From<&'a Key> for Place<'a> {
    fn from(key: &'a Key) -> Self {
        match key {
            Key::Job(id) => Self::Job(id, 0),
            Key::JobAllocs(id) => Self::Job(id, JOB_ALLOCS),
            Key::JobEvals(id) => Self::Job(id, 2),
            Key::JobDeployments(id) => Self::Job(id, 3),
            Key::JobServices(id) => Self::Job(id, 4),
            Key::Node(id) => Self::Node(*id, 0),
            Key::NodeAllocs(id) => Self::Node(*id, 1),
            Key::ClientAllocs(id) => Self::Node(*id, 2),
            Key::Alloc(id) => Self::Alloc(*id, 0),
            Key::AllocServices(id) => Self::Alloc(*id, 1),
            Key::Eval(id) => Self::Eval(*id, 0),
            Key::EvalAllocs(id) => Self::Eval(*id, 1),
            Key::Deployment(id) => Self::Deployment(*id, 0),
            Key::DeploymentAllocs(id) => Self::Deployment(*id, 1),
            Key::Table(_)
            | Key::Service(..)
            | Key::ServiceName(_)
            | Key::Variable(..)
            | Key::VariableDir(..) => Self::Other,
        }
    }
}

impl ChangedAt {
    pub fn get(&self, key: &Key) -> Index {
        let found = match Place::from(key) {
            Place::Job(id, n) => self.jobs.get(id).map(|at| at[n]),
            Place::Node(id, n) => self.nodes.get(&id).map(|at| at[n]),
            Place::Alloc(id, n) => self.allocs.get(&id).map(|at| at[n]),
            Place::Eval(id, n) => self.evals.get(&id).map(|at| at[n]),
            Place::Deployment(id, n) => self.deployments.get(&id).map(|at| at[n]),
            Place::Other => self.others.get(key).copied(),
        };
        found.unwrap_or(0)
    }

    pub fn set(&mut self, key: &Key, index: Index) {
        match Place::from(key) {
            Place::Job(id, n) => set(&mut self.jobs, id, n, index),
            Place::Node(id, n) => set(&mut self.nodes, &id, n, index),
            Place::Alloc(id, n) => set(&mut self.allocs, &id, n, index),
            Place::Eval(id, n) => set(&mut self.evals, &id, n, index),
            Place::Deployment(id, n) => set(&mut self.deployments, &id, n, index),
            Place::Other if index == 0 => {
                self.others.remove(key);
            }
            Place::Other => {
                self.others.insert(key.clone(), index);
            }
        }
    }

    pub fn remove(&mut self, key: &Key) {
        self.set(key, 0);
    }

    /// Removes a key, and the other keys of its object.
    pub fn remove_object_of(&mut self, key: &Key) {
        match Place::from(key) {
            Place::Job(id, _) => self.jobs.remove(id).map(drop),
            Place::Node(id, _) => self.nodes.remove(&id).map(drop),
            Place::Alloc(id, _) => self.allocs.remove(&id).map(drop),
            Place::Eval(id, _) => self.evals.remove(&id).map(drop),
            Place::Deployment(id, _) => self.deployments.remove(&id).map(drop),
            Place::Other => self.others.remove(key).map(drop),
        };
    }

    /// The indexes of all jobs that have any.
    pub fn jobs(&self) -> &OrdMap<JobKey, JobIndexes> {
        &self.jobs
    }

    /// The keys that have changed with their indexes, by key.
    pub fn rows(&self) -> impl Iterator<Item = (Key, Index)> {
        let others = || self.others.iter().map(|(key, at)| (key.clone(), *at));
        let is_table = |(key, _): &(Key, Index)| matches!(key, Key::Table(_));
        others()
            .filter(is_table)
            .chain(rows(&self.jobs, JOB))
            .chain(rows(&self.nodes, NODE))
            .chain(rows(&self.allocs, ALLOC))
            .chain(rows(&self.evals, EVAL))
            .chain(rows(&self.deployments, DEPLOYMENT))
            .chain(others().filter(move |row| !is_table(row)))
    }
}

impl FromIterator<(Key, Index)> for ChangedAt {
    fn from_iter<I: IntoIterator<Item = (Key, Index)>>(rows: I) -> Self {
        let mut all = Self::default();
        for (key, at) in rows {
            all.set(&key, at);
        }
        all
    }
}

fn set<K: Ord + Clone, const N: usize>(
    all: &mut OrdMap<K, [Index; N]>,
    id: &K,
    n: usize,
    index: Index,
) {
    let mut at = all.get(id).copied().unwrap_or([0; N]);
    at[n] = index;
    if at == [0; N] {
        all.remove(id);
    } else {
        all.insert(id.clone(), at);
    }
}

fn rows<K: Ord + Clone, const N: usize>(
    all: &OrdMap<K, [Index; N]>,
    keys: [fn(K) -> Key; N],
) -> impl Iterator<Item = (Key, Index)> {
    keys.into_iter().enumerate().flat_map(move |(n, key)| {
        let changed = all.iter().filter(move |(_, at)| at[n] > 0);
        changed.map(move |(id, at)| (key(id.clone()), at[n]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::Table;
    use tumen_model::testing::uuid;

    #[test]
    fn every_key_has_its_own_index_and_rows_are_sorted() {
        let job = || JobKey::new("default", "web");
        let mut keys: Vec<Key> = JOB.iter().map(|key| key(job())).collect();
        keys.extend(NODE.map(|key| key(NodeId(uuid(1)))));
        keys.extend(ALLOC.map(|key| key(AllocId(uuid(1)))));
        keys.extend(EVAL.map(|key| key(EvalId(uuid(1)))));
        keys.extend(DEPLOYMENT.map(|key| key(DeploymentId(uuid(1)))));
        keys.push(Key::Table(Table::Jobs));
        keys.push(Key::Service("default".into(), "db".into()));
        let rows: Vec<(Key, Index)> = keys.into_iter().zip(1..).collect();
        let mut all: ChangedAt = rows.iter().cloned().collect();
        for (key, at) in &rows {
            assert_eq!(all.get(key), *at, "{key:?}");
        }
        let mut sorted = rows.clone();
        sorted.sort();
        assert!(all.rows().eq(sorted));
        assert_eq!(all.jobs()[&job()][JOB_ALLOCS], 2);
        for (key, _) in &rows {
            all.remove(key);
        }
        assert_eq!(all.rows().count(), 0);
        assert!(all.jobs.is_empty() && all.others.is_empty());
    }
}
