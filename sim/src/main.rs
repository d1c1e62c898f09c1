//! `cargo sim`: runs seeds until they fail, and prints failures.

#![allow(
    clippy::disallowed_methods,
    reason = "the duration of a search is measured with the real clock"
)]

use parking_lot::Mutex;
use std::io::Write;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tumen_model::failpoints::Failpoint;
use tumen_sim::run::{SimResult, first_difference};
use tumen_sim::scenario::Scenario;
use tumen_sim::shrink::shrink;

const USAGE: &str = "\
Runs simulated clusters under faults chosen by a seed, and checks their invariants.

  cargo sim -- --seeds 500          run seeds 0 to 499, or 500 seeds from `--from N`
  cargo sim -- --replay SEED        run one seed; with `--trace`, print all events
  cargo sim -- --minimize SEED      find a minimal set of faults that makes a seed fail
  cargo sim -- --bugs               check that every failpoint is detected

`--mistake NAME` activates a failpoint in the first three.
Every hundredth seed runs twice, to check that runs are deterministic. Exits with 1 on failure.
";

/// Every seed that is a multiple of this number runs twice.
const REPEAT_INTERVAL: u64 = 100;
/// Number of seeds within which a failpoint must be detected.
const MAX_SEEDS_PER_FAILPOINT: u64 = 200;
const FAILPOINTS_DISABLED: &str =
    "a build without debug assertions has no failpoints: use `cargo sim`";

/// The command line.
#[derive(Default)]
struct Args {
    seeds: Option<u64>,
    from: u64,
    replay: Option<u64>,
    minimize: Option<u64>,
    trace: bool,
    bugs: bool,
    failpoint: Option<Failpoint>,
}

impl Args {
    fn scenario(&self, seed: u64) -> Scenario {
        Scenario {
            failpoint: self.failpoint,
            ..Scenario::draw(seed)
        }
    }
}

fn main() -> ExitCode {
    let args = match parse(std::env::args().skip(1)) {
        Ok(args) => args,
        Err(error) => {
            eprintln!("{error}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    let passed = match args {
        Args { bugs: true, .. } => check_failpoints(),
        Args {
            replay: Some(seed), ..
        } => replay(&args.scenario(seed), args.trace),
        Args {
            minimize: Some(seed),
            ..
        } => minimize(args.scenario(seed)),
        Args {
            seeds: Some(count), ..
        } => explore(&args, count),
        _ => {
            print!("{USAGE}");
            true
        }
    };
    ExitCode::from(u8::from(!passed))
}

fn parse(mut args: impl Iterator<Item = String>) -> Result<Args, String> {
    let mut parsed = Args::default();
    while let Some(flag) = args.next() {
        let mut value = || args.next().ok_or(format!("{flag} needs a value"));
        let mut number = || {
            let text = value()?;
            let number = text.parse();
            number.map_err(|_| format!("{flag} needs a number, not {text}"))
        };
        match flag.as_str() {
            "--seeds" => parsed.seeds = Some(number()?),
            "--from" => parsed.from = number()?,
            "--replay" => parsed.replay = Some(number()?),
            "--minimize" => parsed.minimize = Some(number()?),
            "--trace" => parsed.trace = true,
            "--bugs" => parsed.bugs = true,
            "--mistake" => parsed.failpoint = Some(parse_failpoint(&value()?)?),
            _ => return Err(format!("unknown flag {flag}")),
        }
    }
    Ok(parsed)
}

fn parse_failpoint(name: &str) -> Result<Failpoint, String> {
    if !Failpoint::COMPILED_IN {
        return Err(FAILPOINTS_DISABLED.to_owned());
    }
    let found = Failpoint::ALL
        .iter()
        .find(|failpoint| format!("{failpoint:?}") == name);
    found
        .copied()
        .ok_or_else(|| format!("the failpoints are {:?}", Failpoint::ALL))
}

fn on_all_cores(work: impl Fn() + Sync) {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(&work);
        }
    });
}

