//! The page with the versions of a job: what each has changed, and any two side by side.

use std::collections::BTreeSet;
use std::sync::Arc;

use maud::{Markup, html};
use serde_json::json;

use super::format::{ago, badge, or_dash};
use super::job_actions::{command, target};
use super::{Action, Column, PageError, PageRequest, Source, Table, View, actions, job, text};
use tumen_model::job::JobSubmission;
use tumen_model::job::diff::{self, DiffKind, FieldDiff, ObjectDiff};
use tumen_model::{Job, JobKey};
use tumen_rpc::read;

/// `/ui/versions/<id>@<namespace>?from=<version>&to=<version>`
pub(crate) async fn versions(
    source: &Source,
    address: &str,
    request: &PageRequest,
) -> Result<View, PageError> {
    let current = job::find(source, address).await?;
    let key = current.key();
    let all = source.read(read::job_versions(key.clone())).await?.value;
    let chosen = |name| {
        all.iter()
            .find(|one| one.version.to_string() == request.text(name))
    };
    let compared = match (chosen("from"), chosen("to")) {
        (Some(from), Some(to)) => Some(side_by_side(source, &all, from, to).await?),
        _ if request.text("from").is_empty() && request.text("to").is_empty() => None,
        _ => Some(html! { p.warning { "The cluster does not have both of these versions." } }),
    };
    let history = html! {
        @for (at, version) in all.iter().enumerate() {
            div.version id={ "version-" (version.version) } {
                h2 {
                    "Version " (version.version) " "
                    @if version.version == current.version { (badge("current")) " " }
                    @if version.stable { (badge("stable")) " " }
                    @if let Some(tag) = &version.version_tag { code { (tag.name) } " " }
                    span.count { (ago(source.now(), version.submit_time)) }
                }
                @if version.version != current.version {
                    (actions(&job::address(&key), &[revert(&current, version.version)]))
                }
                @if let Some(before) = all.get(at + 1) { (changes(before, version)) }
            }
        }
    };
    Ok(View::new("jobs", key.id.to_string())
        .part("head", job::heading(&current, html! {}, "Versions"))
        .part_if("choice", choice(&key, &all, request))
        .part_if("compared", compared)
        .part("versions", history))
}

/// The form that chooses two versions; at first the last two.
fn choice(key: &JobKey, all: &[Arc<Job>], request: &PageRequest) -> Option<Markup> {
    let select = |name: &str, label: &str, default: &Job| {
        let chosen = request.text(name).parse().unwrap_or(default.version);
        html! {
            label {
                span { (label) }
                select name=(name) {
                    @for one in all {
                        option value=(one.version) selected[one.version == chosen] { "Version " (one.version) }
                    }
                }
            }
        }
    };
    Some(html! {
        form.filter.labelled action=(job::page("versions", key)) method="get" {
            (select("from", "Before", all.get(1)?))
            (select("to", "After", all.first()?))
            button { "Compare" }
        }
    })
}

async fn side_by_side(
    source: &Source,
    all: &[Arc<Job>],
    from: &Job,
    to: &Job,
) -> Result<Markup, PageError> {
    let files = (
        file_of(source, all, from).await?,
        file_of(source, all, to).await?,
    );
    let side = |version: &Job, own: &File, other: &File, class: &str| {
        let others: BTreeSet<_> = other.submission.source.lines().collect();
        html! {
            figure {
                figcaption {
                    "File of version " (version.version)
                    @if own.is_scaled { span.soft { ", before it was scaled" } }
                }
                pre.diff {
                    @for line in own.submission.source.lines() {
                        @if others.contains(line) { (line) } @else { mark class=(class) { (line) } } "\n"
                    }
                }
            }
        }
    };
    Ok(html! {
        h2 { "From version " (from.version) " to version " (to.version) }
        (changes(from, to))
        @if let (Some(before), Some(after)) = &files {
            div.sides { (side(from, before, after, "deleted")) (side(to, after, before, "added")) }
        }
    })
}

/// The HCL file of a version.
pub(super) struct File {
    pub submission: JobSubmission,
    /// Whether the version has other counts than the one that was registered with the file.
    pub is_scaled: bool,
}

/// Scaling, reverting and stopping make versions without a file. Theirs is that of the newest of `all`
/// versions that differs at most in its counts.
pub(super) async fn file_of(
    source: &Source,
    all: &[Arc<Job>],
    job: &Job,
) -> Result<Option<File>, PageError> {
    let without_counts = |job: &Job| {
        let mut spec = job.spec.clone();
        spec.groups.iter_mut().for_each(|group| group.count = 0);
        spec
    };
    let wanted = without_counts(job);
    let earlier = all
        .iter()
        .filter(|one| one.version < job.version && without_counts(one) == wanted);
    let mut candidates: Vec<&Job> = std::iter::once(job)
        .chain(earlier.map(|one| &**one))
        .collect();
    candidates.sort_by_key(|one| one.spec != job.spec);
    for one in candidates {
        let (key, version) = (one.key(), one.version);
        let found = source.read(read::job_submission(key, version)).await?.value;
        if let Some(submission) = found.filter(|file| file.format != "json") {
            let is_scaled = one.spec != job.spec;
            return Ok(Some(File {
                submission,
                is_scaled,
            }));
        }
    }
    Ok(None)
}

fn revert(current: &Job, version: u64) -> Action {
    let key = current.key();
    let id = key.id.as_str();
    let body = json!({"JobID": id, "JobVersion": version, "EnforcePriorVersion": current.version});
    let command = command(&key, "revert").arg(version);
    Action::put("Revert", target(&key, "/revert"), body, command).ends(format!(
        "This replaces version {} of {id} by version {version}.",
        current.version
    ))
}

/// The values that differ, side by side.
fn changes(before: &Job, after: &Job) -> Markup {
    const COLUMNS: [Column; 3] = [text("Setting"), text("Before"), text("After")];
    let mut table = Table::new(&COLUMNS, "No setting has changed.");
    let diff = diff::between(Some(before), Some(after));
    add_rows(&mut table, "", &diff.fields, &diff.objects);
    for group in &diff.groups {
        let place = format!("{} / ", group.name);
        add_rows(&mut table, &place, &group.fields, &group.objects);
        for task in &group.tasks {
            add_rows(
                &mut table,
                &format!("{place}{} / ", task.name),
                &task.fields,
                &task.objects,
            );
        }
    }
    table.render()
}

fn add_rows(table: &mut Table, place: &str, fields: &[FieldDiff], objects: &[ObjectDiff]) {
    for field in fields.iter().filter(|field| field.kind != DiffKind::None) {
        let name = html! { span.soft { (place) } (field.name) };
        table.row("", "", vec![name, or_dash(&field.old), or_dash(&field.new)]);
    }
    for object in objects {
        add_rows(
            table,
            &format!("{place}{} / ", object.name),
            &object.fields,
            &object.objects,
        );
    }
}
