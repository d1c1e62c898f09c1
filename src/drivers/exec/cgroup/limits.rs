//! What a task may use, in the units of cgroups.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use super::trees::Controllers;
use crate::TaskResources;
use crate::exec::fingerprint::find_program;
use tumen_env::real::host_files;
use tumen_env::{Clock, timeout};

/// The range of CPU shares in version 1.
const SHARES: (u32, u32) = (2, 262_144);
/// The first runc with [`Curve::Quadratic`].
const QUADRATIC_SINCE: [u32; 3] = [1, 3, 2];
/// How long `runc --version` may take.
const RUNC_MAX: Duration = Duration::from_secs(10);

/// What a task may use; `None` is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Limits {
    pub(super) cpu: Option<Cpu>,
    pub(super) memory: Option<Memory>,
}

/// The share of CPU time, for each version of cgroups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cpu {
    pub(super) shares: u32,
    pub(super) weight: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Memory {
    pub(super) max_bytes: u64,
    /// What is kept for the task when the machine has little.
    pub(super) reserved_bytes: u64,
}

impl Limits {
    pub(super) fn of(resources: &TaskResources, curve: Curve) -> Self {
        let bytes = |mb: u32| u64::from(mb) << 20;
        let shares = resources.cpu_mhz.clamp(SHARES.0, SHARES.1);
        let memory = Memory {
            max_bytes: bytes(resources.memory_mb.max(resources.memory_max_mb)),
            reserved_bytes: bytes(resources.memory_mb),
        };
        Self {
            cpu: Some(Cpu {
                shares,
                weight: curve.weight(shares),
            }),
            memory: Some(memory).filter(|memory| memory.max_bytes > 0),
        }
    }

    /// Those that the controllers can enforce.
    pub(super) fn within(self, controllers: Controllers) -> Self {
        Self {
            cpu: self.cpu.filter(|_| controllers.cpu),
            memory: self.memory.filter(|_| controllers.memory),
        }
    }
}

/// How shares become the weights of version 2, from 1 to 10,000. Docker takes only shares and leaves
/// this to runc, so processes follow the installed runc: the same `cpu` is then the same weight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Curve {
    Linear,
    /// A parabola between the logarithms, which also maps the default of 1024 to that of 100.
    #[default]
    Quadratic,
}

impl Curve {
    /// For the output of `runc --version`.
    pub(super) fn of_runc(output: &str) -> Option<Self> {
        let version = output.strip_prefix("runc version ")?;
        let mut numbers = version.split(|c: char| !c.is_ascii_digit());
        let mut next = || numbers.next()?.parse::<u32>().ok();
        Some(if [next()?, next()?, next()?] < QUADRATIC_SINCE {
            Self::Linear
        } else {
            Self::Quadratic
        })
    }

    fn weight(self, shares: u32) -> u32 {
        let weight = match self {
            Self::Linear => {
                let part = f64::from(shares - SHARES.0) * 9_999.0 / f64::from(SHARES.1 - SHARES.0);
                1.0 + part.floor()
            }
            Self::Quadratic => {
                let bits = f64::from(shares).log2();
                10f64.powf((bits - 1.0) * (bits + 126.0) / 612.0).ceil()
            }
        };
        weight as u32
    }
}

/// The installed runc. It is asked for its version again only after it was replaced.
#[derive(Default)]
pub(in crate::exec) struct Runc(Mutex<Option<((PathBuf, SystemTime), Curve)>>);

impl Runc {
    /// `None` if there is no runc that tells its version.
    pub(super) async fn curve(&self, clock: &dyn Clock) -> Option<Curve> {
        let program = find_program("runc")?;
        let modified = host_files::metadata(&program).ok()?.modified().ok()?;
        let file = (program, modified);
        let last = self.0.lock().clone();
        if let Some((_, curve)) = last.filter(|(last, _)| *last == file) {
            return Some(curve);
        }
        let mut command = Command::new(&file.0);
        command
            .arg("--version")
            .stdin(Stdio::null())
            .kill_on_drop(true);
        let output = timeout(clock, RUNC_MAX, command.output())
            .await
            .ok()?
            .ok()?;
        let curve = Curve::of_runc(&String::from_utf8_lossy(&output.stdout))?;
        *self.0.lock() = Some((file, curve));
        Some(curve)
    }
}
