//! The modify index of a key does not outlive its object.

use super::*;

fn play(mut state: State, level: Level, changes: Vec<Change>) -> State {
    for (index, change) in (4..).zip(changes) {
        let command = at(4, change);
        state.apply(index, &Command { level, ..command });
    }
    state
}

/// The keys of jobs, evaluations and deployments that have an index, although these are gone.
fn left_over(state: &State) -> Vec<Key> {
    let t = &state.tables;
    let is_left_over = |key: &Key| match key {
        Key::Job(job) | Key::JobAllocs(job) | Key::JobEvals(job) | Key::JobServices(job) => {
            t.jobs.get(job).is_none() && !t.allocs.job_has_any(job) && !t.evals.job_has_any(job)
        }
        Key::EvalAllocs(id) => t.evals.get(*id).is_none(),
        Key::DeploymentAllocs(id) => t.deployments.get(*id).is_none(),
        _ => false,
    };
    let keys = t.changed_at.rows().map(|(key, _)| key);
    keys.filter(is_left_over).collect()
}

fn register_without_eval(job: Job) -> Change {
    Change::RegisterJob(JobRegistration {
        job: Box::new(job),
        submission: None,
        eval: None,
        enforce_index: None,
    })
}

fn purge_of(id: &str) -> Change {
    let op = DeregisterJob {
        key: JobKey::new("default", id),
        purge: true,
        no_shutdown_delay: false,
    };
    Change::DeregisterJob { op, eval: None }
}

#[test]
fn a_purged_parent_leaves_no_key_when_its_children_change() {
    let mut child = job("child", 1);
    child.spec.parent = Some(key().id);
    let changes = || {
        vec![
            register_without_eval(job("web", 1)),
            register_without_eval(child.clone()),
            purge(),
            purge_of("child"),
        ]
    };
    assert_eq!(left_over(&play(State::new(), Level::NEWEST, changes())), []);
    // Servers of earlier releases keep them, and all servers must have the same state.
    assert_ne!(
        left_over(&play(State::new(), Level::REGIONS, changes())),
        []
    );
}

#[test]
fn an_allocation_that_outlives_its_evaluation_leaves_no_key_of_it() {
    let garbage = Garbage {
        evals: vec![EvalId(uuid(100))],
        ..Garbage::default()
    };
    let end = update(10, AllocClientStatus::Complete);
    let changes = vec![Change::Collect(garbage), purge(), end];
    assert_eq!(left_over(&play(running(), Level::NEWEST, changes)), []);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_change_leaves_a_key_without_its_object(
        changes in prop::collection::vec(any_change(), 1..40),
    ) {
        prop_assert_eq!(left_over(&play(running(), Level::NEWEST, changes)), []);
    }
}
