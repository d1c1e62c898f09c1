//! The soak: a cluster works for a long time, and must then hold no more than it did at first.
//!
//! | module | job |
//! |---|---|
//! | `testnet` | the agents |
//! | `jobs`, `round`, `traffic` | the work, and the proof that it was done |
//! | `usage`, `machine` | what each agent holds, and what the machine holds for them |
//! | `verdict` | the comparison, and its table |
//! | `stores` | fills the stores that would need days to reach their limits |

mod jobs;
mod machine;
mod round;
mod stores;
mod testnet;
mod traffic;
mod usage;
mod verdict;

use std::collections::BTreeMap;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::docker::Docker;
use crate::report::{Report, Unit};
use crate::{Options, Result};
use round::Round;
use testnet::Testnet;
use usage::Sample;
use verdict::History;

/// How long any awaited state may take.
const LIMIT: Duration = Duration::from_secs(120);

/// Delay between two looks at a state that no blocking query reports.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long the counts must stay the same to be those of a cluster at rest: longer than idle threads
/// are kept (10 s), and than a quiet stream takes to find that its reader is gone.
const QUIET: Duration = Duration::from_secs(15);

/// Into how many stretches the soak is divided. The cluster is measured at rest after each.
const STRETCHES: u32 = 4;

/// How long the state keeps the id of a request.
const REQUESTS_KEPT: Duration = Duration::from_secs(600);

/// How often each kind of work was done and seen to have its effect.
#[derive(Default)]
struct Tally(BTreeMap<&'static str, usize>);

impl Tally {
    fn add(&mut self, what: &'static str, count: usize) {
        *self.0.entry(what).or_default() += count;
    }
}

pub(crate) fn measure(options: &Options, report: &mut Report) -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Err("the soak needs root".into());
    }
    output("busybox", &["true"])?;
    let docker = Docker::ready(&options.image)
        .inspect_err(|reason| report.skip("the soak of Docker tasks", reason));
    let mut net = Testnet::start(&options.binary, docker.ok())?;
    let mut tally = Tally::default();
    let result = soak(options, &mut net, &mut tally, report);
    for (what, count) in tally.0 {
        report.base(what, Unit::Count, count as f64);
    }
    if result.is_err() {
        net.print_warnings();
    }
    result
}

fn soak(
    options: &Options,
    net: &mut Testnet,
    tally: &mut Tally,
    report: &mut Report,
) -> Result<()> {
    eprintln!("soak: warming up");
    Round::new(0, net, &mut Tally::default()).run()?;
    let mut history = History::new(first_rest(net)?);

    let length = Duration::from_secs(options.minutes * 60);
    let (began, cpu) = (Instant::now(), net.cpu()?);
    let mut number = 0;
    for stretch in 1..=STRETCHES {
        while began.elapsed() < length * stretch / STRETCHES {
            number += 1;
            eprintln!(
                "soak: round {number}, after {} s",
                began.elapsed().as_secs()
            );
            history.add_busy(Round::new(number, net, tally).run()?);
        }
        history.add_rest(next_rest(net, &history)?);
    }
    let took = began.elapsed();
    report.base("length of the soak", Unit::Seconds, took.as_secs_f64());
    let share = net.cpu()?.saturating_sub(cpu).div_duration_f64(took) * 100.0;
    report.base(
        "agents that kept running, of one core",
        Unit::Percent,
        share,
    );

    print!("{history}");
    let mut faults = history.faults();
    eprintln!("soak: {} faults so far", faults.len());
    if length > REQUESTS_KEPT {
        faults.extend(stores::fill(net, report)?);
    } else {
        report.skip(
            "the limits of stores",
            "the soak is shorter than 11 minutes",
        );
    }
    if faults.is_empty() {
        return Ok(());
    }
    Err(format!("the soak has left something behind:\n{}", faults.join("\n")).into())
}

/// The first sample whose counts have not changed for a while.
fn first_rest(net: &Testnet) -> Result<Sample> {
    let (mut last, mut since) = (Sample::take(net)?, Instant::now());
    until("counts that stay the same", || {
        thread::sleep(Duration::from_secs(1));
        let sample = Sample::take(net)?;
        if !verdict::differences(&last, &sample).is_empty() {
            (last, since) = (sample, Instant::now());
            return Ok(None);
        }
        Ok((since.elapsed() > QUIET).then_some(sample))
    })
}

/// The first sample with the counts of the beginning, or else the last one.
fn next_rest(net: &Testnet, history: &History) -> Result<Sample> {
    let began = Instant::now();
    loop {
        let sample = Sample::take(net)?;
        let differences = verdict::differences(history.before(), &sample);
        if differences.is_empty() || began.elapsed() > 3 * QUIET {
            differences
                .iter()
                .for_each(|line| eprintln!("soak: {line}"));
            return Ok(sample);
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// Repeats `look` until it finds something. Errors count only at the end: an agent may be starting.
fn until<T>(what: &str, mut look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let began = Instant::now();
    loop {
        match look() {
            Ok(Some(found)) => return Ok(found),
            Ok(None) | Err(_) if began.elapsed() < LIMIT => thread::sleep(POLL_INTERVAL),
            Ok(None) => return Err(format!("timeout waiting for {what}").into()),
            Err(error) => return Err(format!("timeout waiting for {what}: {error}").into()),
        }
    }
}

/// [`until`] for a condition.
fn until_true(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    until(what, || Ok(holds()?.then_some(())))
}

/// What a program prints.
fn output(program: &str, args: &[&str]) -> Result<String> {
    output_of(Command::new(program).args(args))
}

fn output_of(command: &mut Command) -> Result<String> {
    let ran = command.output();
    let ran = ran.map_err(|e| format!("could not run {command:?}: {e}"))?;
    if !ran.status.success() {
        let stderr = String::from_utf8_lossy(&ran.stderr);
        return Err(format!("{command:?}: {}", stderr.trim()).into());
    }
    Ok(String::from_utf8(ran.stdout)?)
}