fn explore(args: &Args, count: u64) -> bool {
    let started = Instant::now();
    let (simulated, repeated) = (AtomicU64::new(0), AtomicU64::new(0));
    let failed = Mutex::new(Vec::new());
    let report = |seed: u64, what: &str| {
        println!("seed {seed}: {what}");
        failed.lock().push(seed);
    };
    let next = AtomicU64::new(args.from);
    on_all_cores(|| {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= args.from + count {
                return;
            }
            let result = args.scenario(seed).run();
            simulated.fetch_add(result.seconds, Ordering::Relaxed);
            if let Some(first) = result.failures.first() {
                report(seed, first);
            }
            if seed.is_multiple_of(REPEAT_INTERVAL) {
                repeated.fetch_add(1, Ordering::Relaxed);
                if let Some(difference) = first_difference(&result, &args.scenario(seed).run()) {
                    report(seed, &difference);
                }
            }
        }
    });
    let mut failed = failed.into_inner();
    failed.sort_unstable();
    failed.dedup();
    let took = started.elapsed();
    let simulated = simulated.into_inner();
    println!(
        "{count} seeds in {:.0} s: {} failed; {} repeated; {simulated} simulated seconds, {:.0} a second",
        took.as_secs_f64(),
        failed.len(),
        repeated.into_inner(),
        simulated as f64 / took.as_secs_f64(),
    );
    if let Some(seed) = failed.first() {
        println!("To see the first one: cargo sim -- --replay {seed} --trace");
    }
    failed.is_empty()
}

fn show(scenario: &Scenario) {
    let Scenario {
        seed,
        servers,
        clients,
        operators,
        steps,
        failpoint: _,
    } = scenario;
    println!(
        "seed {seed}: servers {servers}, clients {clients}, operators {operators}, faults {}",
        steps.len()
    );
    for step in steps {
        println!("  {step}");
    }
}

fn replay(scenario: &Scenario, trace: bool) -> bool {
    show(scenario);
    let result = scenario.run();
    if trace {
        let mut out = std::io::stdout().lock();
        for line in &result.events {
            if writeln!(out, "{line}").is_err() {
                // The reader has closed the pipe.
                break;
            }
        }
    }
    print_failures(&result)
}

fn print_failures(result: &SimResult) -> bool {
    for what in &result.failures {
        println!("failed: {what}");
    }
    if result.failures.is_empty() {
        println!(
            "No failures in {:?} of simulated time.",
            Duration::from_secs(result.seconds)
        );
    }
    result.failures.is_empty()
}

fn minimize(scenario: Scenario) -> bool {
    if scenario.run().failures.is_empty() {
        println!("seed {} does not fail", scenario.seed);
        return true;
    }
    let smallest = shrink(scenario, |shorter| {
        println!("{} faults are enough", shorter.steps.len())
    });
    show(&smallest);
    print_failures(&smallest.run())
}

/// Searches for a seed that detects each failpoint, and prints its first failure.
fn check_failpoints() -> bool {
    if !Failpoint::COMPILED_IN {
        println!("{FAILPOINTS_DISABLED}");
        return false;
    }
    let started = Instant::now();
    let (next, found) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let row =
        |failpoint: &str, seed: &str, what: &str| println!("{failpoint:17} | {seed:>4} | {what}");
    row("failpoint", "seed", "first failure");
    on_all_cores(|| {
        while let Some(failpoint) = Failpoint::ALL.get(next.fetch_add(1, Ordering::Relaxed)) {
            let first_failure = |seed| {
                let scenario = Scenario {
                    failpoint: Some(*failpoint),
                    ..Scenario::draw(seed)
                };
                Some((seed, scenario.run().failures.into_iter().next()?))
            };
            match (0..MAX_SEEDS_PER_FAILPOINT).find_map(first_failure) {
                Some((seed, what)) => {
                    found.fetch_add(1, Ordering::Relaxed);
                    row(&format!("{failpoint:?}"), &seed.to_string(), &what);
                }
                None => row(&format!("{failpoint:?}"), "none", "NOT DETECTED"),
            }
        }
    });
    let (found, all) = (found.into_inner(), Failpoint::ALL.len());
    let took = started.elapsed().as_secs();
    println!(
        "{found} of {all} failpoints detected within {MAX_SEEDS_PER_FAILPOINT} seeds, in {took} s"
    );
    found == all
}
