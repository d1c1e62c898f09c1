//! Explains which quota the instances of a group wait for.

use super::ExplainContext;
use super::text::{count, has, list, span, step};
use tumen_model::quota::QuotaHit;
use tumen_model::scheduling::why::{GroupWhy, Step};
use tumen_model::{Evaluation, JobKey};

/// The quota that a group's missing instances would exceed.
pub(super) fn hit(ctx: ExplainContext<'_>, job: &JobKey, group: &str) -> Option<QuotaHit> {
    let eval = ctx.blocked(job)?;
    eval.failed_groups.get(group)?.quota.clone()
}

/// What `unplaced` instances wait for.
pub(super) fn waits_for(
    ctx: ExplainContext<'_>,
    eval: &Evaluation,
    hit: &QuotaHit,
    unplaced: u32,
) -> String {
    format!(
        "{} {} waited for room in the quota \"{}\" for {} (blocked evaluation {}): {}. Placement is \
         retried automatically when allocations end or the quota is raised.",
        count(unplaced, "instance"),
        has(unplaced),
        hit.name,
        span(ctx.now, eval.create_time),
        eval.id.short(),
        list(&hit.exhausted)
    )
}

/// The command that shows the quota, if a group waits for one.
pub(super) fn steps(ctx: ExplainContext<'_>, job: &JobKey, groups: &[GroupWhy]) -> Option<Step> {
    let waiting = groups.iter().filter(|group| group.unplaced > 0);
    let hit = waiting
        .filter_map(|group| hit(ctx, job, &group.name))
        .next()?;
    let command = format!("tumen quota status {}", hit.name);
    Some(step(command, "the limits and what is used of them"))
}
