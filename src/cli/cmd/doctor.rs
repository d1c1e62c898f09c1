//! `doctor`: examines a machine, and the cluster from it.

use std::path::{Path, PathBuf};

use super::why::wrapped;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::http_client::{ApiError, Client};
use crate::json::FormatFlags;
use crate::style::paint;
use tumen_dto::doctor::{Finding, Report, Status};

/// The configuration of the package's agent.
const PACKAGED: &str = "/etc/tumen.d";
/// The exit code if there is a problem.
const UNWELL: u8 = 2;

/// Examine a machine, and the cluster from it
///
/// Checks the container engine, cgroups, firewall, resolver, clock, disk, the ports between agents in
/// both directions, MTU, certificates and versions, and prints each finding with the commands that
/// fix it. It changes nothing. If no agent runs here, it examines this machine for the configuration in
/// /etc/tumen.d. Exits with 2 if there is a problem; warnings do not count.
#[derive(Debug, clap::Args)]
pub struct DoctorArgs {
    /// Name or id of the agent to examine [default: the one at -address]
    node: Option<String>,
    /// Examine this machine for this configuration, without asking an agent; may be repeated
    #[arg(long, value_name = "PATH", conflicts_with = "node")]
    config: Vec<PathBuf>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn doctor(ctx: &mut Ctx, args: &DoctorArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let report = match &args.node {
        _ if !args.config.is_empty() => examine_machine(&client, &args.config)?,
        Some(node) => ask(&client, Some(&agent_named(&client, node))).map_err(not_asked)?,
        None => match ask(&client, None) {
            // An agent that is still joining accepts connections, and does not respond.
            Err(ApiError::Unreachable { .. } | ApiError::Timeout { .. })
                if client.config.is_local() =>
            {
                without_agent(&client)?
            }
            asked => asked.map_err(not_asked)?,
        },
    };
    let json = || Ok(serde_json::json!(report));
    match ctx.print_formatted(&args.format, json) {
        Some(printed) => drop(printed?),
        None => {
            let text = format!("{}\n{}", render(&report.findings), summary(&report));
            ctx.println(text);
        }
    }
    let is_unwell = report.findings.iter().any(|f| f.status == Status::Problem);
    Ok(if is_unwell { UNWELL } else { OK })
}

/// The findings of the agent with this name or id, or of the one that `client` talks to.
pub fn ask(client: &Client, agent: Option<&str>) -> Result<Report, ApiError> {
    let call = client.get("/v1/agent/doctor");
    call.query_opt("node_id", agent).read()
}

/// The id of the node with this name or prefix; else the text itself, which may name a server.
fn agent_named(client: &Client, given: &str) -> String {
    let node = crate::lookup::node(client, given);
    node.map_or_else(|_| given.to_owned(), |node| node.id)
}

fn not_asked(error: ApiError) -> CommandError {
    let there =
        format!("On its machine, `tumen doctor -config {PACKAGED}` needs no agent and no token.");
    let hints = match error.text() {
        _ if error.denied() => vec![
            "It needs a token with the right `agent` `read`, in NOMAD_TOKEN or -token.".to_owned(),
            there,
        ],
        Some(text) if text.starts_with("Unknown node") => {
            vec!["`tumen node status` and `tumen server members` list the agents.".to_owned()]
        }
        Some("No path to node") => vec![
            "`tumen doctor` without its name examines the way from here to it.".to_owned(),
            there,
        ],
        _ => [error.hints(), vec![there]].concat(),
    };
    CommandError {
        hints,
        ..CommandError::new(format!("Error examining the agent: {error}"))
    }
}

fn examine_machine(client: &Client, config: &[PathBuf]) -> Result<Report, CommandError> {
    let examined = client.block_on(tumen_agent::command::examine_machine(config));
    examined
        .map_err(|errors| CommandError::new(format!("Error reading the configuration: {errors}")))
}

/// For the package's configuration, if this user may read it.
fn without_agent(client: &Client) -> Result<Report, CommandError> {
    let address = &client.config.address;
    let mut agent = Finding {
        check: "agent".to_owned(),
        status: Status::Warning,
        message: format!("none answers at {address}, so the cluster is not examined"),
        fix: Vec::new(),
    };
    let packaged = Path::new(PACKAGED)
        .is_dir()
        .then(|| examine_machine(client, &[PACKAGED.into()]));
    let mut report = match packaged {
        Some(Ok(report)) => {
            agent = agent.fix("systemctl enable --now tumen");
            report
        }
        Some(Err(error)) => {
            agent.message.push_str(&format!(". {}", error.message));
            agent = agent.fix(format!("sudo tumen config validate {PACKAGED}"));
            examine_machine(client, &[])?
        }
        None => {
            agent = agent.fix("tumen agent -dev");
            examine_machine(client, &[])?
        }
    };
    report.findings.insert(0, agent);
    Ok(report)
}

/// A line for each finding, and below it the commands, which are never wrapped.
pub fn render<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> String {
    let indent = " ".repeat(23);
    let mut text = String::new();
    for finding in findings {
        let style = match finding.status {
            Status::Ok => "32",
            Status::Skipped => "2",
            Status::Warning => "1;33",
            Status::Problem => "1;31",
        };
        let status = paint(style, &format!("{:7}", finding.status.as_str()));
        let message = finding.message.replace('\n', " ");
        let message = wrapped(&indent, &message);
        text.push_str(&format!(
            "{status}  {:12}  {}",
            finding.check,
            message.trim_start()
        ));
        for command in &finding.fix {
            text.push_str(&format!("{indent}$ {command}\n"));
        }
    }
    text
}

fn summary(report: &Report) -> String {
    let count = |status: Status| {
        let name = status.as_str();
        match report
            .findings
            .iter()
            .filter(|f| f.status == status)
            .count()
        {
            0 => format!("no {name}s"),
            1 => format!("1 {name}"),
            many => format!("{many} {name}s"),
        }
    };
    let (problems, warnings) = (count(Status::Problem), count(Status::Warning));
    format!("{}: {problems}, {warnings}", report.agent)
}
