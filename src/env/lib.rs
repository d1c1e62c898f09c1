//! The interfaces to the operating system: clock, randomness, network, files, tasks, metrics, log.
//!
//! **Owns** small object-safe traits with a real and a simulated implementation each, and the
//! supervised [`spawn`].
//!
//! All non-deterministic input of an agent comes through an [`Env`], which `agent::build` creates
//! once. [`real`] uses the operating system. [`sim`] derives everything from a seed: under tokio's
//! paused clock, the same seed gives the same run.

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "tests use tokio's clock and tasks"
    )
)]

mod clock;
mod entropy;
pub mod faults;
pub mod files;
pub mod host;
pub mod net;
pub mod real;
pub mod sim;
pub mod task;
pub mod telemetry;
pub mod tls;

use std::{net::IpAddr, sync::Arc};

pub use clock::{Clock, Elapsed, SteadyClock, timeout, timeout_at};
pub use entropy::Entropy;
pub use files::alloc_fs::AllocFs;
pub use files::disk::{Disk, DiskFile};
pub use files::store::{Store, Stores};
pub use host::Host;
pub use net::{Conn, Datagram, Ends, Listener, Net, Stream};
pub use task::runtime::Runtime;
pub use task::{Task, TaskError, TaskSet, blocking, spawn, spawn_essential};
pub use telemetry::log::LogRing;
pub use telemetry::metrics::Metrics;

use tumen_model::Level;

/// The environment of one agent. Clones share it.
#[derive(Clone)]
pub struct Env {
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub net: Arc<dyn Net>,
    /// For HTTP requests that leave the cluster. The simulation has none.
    pub proxies: Arc<net::outgoing::Proxies>,
    pub disk: Arc<dyn Disk>,
    pub stores: Arc<dyn Stores>,
    pub files: Arc<dyn AllocFs>,
    pub host: Arc<dyn Host>,
    pub metrics: Metrics,
    pub logs: LogRing,
    /// For gossip and the connections between agents.
    pub network_runtime: Runtime,
    /// For requests from outside.
    pub ingress_runtime: Runtime,
    /// For everything else.
    pub main_runtime: Runtime,
    /// Whether CPU-heavy work runs on its own thread. The simulation has one thread only.
    pub threads: bool,
    /// The newest level that the agent supports. The simulation also runs older agents.
    pub level: Level,
}

impl Env {
    /// The environment that the operating system provides.
    pub fn real() -> Self {
        let clock: Arc<dyn Clock> = Arc::new(real::RealClock);
        Self {
            entropy: Arc::new(real::RealEntropy),
            net: Arc::new(real::RealNet::default()),
            proxies: Arc::new(net::outgoing::Proxies::of_process()),
            disk: Arc::new(real::RealDisk::new()),
            stores: Arc::new(real::RealStores),
            files: Arc::new(real::RealAllocFs),
            host: Arc::new(real::RealHost),
            metrics: Metrics::new(clock.clone()),
            logs: LogRing::new(clock.clone()),
            network_runtime: Runtime::default(),
            ingress_runtime: Runtime::default(),
            main_runtime: Runtime::default(),
            threads: true,
            level: Level::NEWEST,
            clock,
        }
    }

    /// [`Env::real`] for an agent of a testnet: it connects from `addr`, and `injector` adds
    /// faults.
    pub fn with_faults(addr: IpAddr, injector: &faults::FaultInjector) -> Self {
        let net = real::RealNet {
            source_addr: Some(addr),
        };
        injector.wrap(Self {
            net: Arc::new(net),
            ..Self::real()
        })
    }

    /// The environment of a single simulated machine. See [`sim::SimWorld`] for several machines.
    pub fn sim(seed: u64) -> Self {
        sim::SimWorld::new(seed).env("sim")
    }

    /// Runs CPU-heavy work, on its own thread if there are [`threads`](Self::threads).
    pub async fn run_cpu_bound<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TaskError> {
        if self.threads {
            blocking(name, work).await
        } else {
            Ok(work())
        }
    }

    /// [`run_cpu_bound`](Self::run_cpu_bound) for work whose memory its input decides: it holds a
    /// permit of `turns` until it ends, also if its caller stops waiting. Without threads it runs
    /// alone anyway, and leaves `turns` alone, which simulations would share.
    pub async fn run_in_turn<T: Send + 'static>(
        &self,
        turns: &'static tokio::sync::Semaphore,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TaskError> {
        if !self.threads {
            return Ok(work());
        }
        let turn = turns.acquire().await;
        blocking(name, move || {
            let _turn = turn;
            work()
        })
        .await
    }
}
