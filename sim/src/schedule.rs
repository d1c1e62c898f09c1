//! Schedules of faults, drawn from a seed.
//!
//! A schedule is drawn before the run and names its machines, so that steps can be removed without
//! changing the others.

use std::fmt;
use std::time::Duration;

use tumen_env::Entropy;

use crate::fault::{Fault, LEADER, TOLERATED_DELAY_MS};

/// A fault, and the delay after the previous one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub after: Duration,
    pub fault: Fault,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "after {:.3} s: {:?}",
            self.after.as_secs_f64(),
            self.fault
        )
    }
}

/// Draws a schedule of faults. Each seed uses only some kinds of faults, because all kinds together
/// would hide some bugs.
pub fn plan(rng: &dyn Entropy, servers: u8, clients: u8) -> Vec<Step> {
    let kinds = Kinds::draw(rng);
    let steps = 4 + rng.range(0..12);
    let step = |_| {
        // Some pauses are long enough for an unresponsive node to be marked down.
        let longest = [150, 2_500, 2_500, 2_500, 15_000][rng.range(0..5) as usize];
        Step {
            after: Duration::from_millis(rng.range(0..longest)),
            fault: kinds.fault(rng, servers, clients),
        }
    };
    (0..steps).map(step).collect()
}

/// Adds a change of each machine to a schedule, at random places.
pub fn add_for_each(
    steps: &mut Vec<Step>,
    rng: &dyn Entropy,
    (servers, clients): (u8, u8),
    change: impl Fn(String) -> Fault,
) {
    let servers = (1..=servers).map(|n| format!("s{n}"));
    let clients = (1..=clients).map(|n| format!("c{n}"));
    for machine in servers.chain(clients) {
        let step = Step {
            after: Duration::from_millis(rng.range(0..2_500)),
            fault: change(machine),
        };
        steps.insert(rng.range(0..steps.len() as u64 + 1) as usize, step);
    }
}

/// The kinds of faults that a seed uses.
struct Kinds(Vec<u64>);

const KINDS: u64 = 34;
const REMOVE: u64 = 28;
const REPLACE_DISK: u64 = 29;

impl Kinds {
    fn draw(rng: &dyn Entropy) -> Self {
        let count = [1, 2, 4, 8, 16][rng.range(0..5) as usize];
        let mut kinds: Vec<u64> = (0..count).map(|_| rng.range(0..KINDS)).collect();
        // Acknowledged writes may be lost if an operator removes a healthy server while another one
        // has lost its disk.
        if kinds.contains(&REPLACE_DISK) {
            kinds.retain(|kind| *kind != REMOVE);
        }
        Self(kinds)
    }

    fn fault(&self, rng: &dyn Entropy, servers: u8, clients: u8) -> Fault {
        let server = || match rng.range(0..3) {
            0 => LEADER.to_owned(),
            _ => format!("s{}", 1 + rng.range(0..servers.into())),
        };
        let client = || format!("c{}", 1 + rng.range(0..clients.into()));
        // Half of the faults hit servers, although there are usually more clients.
        let machine = || {
            if rng.range(0..2) == 0 {
                server()
            } else {
                client()
            }
        };
        // A quarter of the steps repair something.
        if rng.range(0..4) == 0 {
            let machine = machine();
            return match rng.range(0..3) {
                0 => Fault::Heal,
                1 => Fault::Resume { machine },
                _ => Fault::Start { machine },
            };
        }
        let kind = self.0[rng.range(0..self.0.len() as u64) as usize];
        match kind {
            0 => {
                let longest = [TOLERATED_DELAY_MS / 2, 200][rng.range(0..2) as usize];
                Fault::SlowNetwork {
                    delay_ms: rng.range(0..longest),
                    jitter_ms: rng.range(0..longest),
                }
            }
            1 => Fault::PacketLoss {
                percent: rng.range(1..40),
            },
            2 => Fault::Duplicate {
                percent: rng.range(1..50),
            },
            3 => Fault::Cut {
                a: machine(),
                b: server(),
            },
            4 => Fault::CutOneWay {
                from: machine(),
                to: server(),
            },
            5 => Fault::CutOneWay {
                from: server(),
                to: machine(),
            },
            6 => Fault::Isolate { machine: machine() },
            7 => {
                let all = (1..=servers).map(|n| format!("s{n}"));
                let all = all.chain((1..=clients).map(|n| format!("c{n}")));
                Fault::Partition {
                    side: all.filter(|_| rng.range(0..2) == 0).collect(),
                }
            }
            8 | 9 => Fault::Kill { machine: machine() },
            10 => Fault::PowerCut { machine: machine() },
            11 => Fault::Restart { machine: machine() },
            12 => Fault::Pause { machine: machine() },
            13 => Fault::Overload {
                machine: machine(),
                us: rng.range(100..5_000),
            },
            14 => Fault::SlowDisk {
                machine: machine(),
                ms: rng.range(1..150),
            },
            15 if rng.range(0..2) == 0 => Fault::FullDisk { machine: server() },
            15 => Fault::FailingDisk { machine: server() },
            16 => Fault::Clock {
                machine: machine(),
                // Shorter than all deadlines in the state: a deadline that a wrong clock skips is
                // never met.
                seconds: rng.range(0..480).cast_signed() - 240,
            },
            17 => Fault::KillTask {
                machine: client(),
                nth: rng.range(0..8) as usize,
            },
            18 | 19 => Fault::PowerCycle { machine: server() },
            20 => Fault::FailTaskStarts {
                machine: client(),
                count: rng.range(1..4),
            },
            21 | 22 => Fault::Brownout {
                machine: LEADER.to_owned(),
                ms: rng.range(1..400),
            },
            23 | 24 => Fault::DisputedElection {
                us: [0, rng.range(0..3_000)][rng.range(0..2) as usize],
            },
            25 => Fault::Transfer {
                to: (rng.range(0..2) == 0).then(server),
            },
            26 => Fault::AddServer,
            27 => Fault::RestartBehind {
                server: format!("s{}", 1 + rng.range(0..servers.into())),
                client: client(),
            },
            REMOVE => Fault::Remove { machine: server() },
            30 => Fault::DeafLeader {
                ms: rng.range(2_000..15_000),
            },
            31 => Fault::Absence { client: client() },
            32 => Fault::RemoveClient { client: client() },
            33 => Fault::ReplaceGossipKey,
            _ => Fault::ReplaceDisk { machine: server() },
        }
    }
}
