//! Prints links to the web UI to standard error, after a command's output.

use super::context::Ctx;
use super::http_client::Client;
use super::style::paint;

/// Prints the URL of a page, unless the environment or the agent disables hints.
pub fn show(ctx: &mut Ctx, client: &Client, what: &str, path: &str) {
    if enabled(ctx, client) {
        let url = format!("{}{path}", client.config.url());
        let title = paint("1;35", &format!("==> {what} in the Web UI:"));
        ctx.err
            .println(format!("\n\n{title} {}", paint("34", &url)));
    }
}

fn enabled(ctx: &Ctx, client: &Client) -> bool {
    let setting = (ctx.env)("NOMAD_CLI_SHOW_HINTS").unwrap_or_default();
    match setting.to_lowercase().as_str() {
        "false" | "0" | "f" => return false,
        "true" | "1" | "t" => return true,
        _ => {}
    }
    // Without a response there are no pages to link to.
    let Ok(about) = client
        .get("/v1/agent/self")
        .namespace("default")
        .read::<serde_json::Value>()
    else {
        return false;
    };
    about
        .pointer("/config/UI/ShowCLIHints")
        .and_then(serde_json::Value::as_bool)
        != Some(false)
}

/// The path of a job's page.
pub fn job_path(id: &str, namespace: &str) -> String {
    let namespace = if namespace.is_empty() {
        "default"
    } else {
        namespace
    };
    format!("/ui/jobs/{}@{namespace}", super::http_client::escape(id))
}
