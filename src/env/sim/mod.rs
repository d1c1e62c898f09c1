//! The simulation: machines on one network, under tokio's paused clock.
//!
//! Use it in a `#[tokio::test(start_paused = true)]`. All randomness comes from one seed. Each
//! machine has its own random sequence, so that additional random numbers on one do not change
//! another.

#![allow(
    clippy::disallowed_methods,
    reason = "the pausable clock is the simulation itself"
)]

mod alloc_fs;
mod clock;
mod datagram;
mod disk;
mod entropy;
mod host;
mod net;
mod pipe;
mod store;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;

pub use alloc_fs::SimAllocFs;
pub use clock::SimClock;
pub use disk::SimDisk;
pub use entropy::SimEntropy;
pub use host::SimHost;
pub use net::{SimNet, SimNetwork};
pub use store::SimStore;

use crate::{Clock, Entropy, Env, LogRing, Metrics, Runtime};
use tumen_model::Level;

/// Simulated machines on one network.
#[derive(Clone)]
pub struct SimWorld {
    seed: u64,
    network: SimNetwork,
    clock: Arc<SimClock>,
    clocks: Arc<Mutex<BTreeMap<String, Arc<SimClock>>>>,
    disks: Arc<Mutex<BTreeMap<String, SimDisk>>>,
    files: Arc<Mutex<BTreeMap<String, SimAllocFs>>>,
    stores: Arc<Mutex<BTreeMap<String, SimStore>>>,
}

impl SimWorld {
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            network: SimNetwork::new(seed),
            clock: Arc::new(SimClock::new()),
            clocks: Arc::default(),
            disks: Arc::default(),
            files: Arc::default(),
            stores: Arc::default(),
        }
    }

    /// The network, to inject faults.
    pub fn network(&self) -> &SimNetwork {
        &self.network
    }

    /// The clock of a machine, to set its wall time.
    pub fn clock(&self, machine: &str) -> Arc<SimClock> {
        let mut clocks = self.clocks.lock();
        let new = || Arc::new(self.clock.sibling());
        clocks.entry(machine.to_owned()).or_insert_with(new).clone()
    }

    /// The disk of a machine, which survives restarts of its programs.
    pub fn disk(&self, machine: &str) -> SimDisk {
        let mut disks = self.disks.lock();
        let seed = || SimEntropy::named(self.seed, &format!("disk of {machine}")).u64();
        let disk = disks.entry(machine.to_owned());
        disk.or_insert_with(|| SimDisk::new(seed())).clone()
    }

    /// The allocation directories of a machine, which survive restarts of its programs.
    pub fn files(&self, machine: &str) -> SimAllocFs {
        let mut files = self.files.lock();
        let new = || SimAllocFs::new(self.clock(machine));
        files.entry(machine.to_owned()).or_insert_with(new).clone()
    }

    /// The local store of a machine, which survives restarts of its programs.
    pub fn store(&self, machine: &str) -> SimStore {
        let mut stores = self.stores.lock();
        let new = || SimStore::new(Duration::from_millis(2));
        stores.entry(machine.to_owned()).or_insert_with(new).clone()
    }

    /// The environment of a machine. The same name has the same random sequence.
    pub fn env(&self, machine: &str) -> Env {
        let clock: Arc<dyn Clock> = self.clock(machine);
        Env {
            entropy: Arc::new(SimEntropy::named(self.seed, machine)),
            net: Arc::new(SimNet::new(self.network.clone(), machine)),
            proxies: Arc::default(),
            disk: Arc::new(self.disk(machine)),
            stores: Arc::new(self.store(machine)),
            files: Arc::new(self.files(machine)),
            host: Arc::new(SimHost::new(machine)),
            metrics: Metrics::new(clock.clone()),
            logs: LogRing::new(clock.clone()),
            ingress_runtime: Runtime::default(),
            main_runtime: Runtime::default(),
            network_runtime: Runtime::default(),
            threads: false,
            level: Level::NEWEST,
            clock,
        }
    }
}
