//! Renders the explanation of an object: the output of `tumen why`, with links.

use maud::{Markup, html};

use super::format::{ago, client_link, link};
use super::{PageError, Source};
use tumen_model::Timestamp;
use tumen_model::scheduling::why::{
    AllocWhy, GroupWhy, NearMiss, Placement, Step, Subject, Verdict, WhyKind,
};

/// The explanation of `subject`; one sentence if there is no problem. `None` if it does not exist.
pub(super) async fn why(source: &Source, subject: Subject) -> Result<Option<Markup>, PageError> {
    let Some(why) = source.why(subject).await? else {
        return Ok(None);
    };
    let class = match why.verdict {
        Verdict::Fine => return Ok(Some(html! { p.calm { (why.summary) } })),
        Verdict::Ended => "why",
        Verdict::Waiting => "why wait",
        Verdict::Broken => "why bad",
    };
    let now = source.now();
    Ok(Some(html! {
        div class=(class) {
            p { b { (why.summary) } }
            @for reason in &why.reasons { p { (reason) } }
            @for group in &why.groups {
                @if !group.reasons.is_empty() || group.placement.is_some() { (of_group(group)) }
            }
            // The page of an allocation already shows its events, checks and logs.
            @if why.kind != WhyKind::Allocation {
                @for alloc in &why.allocs { (of_alloc(alloc, now)) }
            }
            (next(&why.next))
        }
    }))
}

fn of_group(group: &GroupWhy) -> Markup {
    html! {
        h3 { "Group " (group.name) ": " span.soft { (group.counts()) } }
        @for reason in &group.reasons { p { (reason) } }
        @if let Some(placement) = &group.placement { (of_placement(placement)) }
    }
}

pub(super) fn of_placement(placement: &Placement) -> Markup {
    let nearest = match placement.fitting {
        0 => placement.nearest.as_slice(),
        _ => &[],
    };
    html! {
        p { (placement.summary()) }
        ul { @for removed in &placement.removed { li { (removed.summary()) } } }
        @if !nearest.is_empty() {
            p { "Nearest:" }
            ol { @for near in nearest { (of_near(near)) } }
        }
    }
}

fn of_near(near: &NearMiss) -> Markup {
    html! {
        li {
            (client_link(near.node, &near.name)) ": " (near.lacks.join("; "))
            @for holder in &near.holders {
                div.soft { (holder.holds) " is held by " (holder.name) " " (link("allocations", holder.id)) }
            }
        }
    }
}

fn of_alloc(alloc: &AllocWhy, now: Timestamp) -> Markup {
    html! {
        h3 { "Allocation " (link("allocations", alloc.id)) }
        p { (alloc.summary) }
        @for reason in &alloc.reasons { p { (reason) } }
        @for check in &alloc.checks { p { (check.summary()) } }
        @for task in alloc.tasks.iter().filter(|t| t.troubled) {
            ul.events {
                @for e in &task.events { li { (ago(now, e.time)) " " b { (e.kind) } " " (e.message) } }
            }
            @if let Some(summary) = task.log_summary() { p { (summary) } }
            @if let Some(log) = task.log.as_ref().filter(|log| !log.lines.is_empty()) {
                pre { (log.lines.join("\n")) }
            }
        }
        @if !alloc.unreachable.is_empty() {
            p { "Its logs and checks could not be read: " (alloc.unreachable) "." }
        }
    }
}

/// Suggested commands.
fn next(steps: &[Step]) -> Markup {
    html! {
        dl.next {
            @for step in steps { div { dt { code { (step.command) } } dd { (step.purpose) } } }
        }
    }
}
