//! `testnet logs`: prints the nodes' logs, merged by time.

use std::time::Duration;

use super::{TestnetFlags, up_error};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::style::paint;
use crate::values;
use tumen_testnet::logs::{LogLine, Logs};
use tumen_testnet::up::unknown_node;

/// How often `-f` reads new lines.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Show the logs of a testnet's nodes, merged by time
#[derive(Debug, clap::Args)]
pub struct LogsArgs {
    /// Show only the log of this node
    #[arg(value_name = "NODE")]
    only: Option<String>,
    /// Follow the logs until interrupted
    #[arg(long = "f")]
    follow: bool,
    /// Number of lines to show from the end of the logs
    #[arg(long = "n", value_name = "LINES", value_parser = values::number::<usize>)]
    lines: Option<usize>,
    #[command(flatten)]
    testnet: TestnetFlags,
}

pub fn run(ctx: &mut Ctx, args: &LogsArgs) -> CommandResult {
    let (registry, record) = args.testnet.open(ctx)?;
    let wanted = args.only.as_deref();
    if let Some(name) = wanted.filter(|name| record.node(name).is_none()) {
        return Err(up_error(&unknown_node(&record, name)));
    }
    let width = record.nodes.iter().map(|n| n.name.len()).max().unwrap_or(0);
    let shown = |line: &LogLine| match wanted {
        None => paint("2", &format!("{:width$} |", line.node)) + " " + &line.text,
        Some(_) => line.text.clone(),
    };
    let unreadable = |e: std::io::Error| CommandError::new(format!("Error reading a log: {e}"));
    let mut last = args.lines;
    let mut logs = Logs::default();
    // The record is read every time, because nodes may be added, until the testnet is removed.
    while let Ok(record) = registry.read(&record.name) {
        for node in &record.nodes {
            if wanted.is_none_or(|name| name == node.name) {
                logs.add(&registry, &record.name, node);
            }
        }
        let lines = logs.read().map_err(unreadable)?;
        let skipped = last.take().map_or(0, |n| lines.len().saturating_sub(n));
        for line in &lines[skipped..] {
            ctx.println(shown(line));
        }
        if !args.follow || ctx.out.failed.is_some() {
            break;
        }
        let pause = async { tokio::time::sleep(POLL_INTERVAL).await };
        ctx.runtime.block_on(pause);
    }
    Ok(OK)
}
