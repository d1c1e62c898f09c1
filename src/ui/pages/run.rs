//! The page on which a job is written, planned and run.

use maud::{Markup, html};
use serde_json::Value;

use super::{
    Column, PageError, PageRequest, Source, Table, View, body, namespace_of, number, text,
};
use crate::http::dto::page::RUN;
use crate::model::JobKey;
use crate::rpc::Read;

/// The job of an empty page.
const EXAMPLE: &str = r#"job "web" {
  group "web" {
    network {
      port "http" {
        to = 8080
      }
    }

    task "web" {
      driver = "docker"

      config {
        image   = "busybox:1"
        command = "httpd"
        args    = ["-f", "-p", "8080", "-h", "/local"]
        ports   = ["http"]
      }
    }
  }
}
"#;

/// Jobs to start from.
const TEMPLATES: [(&str, &str); 5] = [
    ("service", EXAMPLE),
    ("batch", include_str!("../../../examples/batch.nomad.hcl")),
    (
        "periodic",
        include_str!("../../../examples/periodic.nomad.hcl"),
    ),
    ("system", include_str!("../../../examples/system.nomad.hcl")),
    (
        "database",
        include_str!("../../../examples/redis.nomad.hcl"),
    ),
];

/// `/ui/run`, with a `template` or with the file of a `job`.
pub(in crate::ui) async fn editor(
    source: &Source,
    request: &PageRequest,
) -> Result<View, PageError> {
    let id = request.text("job");
    if id.is_empty() {
        let template = TEMPLATES
            .iter()
            .find(|(name, _)| *name == request.text("template"));
        return Ok(run(&[(
            "text".into(),
            template.map_or(EXAMPLE, |(_, text)| text).into(),
        )]));
    }
    let key = JobKey::new(namespace_of(request), id);
    let missing = || {
        PageError::NotFound(format!(
            "The cluster has no HCL file for the current version of `{id}`: it was scaled, \
         or registered without one. Run your own copy of the file."
        ))
    };
    let version = body!(source.read(Read::Job(key.clone())).await?, Job)
        .ok_or_else(missing)?
        .version;
    let file = body!(
        source.read(Read::JobSubmission { key, version }).await?,
        Submission
    );
    let file = file
        .filter(|file| file.format != "json")
        .ok_or_else(missing)?;
    let flags = file.variable_flags.iter().map(|(name, value)| {
        // The flag of a list or a map is an expression.
        if value.starts_with(['[', '{']) {
            return format!("{name} = {value}\n");
        }
        let quoted = Value::from(value.replace("${", "$${").replace("%{", "%%{"));
        format!("{name} = {quoted}\n")
    });
    let variables = flags.chain([file.variables]).collect();
    let fields = [
        ("text", file.source),
        ("variables", variables),
        ("namespace", namespace_of(request).to_string()),
    ];
    Ok(run(&fields.map(|(name, value)| (name.to_string(), value))))
}

/// The mistakes in a job file, each with the line that it is in.
fn mistakes(error: &str, job: &str) -> Markup {
    let line_of = |message: &str| {
        let number: usize = message
            .split_once("input.hcl:")?
            .1
            .split([',', ':'])
            .next()?
            .parse()
            .ok()?;
        Some((number, job.lines().nth(number.checked_sub(1)?)?))
    };
    html! {
        div.warning role="alert" {
            @for message in error.lines() {
                p { (message) }
                @if let Some((number, line)) = line_of(message) {
                    p { button type="button" data-line=(number) { "Line " (number) } " " code { (line) } }
                }
            }
        }
    }
}

