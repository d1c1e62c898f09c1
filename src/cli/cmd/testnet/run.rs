//! `testnet run`: runs a scenario, and prints its events and the result.

use std::path::Path;
use std::time::Duration;

use super::{DataDir, INTERRUPTED, ModeFlag, capitalized, down_error, registry_error, up_error};
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, OK};
use crate::output::bold;
use crate::values;
use tumen_env::Entropy;
use tumen_env::real::RealEntropy;
use tumen_testnet::Registry;
use tumen_testnet::mode::Mode;
use tumen_testnet::scenario::{
    Scenario, ScenarioError, ScenarioReport, ScenarioRunError, ScenarioRunner,
};
use tumen_testnet::signals::Signals;
use tumen_testnet::topology::Driver;

/// The range of random seeds, which are short enough to type.
const SEEDS: std::ops::Range<u64> = 1..1_000_000;

/// Run a scenario of faults
///
/// Starts a testnet and injects the faults of the file while clients write and read through all
/// servers. Then it removes the faults and checks that no acknowledged write is lost and that
/// everything runs again. If a check fails, it exits with 1 and keeps the nodes' logs.
#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// Path of the scenario file
    file: String,
    /// Seed of an earlier run, to choose the same random nodes
    #[arg(long, value_name = "N", value_parser = values::number::<u64>)]
    seed: Option<u64>,
    /// Driver of the instances: mock_driver, raw_exec or docker [default: mock_driver]
    #[arg(long)]
    driver: Option<Driver>,
    #[command(flatten)]
    mode: ModeFlag,
    #[command(flatten)]
    data_dir: DataDir,
}

struct Options {
    mode: Mode,
    driver: Driver,
    seed: u64,
}

pub fn run(ctx: &mut Ctx, args: &RunArgs) -> CommandResult {
    let file = &args.file;
    let scenario = Scenario::load(Path::new(file)).map_err(|error| match error {
        // Each line starts with the file name, which must not be capitalized.
        ScenarioError::Invalid(lines) => CommandError::new(lines.join("\n")),
        error @ ScenarioError::Read { .. } => capitalized(&error),
    })?;
    let options = Options {
        mode: args.mode.mode.unwrap_or_default(),
        driver: args.driver.unwrap_or(Driver::Mock),
        seed: args.seed.unwrap_or_else(|| RealEntropy.range(SEEDS)),
    };
    let registry = args.data_dir.registry(ctx)?;
    ctx.println(bold(&format!(
        "Scenario {}, seed {}: servers {}, clients {}, instances {}",
        scenario.name, options.seed, scenario.servers, scenario.clients, scenario.instances
    )));
    let runtime = ctx.runtime.clone();
    let report = runtime.block_on(run_scenario(ctx, &registry, &scenario, &options))?;
    ctx.println(summary(&report));
    if report.anomalies.is_empty() {
        return Ok(OK);
    }
    let Options { mode, driver, seed } = options;
    let (mode, driver) = (mode.name(), driver.name());
    let error = CommandError::new(format!("FAILED:\n  {}", report.anomalies.join("\n  ")));
    Err(error.hint(format!(
        "`tumen testnet run {file} -mode={mode} -seed={seed} -driver={driver}` repeats this run."
    )))
}

async fn run_scenario(
    ctx: &mut Ctx,
    registry: &Registry,
    scenario: &Scenario,
    options: &Options,
) -> Result<ScenarioReport, CommandError> {
    let mut signals = Signals::install()
        .map_err(|e| CommandError::new(format!("Error installing signal handlers: {e}")))?;
    let out = std::cell::RefCell::new(&mut ctx.out);
    let print_event = |at: Duration, text: &str| {
        let line = format!("{:7.1} s  {text}", at.as_secs_f64());
        out.borrow_mut().println(line);
    };
    let runner = ScenarioRunner {
        registry,
        scenario,
        mode: options.mode,
        driver: options.driver,
        seed: options.seed,
        on_event: &print_event,
    };
    let record = runner.prepare().await.map_err(|error| run_error(&error))?;
    let result = tokio::select! {
        biased;
        () = signals.next() => Err(CommandError::new("Interrupted").code(INTERRUPTED)),
        result = runner.run(&record) => result.map_err(|error| run_error(&error)),
    };
    let keep = result
        .as_ref()
        .is_ok_and(|report| !report.anomalies.is_empty());
    let kept = runner.tear_down(&record, keep).await;
    let kept = kept.map_err(|error| run_error(&error))?;
    if let Some(dir) = kept {
        ctx.println(format!("The nodes' logs are in {}", dir.display()));
    }
    result
}

fn summary(report: &ScenarioReport) -> String {
    let ScenarioReport {
        anomalies,
        writes,
        without_response,
        reads,
        longest_gap: gap,
    } = report;
    let outcome = match anomalies.len() {
        0 => "All checks passed".to_owned(),
        1 => "1 check failed".to_owned(),
        n => format!("{n} checks failed"),
    };
    bold(&format!(
        "{outcome}: {writes} writes acknowledged, {without_response} without a response, {reads} reads; \
         longest time without a write {:.1} s",
        gap.as_secs_f64()
    ))
}

fn run_error(error: &ScenarioRunError) -> CommandError {
    match error {
        ScenarioRunError::Registry(error) => registry_error(error),
        ScenarioRunError::Up(error) => up_error(error),
        ScenarioRunError::Down(error) => down_error(error),
        ScenarioRunError::Topology(_)
        | ScenarioRunError::Image(_)
        | ScenarioRunError::RemoveImage(_)
        | ScenarioRunError::Register(_)
        | ScenarioRunError::SaveLogs(_)
        | ScenarioRunError::Executable(_) => capitalized(error),
    }
}
