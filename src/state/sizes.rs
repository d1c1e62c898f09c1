//! How large each table is, without encoding all of it.

use serde::Serialize;

use super::dump::Content;
use super::pack::WithoutJob;
use super::tables::Tables;
use tumen_model::Level;

/// How many rows of a table are encoded at most. The others are taken to be as large on average.
const SAMPLE: usize = 200;

/// The tables by the names that they have in [`contents`](super::dump::contents). The jobs of
/// allocations count as jobs only. The table of modify indexes is left out: it grows with the others.
pub(super) fn sizes(t: &Tables) -> Vec<Content> {
    let level = t.level;
    vec![
        size(level, "Job", t.jobs.rows()),
        size(level, "Alloc", t.allocs.rows().map(|a| WithoutJob(a))),
        size(level, "Node", t.nodes.rows()),
        size(level, "Eval", t.evals.rows()),
        size(level, "Deployment", t.deployments.rows()),
        size(level, "ServiceRegistration", t.services.rows()),
        size(level, "NodePool", t.pools.rows()),
        size(level, "Request", t.requests.rows()),
        size(level, "Variable", t.variables.rows()),
        size(level, "RootKeyMeta", t.root_keys.rows()),
        size(level, "ACLToken", t.acl.tokens()),
        size(level, "ACLPolicy", t.acl.policies()),
        size(level, "ACLRole", t.acl.roles()),
        size(level, "Namespace", t.namespaces.rows()),
        size(level, "Quota", t.namespaces.quotas()),
    ]
}

fn size<T: Serialize>(
    level: Level,
    kind: &'static str,
    rows: impl ExactSizeIterator<Item = T>,
) -> Content {
    let count = rows.len();
    let (mut sampled, mut bytes, mut encoded) = (0, 0, Vec::new());
    for row in rows.step_by(count.div_ceil(SAMPLE).max(1)) {
        encoded.clear();
        let stored = level.encode_into(&row, &mut encoded);
        stored.expect("commands of a level store nothing that needs a newer one");
        sampled += 1;
        bytes += encoded.len();
    }
    Content {
        kind,
        count,
        size: bytes * count / sampled.max(1),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::State;
    use tumen_model::scheduling::task::{TaskEvent, TaskPhase, TaskState};
    use tumen_model::testing::{alloc, job, node, uuid};
    use tumen_model::{AllocClientStatus, EvalId, Job, SmallMap, Timestamp};

    const ALLOCS: usize = 1_000;

    fn state(job: &Arc<Job>) -> State {
        let mut task = TaskState {
            phase: TaskPhase::Running,
            started_at: Timestamp(1 << 60),
            ..TaskState::default()
        };
        for kind in ["Received", "Task Setup", "Started"] {
            let event = TaskEvent::new(kind, Timestamp(1 << 60), "Task started by client");
            task.push(event);
        }
        let mut tables = Tables::default();
        for n in 0..ALLOCS {
            let mut alloc = alloc(n as u128, job, &node(1), EvalId(uuid(100)));
            alloc.client_status = AllocClientStatus::Running;
            alloc.task_states = SmallMap::from_iter([("web".into(), task.clone())]);
            tables.allocs.put(alloc);
        }
        State {
            tables: Arc::new(tables),
        }
    }

    #[test]
    fn a_running_allocation_takes_few_bytes() {
        let state = state(&Arc::new(job("web", ALLOCS as u32)));
        let sizes = state.snapshot().sizes();
        let allocs = sizes.iter().find(|table| table.kind == "Alloc").unwrap();
        assert_eq!(allocs.count, ALLOCS);
        let each = allocs.size / ALLOCS;
        assert!(each < 320, "{each} bytes");

        // The sizes are those of a dump, which has the job of all allocations once.
        let exact = State::contents(&state.dump()).unwrap();
        let exact = exact.iter().find(|table| table.kind == "Alloc").unwrap();
        let difference = exact.size.abs_diff(allocs.size);
        assert!(difference < exact.size / 50, "{exact:?}, not {allocs:?}");
    }
}