/// The editor. `fields`: those of the form that was sent, with its result.
pub(in crate::ui) fn run(fields: &[(String, String)]) -> View {
    let field = |name: &str| {
        let found = fields.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    };
    let job = field("text").unwrap_or(EXAMPLE);
    let plan = field("plan").and_then(|plan| serde_json::from_str::<Value>(plan).ok());
    let index = plan.as_ref().map(|plan| plan["JobModifyIndex"].to_string());
    let content = html! {
        p.crumb { a href="/ui/jobs" { "Jobs" } }
        h1 { "Run a job" }
        div.tabs {
            span.soft { "Start from:" }
            @for (name, _) in TEMPLATES { a href={ (RUN) "?template=" (name) } { (name) } }
        }
        @if let Some(plan) = &plan { (planned(plan)) }
        form.run method="post" action=(RUN) data-own {
            p hidden { input #file type="file" aria-label="Load a job file"; }
            label for="job" { "Job file" }
            textarea #job name="text" rows="24" spellcheck="false" required { (job) }
            div #mistakes {
                @if let Some(error) = field("error").filter(|error| !error.is_empty()) { (mistakes(error, job)) }
            }
            @let variables = field("variables").unwrap_or_default();
            details open[!variables.is_empty()] {
                summary { "Values of variables" }
                textarea name="variables" rows="4" spellcheck="false" aria-label="Values of variables" { (variables) }
            }
            input type="hidden" name="namespace" value=[field("namespace")];
            @if let Some(index) = index {
                input type="hidden" name="index" value=(index);
            }
            button name="action" value="plan" { "Plan" }
            " "
            @if plan.is_some() { button.main name="action" value="run" { "Run" } }
        }
        script type="module" src="/ui/editor.js" {}
        p.soft {
            "Plan shows what would happen, and changes nothing. The same commands: "
            code { "tumen job plan FILE" } ", " code { "tumen job run FILE" }
        }
    };
    View::new("jobs", "Run a job").part("run", content)
}

/// What a job would change.
fn planned(plan: &Value) -> Markup {
    const COLUMNS: [Column; 7] = [
        text("Group"),
        number("Create"),
        number("Replace"),
        number("Update in place"),
        number("Stop"),
        number("Canaries"),
        number("Unchanged"),
    ];
    let mut table = Table::new(&COLUMNS, "Nothing would change.");
    let updates = plan["Annotations"]["DesiredTGUpdates"].as_object();
    for (group, counts) in updates.into_iter().flatten() {
        let count = |key: &str| html! { (counts[key].as_u64().unwrap_or(0)) };
        let cells = vec![
            html! { (group) },
            count("Place"),
            count("DestructiveUpdate"),
            count("InPlaceUpdate"),
            count("Stop"),
            count("Canary"),
            count("Ignore"),
        ];
        table.row("", "", cells);
    }
    let mut lines = Vec::new();
    differences(&plan["Diff"], 0, &mut lines);
    let failed = plan["FailedTGAllocs"].as_object();
    let warnings = plan["Warnings"].as_str().unwrap_or_default();
    html! {
        h2 { "Plan" }
        @for (group, metric) in failed.into_iter().flatten() {
            p.warning { "No node can run the group " b { (group) } ": " (reasons(metric)) }
        }
        @if !warnings.is_empty() { pre.soft { (warnings) } }
        (table.render())
        @if !lines.is_empty() { details open { summary { "Differences" } pre { (lines.join("\n")) } } }
    }
}

/// Why a group has no node.
fn reasons(metric: &Value) -> String {
    let counted = |key: &str, what: &str| {
        let entries = metric[key].as_object().into_iter().flatten();
        let entries = entries.map(|(name, count)| format!("{what} {name:?} ({count} nodes)"));
        entries.collect::<Vec<_>>()
    };
    let mut all = counted("ConstraintFiltered", "constraint");
    all.extend(counted("DimensionExhausted", "not enough"));
    if all.is_empty() {
        return "there is no node in its datacenters and pool".to_string();
    }
    all.join(", ")
}

/// The lines of a difference, as the command line shows them.
fn differences(part: &Value, depth: usize, lines: &mut Vec<String>) {
    let sign = |kind: &Value| match kind.as_str() {
        Some("Added") => Some("+"),
        Some("Deleted") => Some("-"),
        Some("Edited") => Some("+/-"),
        _ => None,
    };
    let Some(own) = sign(&part["Type"]) else {
        return;
    };
    let indent = "  ".repeat(depth);
    let name = ["Name", "ID"].iter().find_map(|key| part[*key].as_str());
    lines.push(format!("{indent}{own} {}", name.unwrap_or_default()));
    for field in part["Fields"].as_array().into_iter().flatten() {
        let value = |key: &str| field[key].as_str().unwrap_or_default().to_string();
        let (name, old, new) = (value("Name"), value("Old"), value("New"));
        match sign(&field["Type"]) {
            Some("+") => lines.push(format!("{indent}  + {name}: {new:?}")),
            Some("-") => lines.push(format!("{indent}  - {name}: {old:?}")),
            Some(both) => lines.push(format!("{indent}  {both} {name}: {old:?} => {new:?}")),
            None => {}
        }
    }
    for key in ["Objects", "TaskGroups", "Tasks"] {
        for inner in part[key].as_array().into_iter().flatten() {
            differences(inner, depth + 1, lines);
        }
    }
}
