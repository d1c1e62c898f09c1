//! Explains an evaluation: why it waits or failed, or what its plan changed.

use super::text::{ago, count, list, namespace_flag, quoted, sentence, span, step};
use super::{ExplainContext, job};
use tumen_model::scheduling::why::{GroupWhy, Verdict, Why, WhyKind};
use tumen_model::text::shell_word;
use tumen_model::{EvalStatus, Evaluation};

pub(super) fn why(ctx: ExplainContext<'_>, eval: &Evaluation) -> Why {
    let key = eval.job_key();
    let about = format!(
        "evaluation {} of job \"{}\" ({}, created {})",
        eval.id.short(),
        eval.job_id,
        eval.trigger.as_str(),
        ago(ctx.now, eval.create_time)
    );
    let (verdict, state) = state(ctx, eval);
    let mut reasons = Vec::new();
    let mut groups: Vec<GroupWhy> = Vec::new();
    if let Some(found) = ctx.view.job(&key).filter(|j| !j.stop) {
        let failed = found.spec.groups.iter();
        let failed = failed.filter(|g| eval.failed_groups.contains_key(&g.name));
        groups = failed.map(|g| job::group(ctx, &found, g)).collect();
    }
    if let Some(next) = eval.blocked.filter(|_| eval.status != EvalStatus::Blocked) {
        reasons.push(format!(
            "Blocked evaluation {} will place the rest when there is capacity.",
            next.short()
        ));
    }
    if let Some(next) = eval.next {
        reasons.push(format!("The next evaluation is {}.", next.short()));
    }
    let mut next = job::placement_steps(ctx, &key, &groups);
    next.push(step(
        format!(
            "tumen why {}{}",
            namespace_flag(&eval.namespace),
            shell_word(eval.job_id.as_str())
        ),
        "the state of the job",
    ));
    Why {
        kind: WhyKind::Evaluation,
        id: eval.id.to_string(),
        name: eval.job_id.to_string(),
        namespace: eval.namespace.to_string(),
        verdict,
        summary: sentence(&format!("{about} {state}")),
        reasons,
        groups,
        next,
        ..Why::default()
    }
}

/// The verdict, and the end of the sentence "evaluation x …".
fn state(ctx: ExplainContext<'_>, eval: &Evaluation) -> (Verdict, String) {
    let description = match quoted(&eval.status_description) {
        text if text.is_empty() => String::new(),
        text => format!(": {text}"),
    };
    let unplaced: u32 = eval.queued.values().sum();
    let mut failed = eval.failed_groups.values();
    let quota = failed.find_map(|metric| metric.quota.as_ref());
    match eval.status {
        EvalStatus::Blocked => match quota {
            Some(quota) => (
                Verdict::Waiting,
                format!(
                    "is blocked: the quota \"{}\" has no room for {}. It is retried automatically \
                     when allocations end or the quota is raised",
                    quota.name,
                    count(unplaced.max(1), "instance")
                ),
            ),
            None => (
                Verdict::Waiting,
                format!(
                    "is blocked: no node has capacity for {}. It is retried automatically when a \
                     node joins, changes or frees capacity",
                    count(unplaced.max(1), "instance")
                ),
            ),
        },
        EvalStatus::Pending if eval.wait_until > ctx.now => (
            Verdict::Waiting,
            format!("will be processed in {}", span(eval.wait_until, ctx.now)),
        ),
        EvalStatus::Pending => {
            let first = ctx.pending(&eval.job_key()).filter(|e| e.id != eval.id);
            let what = match first {
                Some(other) => format!("evaluation {} of the same job", other.id.short()),
                None => "a scheduler".to_string(),
            };
            (Verdict::Waiting, format!("waits for {what}"))
        }
        EvalStatus::Failed => (Verdict::Broken, format!("failed{description}")),
        EvalStatus::Canceled => (Verdict::Ended, format!("was cancelled{description}")),
        EvalStatus::Complete if unplaced == 0 => {
            (Verdict::Ended, format!("is complete{}", changes(eval)))
        }
        EvalStatus::Complete => {
            let changes = changes(eval);
            let what = count(unplaced, "instance");
            let text = format!("is complete{changes}, but found no node for {what}");
            (Verdict::Broken, text)
        }
    }
}

/// What its plan changed.
fn changes(eval: &Evaluation) -> String {
    let sum = |of: fn(&tumen_model::job::diff::DesiredUpdates) -> u64| -> u64 {
        eval.annotations.values().map(of).sum()
    };
    let changes = [
        ("wanted to place", sum(|u| u.place + u.canary)),
        ("stopped", sum(|u| u.stop)),
        ("moved", sum(|u| u.migrate)),
        ("updated in place", sum(|u| u.in_place_update)),
        ("replaced", sum(|u| u.destructive_update)),
    ];
    let made: Vec<String> = changes
        .iter()
        .filter(|(_, n)| *n > 0)
        .map(|(verb, n)| format!("{verb} {n}"))
        .collect();
    if made.is_empty() {
        " and changed nothing".to_string()
    } else {
        format!(": it {}", list(&made))
    }
}
