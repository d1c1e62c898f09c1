//! Quotas: plans that were made at once never exceed one together.

use super::*;
use tumen_model::namespace::{NamespaceSpec, NamespaceWrite};
use tumen_model::quota::{Quota, QuotaAmounts};
use tumen_model::{Level, Namespace};

/// A command of a cluster that has quotas.
fn now(change: Change) -> Command {
    Command {
        level: Level::NEWEST,
        ..at(1, change)
    }
}

fn change(op: NamespaceWrite) -> Change {
    Change::ChangeNamespace(Box::new(op))
}

/// Limits the number of allocations.
fn quota(count: i64) -> Change {
    change(NamespaceWrite::PutQuota(Quota {
        name: "small".to_string(),
        limit: QuotaAmounts {
            count,
            ..QuotaAmounts::default()
        },
        ..Quota::default()
    }))
}

/// A state at index 6 with two nodes, and the job `web` of a namespace with a quota of two.
fn limited() -> (State, Arc<Job>) {
    let mut state = State::new();
    let mut index = 0;
    let mut apply = |change: Change| {
        index += 1;
        let applied = state.apply(index, &now(change));
        assert!(
            !matches!(applied.outcome, ChangeResult::Refused(_)),
            "{applied:?}"
        );
    };
    for n in [1, 2] {
        apply(Change::UpsertNode {
            node: Box::new(node(n)),
            evals: Vec::new(),
        });
    }
    apply(quota(2));
    apply(change(NamespaceWrite::Put(Box::new(NamespaceSpec {
        name: "team".into(),
        quota: "small".to_string(),
        ..NamespaceSpec::default()
    }))));
    let mut job = job("web", 4);
    job.spec.namespace = "team".into();
    apply(register(job.clone(), None));
    (state, Arc::new(job))
}

/// A plan that was made on the state at index 5.
fn plan(job: &Arc<Job>, placed: &[(u128, u128)], stopped: &[(u128, u128)]) -> Change {
    let mut plan = Plan {
        job: Some(job.clone()),
        snapshot_index: 5,
        ..Plan::default()
    };
    for (n, on) in placed {
        let alloc = alloc(*n, job, &node(*on), EvalId(uuid(100)));
        plan.placements
            .entry(alloc.node_id)
            .or_default()
            .push(alloc);
    }
    for (n, on) in stopped {
        let stops = plan.stops.entry(NodeId(uuid(*on))).or_default();
        stops.push(PlannedStop {
            id: AllocId(uuid(*n)),
            description: String::new(),
            client_status: None,
            follow_up: None,
            keep_running: false,
            preempted_by: None,
        });
    }
    Change::ApplyPlan {
        plan: Box::new(StoredPlan(plan)),
        follow_ups: Vec::new(),
        eval_updates: Vec::new(),
    }
}

fn rejected(state: &mut State, index: Index, change: Change) -> Vec<String> {
    match state.apply(index, &now(change)).outcome {
        ChangeResult::Planned(result) => result.rejected_nodes.into_values().collect(),
        other => panic!("{other:?}"),
    }
}

fn used(state: &State) -> i64 {
    let namespace = Namespace::from("team");
    state.snapshot().quota(&namespace).unwrap().used.count
}

#[test]
fn two_plans_at_once_never_exceed_a_quota() {
    let (mut state, job) = limited();
    let first = plan(&job, &[(10, 1)], &[]);
    let second = plan(&job, &[(11, 1), (12, 2)], &[]);
    assert_eq!(rejected(&mut state, 6, first), [""; 0]);
    let reason = "quota \"small\": count exhausted (3 needed > 2 limit)";
    assert_eq!(rejected(&mut state, 7, second), [reason]);
    assert_eq!(used(&state), 2);
    // The replacement of a stopped allocation needs no more than that had.
    let replaced = plan(&job, &[(13, 2)], &[(10, 1)]);
    assert_eq!(rejected(&mut state, 8, replaced), [""; 0]);
    assert_eq!(used(&state), 2);
    let restored = State::restore(&state.dump()).unwrap();
    assert_eq!(restored.snapshot().quotas(), state.snapshot().quotas());
}

#[test]
fn room_in_a_quota_is_recorded() {
    let (mut state, job) = limited();
    let freed = |state: &State| state.snapshot().quota_freed_at(&"team".into());
    assert_eq!(freed(&state), 4);
    rejected(&mut state, 6, plan(&job, &[(10, 1)], &[]));
    assert_eq!(freed(&state), 4);
    state.apply(7, &now(update(10, AllocClientStatus::Complete)));
    assert_eq!((freed(&state), used(&state)), (7, 0));
    state.apply(8, &now(quota(9)));
    assert_eq!(freed(&state), 8);
    let used = change(NamespaceWrite::DeleteQuota("small".to_string()));
    let ChangeResult::Refused(refusal) = state.apply(9, &now(used)).outcome else {
        panic!("a used quota was deleted");
    };
    assert_eq!(
        refusal.to_string(),
        "quota \"small\" is used by namespace \"team\""
    );
}
