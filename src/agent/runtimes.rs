//! Starts and stops the threads of an agent's [runtimes](Runtime).

use std::io;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime as Tokio};

use super::config::Config;
use tumen_env::{Env, Runtime, real};

/// The maximum number of threads for blocking work: short file operations of logs and allocations.
/// With more, a burst of task starts would create many threads, which cost memory.
const BLOCKING_THREADS_MAX: usize = 8;
/// How long the process waits for blocking work before it exits.
const BLOCKING_SHUTDOWN_MAX: Duration = Duration::from_secs(5);

pub(super) struct Runtimes {
    main: Tokio,
    network: Tokio,
    ingress: Option<Tokio>,
}

impl Runtimes {
    pub(super) fn start(config: &Config) -> io::Result<Self> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let client = config.client.as_ref();
        let has_ingress = client.is_some_and(|client| !client.ingress.entry_points.is_empty());
        // First, so that its threads keep the priority of the tasks that they serve. With a higher one
        // they interrupt those for every packet, which costs a quarter of the throughput.
        let ingress = has_ingress.then(|| builder(cores).thread_name("ingress").build());
        // Without the permission the agent runs like any other process.
        drop(real::raise_priority());
        Ok(Self {
            main: builder(cores.min(4))
                .max_blocking_threads(BLOCKING_THREADS_MAX)
                .build()?,
            network: builder(1)
                .thread_name("network")
                .on_thread_start(|| drop(real::raise_network_thread_priority()))
                .build()?,
            ingress: ingress.transpose()?,
        })
    }

    /// `env` with its tasks on these runtimes.
    pub(super) fn attach(&self, env: Env) -> Env {
        Env {
            main_runtime: Runtime::new(self.main.handle()),
            network_runtime: Runtime::new(self.network.handle()),
            ingress_runtime: Runtime::new(self.ingress.as_ref().unwrap_or(&self.main).handle()),
            ..env
        }
    }

    pub(super) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.main.block_on(future)
    }

    pub(super) fn shut_down(self) {
        for runtime in self.ingress.into_iter().chain([self.main, self.network]) {
            runtime.shutdown_timeout(BLOCKING_SHUTDOWN_MAX);
        }
    }
}

fn builder(threads: usize) -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads).enable_all();
    builder
}
