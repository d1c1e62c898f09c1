//! The page on which a job is written, planned and run.

use maud::{Markup, html};
use serde_json::Value;

use super::job::job_link;
use super::versions::file_of;
use super::{Command, PageError, PageRequest, Source, View, namespace_of, plan};
use tumen_dto::page::RUN;
use tumen_model::JobKey;
use tumen_rpc::read;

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
pub(crate) async fn editor(source: &Source, request: &PageRequest) -> Result<View, PageError> {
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
    let Some(job) = source.read(read::job(key.clone())).await?.value else {
        return Err(PageError::NotFound(format!("No job `{id}` is registered.")));
    };
    let versions = source.read(read::job_versions(key)).await?.value;
    let Some(found) = file_of(source, &versions, &job).await? else {
        return Err(PageError::NotFound(format!(
            "The cluster has no HCL file for the current version of `{id}`, which was registered \
             without one. Run your own copy of the file."
        )));
    };
    let file = found.submission;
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
        ("job", id.to_string()),
        ("variables", variables),
        ("namespace", namespace_of(request).to_string()),
    ];
    let mut view = run(&fields.map(|(name, value)| (name.to_string(), value)));
    if found.is_scaled {
        let note =
            "The job was scaled after this file was run. Running it restores the counts in it.";
        view.parts
            .insert(1, ("scaled", html! { p.warning { (note) } }));
    }
    Ok(view)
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
            @for message in error.lines().filter(|message| !message.trim().is_empty()) {
                p { (message) }
                @if let Some((number, line)) = line_of(message) {
                    p { button type="button" data-line=(number) { "Line " (number) } " " code { (line) } }
                }
            }
        }
    }
}

/// The editor. `fields`: those of the form that was sent, with its result.
pub(crate) fn run(fields: &[(String, String)]) -> View {
    let field = |name: &str| {
        let found = fields.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    };
    let job = field("text").unwrap_or(EXAMPLE);
    let plan = field("plan").and_then(|plan| serde_json::from_str::<Value>(plan).ok());
    let edited = field("job").filter(|id| !id.is_empty());
    let title = edited.map_or("Run a job".to_string(), |id| format!("Edit {id}"));
    let namespace = field("namespace").filter(|name| !name.is_empty());
    let head = html! {
        p.crumb {
            a href="/ui/jobs" { "Jobs" }
            @if let Some(id) = edited { " / " (job_link(&JobKey::new(namespace.unwrap_or("default"), id))) }
        }
        h1 { (title) }
        @if edited.is_none() {
            div.tabs role="navigation" aria-label="Templates" {
                span.soft { "Start from:" }
                @for (name, _) in TEMPLATES { a href={ (RUN) "?template=" (name) } { (name) } }
            }
        }
    };
    let command = |words| {
        Command::new(words)
            .namespace(&namespace.unwrap_or("default").into())
            .text(" FILE")
    };
    let content = html! {
        form.run method="post" action=(RUN) data-own {
            input type="hidden" name="job" value=[edited];
            input type="hidden" name="namespace" value=[namespace];
            @if let Some(plan) = &plan {
                div #plan .card role="region" aria-label="Plan" tabindex="-1" autofocus {
                    (plan::planned(plan))
                    input type="hidden" name="index" value=(plan["JobModifyIndex"]);
                    p { button.main name="action" value="run" { "Run" } }
                }
            }
            (file(job, field("variables").unwrap_or_default()))
            div.result {
                div #mistakes {
                    @if let Some(error) = field("error").filter(|error| !error.is_empty()) { (mistakes(error, job)) }
                }
                p { button.main[plan.is_none()] name="action" value="plan" { "Plan" } }
                div.about {
                    p { "Plan shows what would happen and changes nothing. Then you can run the job." }
                    p { "The same in a terminal:" }
                    p { (command("job plan")) } p { (command("job run")) }
                }
            }
        }
        script type="module" src="/ui/editor.js" {}
    };
    View::new("jobs", title)
        .part("head", head)
        .part("run", content)
}

/// The fields with the job file and the values of its variables.
fn file(job: &str, variables: &str) -> Markup {
    html! {
        div.file {
            div.caption {
                label for="job" { "Job file" }
                p hidden { input #file type="file" aria-label="Load a job file"; }
            }
            div.editor {
                div #numbers aria-hidden="true" {}
                // Browsers drop the first line break in a text area.
                textarea #job name="text" rows="24" wrap="off" spellcheck="false" autocapitalize="off"
                    aria-describedby="mistakes" required { "\n" (job) }
            }
            details open[!variables.is_empty()] {
                summary { "Values of variables" }
                textarea name="variables" rows="4" spellcheck="false" aria-label="Values of variables" { (variables) }
            }
        }
    }
}
