//! Monitors a deployment: redraws a block on a terminal, and prints every change elsewhere.

use std::time::{Duration, Instant};

use super::block::Block;
use super::{OUTAGE_MAX, POLL_INTERVAL, WAIT, is_transient};
use crate::cmd;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::format;
use crate::http_client::{ApiError, Client, Response};
use crate::output::section;
use crate::show;
use tumen_dto::alloc::AllocListStub;
use tumen_dto::deployment::Deployment;
use tumen_model::scheduling::why::Why;

/// The interval between frames of the spinner.
const TICK: Duration = Duration::from_millis(100);
/// The timeout for the deployment of a rollback to be created.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(10);
const SPINNER: [char; 10] = ['⠋', '⠙', '⠹', '⠸', '⠼', '⠴', '⠦', '⠧', '⠇', '⠏'];

/// Monitors a deployment and its rollback until they have ended. Returns 0 if the deployment
/// succeeded, or if standard output was closed before.
pub fn monitor(ctx: &mut Ctx, client: &Client, id: &str, verbose: bool) -> CommandResult {
    let ended = wait_for_end(ctx, client, id, verbose)?;
    if ended.status == "successful" || !has_ended(&ended.status) {
        return Ok(OK);
    }
    if ended.status == "failed"
        && let Some(why) = why_unhealthy(client, id)
    {
        let text = cmd::why::render(ctx, &why);
        ctx.err.println(format!("\n{}", text.trim_end()));
    }
    if rolls_back(&ended)
        && let Some(next) = rollback(client, &ended)?
    {
        let short = format::id(&next, verbose);
        let line = format!(
            "Deployment \"{}\" failed; monitoring its rollback \"{short}\"",
            format::id(id, verbose)
        );
        super::print(ctx, &super::Line::Step(line));
        wait_for_end(ctx, client, &next, verbose)?;
    }
    Ok(1)
}

/// Explains an unhealthy allocation of a deployment, with the end of its log. `None`: there is none, or
/// the agent cannot tell, as one of Nomad.
fn why_unhealthy(client: &Client, deployment: &str) -> Option<Why> {
    let allocs: Vec<AllocListStub> = client
        .get(format!("/v1/deployment/allocations/{deployment}"))
        .read_newest()
        .ok()?;
    let is_unhealthy = |alloc: &&AllocListStub| {
        alloc
            .deployment_status
            .as_ref()
            .is_some_and(|status| status.healthy == Some(false))
    };
    let alloc = allocs.iter().find(is_unhealthy)?;
    client
        .get(format!("/v1/allocation/{}/why", alloc.id))
        .read()
        .ok()
}

fn wait_for_end(
    ctx: &mut Ctx,
    client: &Client,
    id: &str,
    verbose: bool,
) -> Result<Deployment, CommandError> {
    let mut screen = Screen::default();
    let mut shown = None;
    let mut index = 0;
    loop {
        let response = next_response(ctx, client, id, index, &mut screen)
            .context("Error fetching deployment")?;
        let deployment: Deployment = response.json().context("Error fetching deployment")?;
        let ended = has_ended(&deployment.status);
        if shown != Some(deployment.modify_index) || ended {
            shown = Some(deployment.modify_index);
            let text = text(ctx, client, &deployment, verbose)?;
            screen.show(ctx, &deployment, text, verbose);
        }
        if ended || ctx.out.failed.is_some() {
            return Ok(deployment);
        }
        if response.index <= index && index != 0 {
            client.sleep(POLL_INTERVAL);
        }
        index = response.index.max(1);
    }
}

/// Whether a deployment with this status has ended.
pub fn has_ended(status: &str) -> bool {
    matches!(status, "successful" | "failed" | "cancelled" | "blocked")
}

