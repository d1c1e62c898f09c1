//! The page with the versions of a job, and what each has changed.

use maud::{Markup, html};
use serde_json::json;

use super::format::{ago, badge, encoded, or_dash};
use super::{Action, Column, PageError, Source, Table, View, actions, body, job, text};
use crate::model::Job;
use crate::model::diff::{self, DiffKind, FieldDiff, ObjectDiff};
use crate::rpc::Read;

/// `/ui/versions/<id>@<namespace>`
pub(in crate::ui) async fn versions(source: &Source, address: &str) -> Result<View, PageError> {
    let current = job::find(source, address).await?;
    let key = current.key();
    let all = body!(
        source.read(Read::JobVersions(key.clone())).await?,
        JobVersions
    );
    let content = html! {
        p.crumb { a href="/ui/jobs" { "Jobs" } }
        h1 { (current.spec.name) }
        (job::tabs(&key, "Versions"))
        @for (at, version) in all.iter().enumerate() {
            h2 {
                "Version " (version.version) " "
                @if version.stable { (badge("stable")) " " }
                span.count { (ago(source.now(), version.submit_time)) }
            }
            @if version.version != current.version {
                (actions(&job::address(&key), &[revert(&current, version.version)]))
            }
            @if let Some(before) = all.get(at + 1) { (changes(before, version)) }
        }
    };
    Ok(View::new("jobs", key.id.to_string()).part("versions", content))
}

fn revert(current: &Job, version: u64) -> Action {
    let (id, namespace) = (current.spec.id.as_str(), current.spec.namespace.as_str());
    let target = format!(
        "/v1/job/{}/revert?namespace={}",
        encoded(id),
        encoded(namespace)
    );
    let body = json!({"JobID": id, "JobVersion": version, "EnforcePriorVersion": current.version});
    let command = format!("tumen job revert -namespace={namespace} {id} {version}");
    Action::put("Revert", target, body, command).ends(format!(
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
