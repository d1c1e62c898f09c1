//! Runs a scenario on a deterministic runtime.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Once;

use tokio::runtime::{Builder, RngSeed};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Layer, SubscriberExt};

use crate::cluster::Cluster;
use crate::getrandom;
use crate::trace::{LogLayer, Trace};

thread_local! {
    /// Trace of the run on this thread.
    static CURRENT_TRACE: RefCell<Option<Trace>> = const { RefCell::new(None) };
}

/// Records every panic as a failure of the run on its thread, even if the panic is caught.
fn record_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let default_hook = take_hook();
        set_hook(Box::new(move |panic| {
            let Some(trace) = CURRENT_TRACE.with_borrow(Clone::clone) else {
                return default_hook(panic);
            };
            let text = panic.payload_as_str().unwrap_or("a panic");
            let at = panic
                .location()
                .map_or(String::new(), |at| format!(" ({at})"));
            trace.fail("panic", format!("{text}{at}"));
        }));
    });
}

/// Adds log lines to the trace of the run on their thread. The subscriber is global: with one for
/// each thread, a thread without a run disables a log line for all if it gets there first.
fn record_logs() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let logs = LogLayer(|| CURRENT_TRACE.with_borrow(Clone::clone));
        let subscriber = tracing_subscriber::registry().with(logs.with_filter(LevelFilter::INFO));
        tracing::subscriber::set_global_default(subscriber).expect("nobody else sets one");
        tracing::callsite::rebuild_interest_cache();
    });
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SimResult {
    /// Violated invariants, panics and failed checks.
    pub failures: Vec<String>,
    /// All events in order.
    pub events: Vec<String>,
    /// Simulated duration in seconds.
    pub seconds: u64,
}

/// Runs a scenario on a cluster of this many servers and clients, and checks at the end that all
/// servers agree. Each run has its own thread, so that all start with the same thread-local state.
pub fn run(
    seed: u64,
    (servers, clients): (u8, u8),
    scenario: impl AsyncFnOnce(&mut Cluster) + Send,
) -> SimResult {
    record_panics();
    record_logs();
    let run = move || {
        getrandom::seed_this_thread(seed);
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()))
            .build()
            .expect("a runtime without I/O can always be built");
        let entered = runtime.enter();
        let trace = Trace::start();
        CURRENT_TRACE.set(Some(trace.clone()));
        let finished = catch_unwind(AssertUnwindSafe(|| {
            runtime.block_on(async {
                let mut cluster = Cluster::boot(seed, trace.clone(), servers, clients).await;
                scenario(&mut cluster).await;
                cluster.check_servers_agree().await;
            });
        }));
        // The hook has already recorded a panic.
        drop(finished);
        let result = SimResult {
            failures: trace.failures(),
            seconds: trace.seconds(),
            events: trace.lines(),
        };
        // Tasks of the cluster are dropped with the runtime, inside its context.
        drop(entered);
        drop(runtime);
        result
    };
    let finished = std::thread::scope(|scope| scope.spawn(run).join());
    finished.expect("panics of a scenario are caught")
}

/// Runs a scenario and asserts that it has no failures. With `TUMEN_TRACE` set, prints all events.
pub fn sim(
    seed: u64,
    size: (u8, u8),
    scenario: impl AsyncFnOnce(&mut Cluster) + Send,
) -> SimResult {
    let result = run(seed, size, scenario);
    let all = std::env::var_os("TUMEN_TRACE").is_some();
    if all || !result.failures.is_empty() {
        let from = if all {
            0
        } else {
            result.events.len().saturating_sub(60)
        };
        eprintln!("{}", result.events[from..].join("\n"));
    }
    assert_eq!(result.failures, [""; 0], "seed {seed}");
    result
}

/// Like [`sim`], but also checks that a second run with the same seed is identical, and that
/// another seed changes the run.
pub fn sim_twice(seed: u64, size: (u8, u8), scenario: impl AsyncFn(&mut Cluster) + Send + Sync) {
    let first = sim(seed, size, &scenario);
    let second = sim(seed, size, &scenario);
    if let Some(difference) = first_difference(&first, &second) {
        panic!("seed {seed}: {difference}");
    }
    let other = sim(seed + 1, size, &scenario);
    assert_ne!(
        first.events, other.events,
        "another seed gives the same run"
    );
}

/// The first difference between two runs.
pub fn first_difference(one: &SimResult, other: &SimResult) -> Option<String> {
    let mut pairs = one.events.iter().zip(&other.events).enumerate();
    if let Some((n, (a, b))) = pairs.find(|(_, (a, b))| a != b) {
        return Some(format!("the runs differ at event {n}:\n{a}\n{b}"));
    }
    let (a, b) = (one.events.len(), other.events.len());
    (a != b).then(|| format!("one run has {a} events, the other {b}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_without_a_run_does_not_hide_log_lines() {
        let log = || tracing::info!("both threads log this");
        let result = sim(1, (1, 0), async |_: &mut Cluster| {
            std::thread::scope(|scope| drop(scope.spawn(log)));
            log();
        });
        let logged = result.events.iter().filter(|e| e.contains("both threads"));
        assert_eq!(logged.count(), 1);
    }
}