/// The time and the deployment, with its allocations if `verbose`.
pub fn text(
    ctx: &Ctx,
    client: &Client,
    deployment: &Deployment,
    verbose: bool,
) -> Result<String, CommandError> {
    let now = ctx.time(ctx.now());
    let block = show::deployment::block(deployment, verbose, &ctx.zone);
    if !verbose {
        return Ok(format!("{now}\n{block}"));
    }
    let path = format!("/v1/deployment/allocations/{}", deployment.id);
    let allocs: Option<Vec<AllocListStub>> = client
        .get(path)
        .read_newest()
        .context("Error fetching allocations")?;
    let table = show::allocs::list(ctx, &allocs.unwrap_or_default(), true);
    Ok(format!(
        "{now}\n{block}\n{}",
        section("Allocations", &table)
    ))
}

fn next_response(
    ctx: &mut Ctx,
    client: &Client,
    id: &str,
    index: u64,
    screen: &mut Screen,
) -> Result<Response, ApiError> {
    let started = Instant::now();
    loop {
        let mut call = client.get(format!("/v1/deployment/{id}"));
        if index > 0 {
            call = call.blocking(index, WAIT);
        }
        let result = client.block_on(async {
            let call = call.send_async();
            tokio::pin!(call);
            let mut tick = tokio::time::interval(TICK);
            loop {
                tokio::select! {
                    biased;
                    response = &mut call => break response,
                    _ = tick.tick(), if ctx.stdout_is_terminal => screen.spin(ctx),
                }
            }
        });
        match result {
            Err(error) if is_transient(&error) && started.elapsed() < OUTAGE_MAX => {
                client.sleep(POLL_INTERVAL * 4);
            }
            result => return result,
        }
    }
}

fn rolls_back(deployment: &Deployment) -> bool {
    deployment.status == "failed" && deployment.status_description.contains("rolling back")
}

/// The deployment that rolls a failed one back, once it exists.
fn rollback(client: &Client, failed: &Deployment) -> Result<Option<String>, CommandError> {
    let started = Instant::now();
    let path = format!(
        "/v1/job/{}/deployment",
        crate::http_client::escape(&failed.job_id)
    );
    while started.elapsed() < ROLLBACK_TIMEOUT {
        let call = client.get(path.as_str()).namespace(&failed.namespace);
        let latest: Option<Deployment> = call.read().context("Error fetching latest deployment")?;
        if let Some(next) =
            latest.filter(|d| d.id != failed.id && d.job_version > failed.job_version)
        {
            return Ok(Some(next.id));
        }
        client.sleep(POLL_INTERVAL);
    }
    Ok(None)
}

/// The output on the terminal.
#[derive(Default)]
struct Screen {
    title: String,
    text: String,
    frame: usize,
    block: Block,
}

impl Screen {
    fn show(&mut self, ctx: &mut Ctx, deployment: &Deployment, text: String, verbose: bool) {
        if !ctx.stdout_is_terminal {
            ctx.println("    ");
            ctx.println(text);
            return;
        }
        let id = format::id(&deployment.id, verbose);
        self.text = text;
        if has_ended(&deployment.status) {
            let mark = if deployment.status == "successful" {
                '✓'
            } else {
                '!'
            };
            self.draw(
                ctx,
                &format!("{mark} Deployment \"{id}\" {}", deployment.status),
            );
            ctx.println("");
        } else {
            self.title = format!("Deployment \"{id}\" in progress...");
            self.spin(ctx);
        }
    }

    fn spin(&mut self, ctx: &mut Ctx) {
        if self.title.is_empty() {
            return;
        }
        self.frame = (self.frame + 1) % SPINNER.len();
        let head = format!("{} {}", SPINNER[self.frame], self.title);
        self.draw(ctx, &head);
    }

    fn draw(&mut self, ctx: &mut Ctx, head: &str) {
        let mut page = format!("  {head}");
        for line in std::iter::once("").chain(self.text.lines()) {
            page.push_str(&format!("\n    {line}"));
        }
        self.block.draw(ctx, &page);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_is_detected_by_its_description() {
        let mut d = Deployment {
            status: "failed".into(),
            status_description:
                "Failed due to unhealthy allocations - rolling back to job version 0".into(),
            ..Deployment::default()
        };
        assert!(rolls_back(&d));
        d.status_description = "Failed due to unhealthy allocations".into();
        assert!(!rolls_back(&d));
        assert!(has_ended("cancelled") && !has_ended("paused"));
    }
}
