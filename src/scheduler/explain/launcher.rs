//! Explains a job that launches others.

use super::ExplainContext;
use super::text::{count, is, job_command, sentence, span, step};
use tumen_model::scheduling::why::{Verdict, Why};
use tumen_model::{Job, Periodic};

/// Adds what the job waits for, and how many of its children run.
pub(super) fn explain(ctx: ExplainContext<'_>, job: &Job, why: &mut Why) {
    let (id, key) = (&job.spec.id, job.key());
    let children = ctx.view.children(&key);
    let live = children.pending + children.running;
    let state = match &job.spec.periodic {
        Some(periodic) if !job.spec.is_parameterized() => {
            schedule(ctx, (job, periodic), live > 0, why)
        }
        _ => {
            let command = job_command("dispatch", &key);
            why.next.push(step(command, "runs it with parameters"));
            "runs when it is dispatched".to_string()
        }
    };
    why.summary = sentence(&format!("job \"{id}\" {state}"));
    if live > 0 {
        let jobs = count(live, "launched job");
        why.reasons
            .push(format!("{jobs} {} running or pending.", is(live)));
    }
    why.next.push(step(
        job_command("status", &key),
        "the jobs that it has launched",
    ));
}

fn schedule(
    ctx: ExplainContext<'_>,
    (job, periodic): (&Job, &Periodic),
    live: bool,
    why: &mut Why,
) -> String {
    if !periodic.enabled {
        why.verdict = Verdict::Ended;
        return "is not launched: its periodic block is disabled".to_string();
    }
    let Some(at) = periodic.next_launch(ctx.now) else {
        why.verdict = Verdict::Ended;
        return "is not launched again: its schedule has ended".to_string();
    };
    if periodic.prohibit_overlap && live {
        let text = "It prohibits overlap: a launch is skipped while an earlier one has not ended.";
        why.reasons.push(text.to_string());
    }
    why.next.push(step(
        job_command("periodic force", &job.key()),
        "launches it now",
    ));
    format!("is launched next in {}", span(at, ctx.now))
}
