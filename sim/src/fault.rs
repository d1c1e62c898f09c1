//! Faults and other disturbances. Those that do not apply at their time are skipped.

use std::io::ErrorKind;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::invariants::Disruption;
use crate::machine::Machine;
use crate::{membership, secure};

/// Stands for the current leader in place of a machine's name.
pub const LEADER: &str = "leader";

/// With one-way delays below this value, nodes must not be marked down.
pub(crate) const TOLERATED_DELAY_MS: u64 = 80;

/// How long a client is away until its allocations are replaced.
const ABSENCE: Duration = Duration::from_secs(12);

/// Longer than any scenario.
const FOREVER: Duration = Duration::from_secs(1 << 20);

/// A fault or another disturbance of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Delays all traffic between machines, with additional random jitter.
    SlowNetwork {
        delay_ms: u64,
        jitter_ms: u64,
    },
    /// Drops a share of the datagrams.
    PacketLoss {
        percent: u64,
    },
    /// Duplicates a share of the datagrams.
    Duplicate {
        percent: u64,
    },
    Cut {
        a: String,
        b: String,
    },
    CutOneWay {
        from: String,
        to: String,
    },
    Isolate {
        machine: String,
    },
    /// Separates the machines in `side` from all others.
    Partition {
        side: Vec<String>,
    },
    Heal,
    Kill {
        machine: String,
    },
    PowerCut {
        machine: String,
    },
    /// Cuts its power and restores it at once.
    PowerCycle {
        machine: String,
    },
    /// Its disk hangs. After this time its power fails briefly, and then both work again.
    Brownout {
        machine: String,
        ms: u64,
    },
    /// A new leader is elected, and this much later its voters lose power
    /// ([`membership::disputed_election`]).
    DisputedElection {
        us: u64,
    },
    /// An operator transfers leadership, to any server if `to` is `None`.
    Transfer {
        to: Option<String>,
    },
    /// An operator removes a server. If it is running, it joins again.
    Remove {
        machine: String,
    },
    AddServer,
    /// Its disk is lost. It returns as a new server with an empty disk. Skipped unless all other
    /// servers are voters.
    ReplaceDisk {
        machine: String,
    },
    /// A server is cut off from the others for a while, in which a client restarts and reaches no
    /// other. Then the network is healed.
    RestartBehind {
        server: String,
        client: String,
    },
    /// The leader does not hear the other servers for a while. They hear it, and keep following it.
    DeafLeader {
        ms: u64,
    },
    /// A client is cut off until its allocations are replaced, and then returns with them.
    Absence {
        client: String,
    },
    /// An operator takes a client out of a secure cluster ([`secure::remove_client`]).
    RemoveClient {
        client: String,
    },
    /// An operator replaces the key that encrypts the gossip ([`secure::replace_gossip_key`]).
    ReplaceGossipKey,
    /// An open cluster becomes a secure one: this agent gets a certificate ([`secure::secure`]).
    Secure {
        machine: String,
    },
    /// Starts its agent if it is not running.
    Start {
        machine: String,
    },
    /// Restarts its agent with SIGTERM.
    Restart {
        machine: String,
    },
    /// Restarts its agent with the newest version, if it has an older one.
    Upgrade {
        machine: String,
    },
    Pause {
        machine: String,
    },
    Resume {
        machine: String,
    },
    /// Each step of its agent takes this long, as on an overloaded machine.
    Overload {
        machine: String,
        us: u64,
    },
    SlowDisk {
        machine: String,
        ms: u64,
    },
    FullDisk {
        machine: String,
    },
    FailingDisk {
        machine: String,
    },
    /// Offset of its wall clock.
    Clock {
        machine: String,
        seconds: i64,
    },
    /// Kills one of its tasks.
    KillTask {
        machine: String,
        nth: usize,
    },
    /// The next task starts on it fail.
    FailTaskStarts {
        machine: String,
        count: u64,
    },
}

/// Injects a fault.
pub async fn inject(cluster: &mut Cluster, fault: &Fault) {
    cluster.trace.add("fault", format!("{fault:?}"));
    let resolve = |machine: &str| cluster.resolve(machine);
    let ms = Duration::from_millis;
    match fault {
        Fault::SlowNetwork {
            delay_ms,
            jitter_ms,
        } if delay_ms + jitter_ms < TOLERATED_DELAY_MS => {}
        Fault::SlowNetwork { .. }
        | Fault::Overload { .. }
        | Fault::SlowDisk { .. }
        | Fault::FullDisk { .. }
        | Fault::FailingDisk { .. } => cluster
            .invariants
            .disruption_started(Disruption::Everything),
        _ => {}
    }
    match fault {
        Fault::SlowNetwork {
            delay_ms,
            jitter_ms,
        } => {
            cluster.network().slow(ms(*delay_ms), ms(*jitter_ms));
        }
        Fault::PacketLoss { percent } => cluster.network().lose(*percent),
        Fault::Duplicate { percent } => cluster.network().duplicate(*percent),
        Fault::Cut { a, b } => cluster.cut(&resolve(a), &resolve(b)),
        Fault::CutOneWay { from, to } => {
            cluster.cut_one_way(&resolve(from), &resolve(to));
        }
        Fault::Isolate { machine } => cluster.isolate(&resolve(machine)),
        Fault::Partition { side } => {
            for other in cluster
                .machines()
                .map(|m| &m.name)
                .filter(|m| !side.contains(m))
            {
                side.iter().for_each(|one| cluster.cut(one, other));
            }
        }
        Fault::Heal => cluster.heal(),
        Fault::Kill { machine } => cluster.kill(machine).await,
        Fault::PowerCut { machine } => cluster.power_cut(machine).await,
        Fault::PowerCycle { machine } => {
            let machine = resolve(machine);
            cluster.power_cut(&machine).await;
            cluster.start(&machine).await;
        }
        Fault::Brownout {
            machine,
            ms: duration,
        } => {
            let machine = resolve(machine);
            cluster.world().disk(&machine).set_sync_delay(FOREVER);
            cluster.env.clock.sleep(ms(*duration)).await;
            cluster.power_cut(&machine).await;
            cluster.machine(&machine).repair_disk();
            cluster.start(&machine).await;
        }
        Fault::DisputedElection { us } => {
            membership::disputed_election(cluster, Duration::from_micros(*us)).await
        }
        Fault::Transfer { to } => membership::transfer(cluster, to.as_deref()).await,
        Fault::Remove { machine } => membership::remove(cluster, &resolve(machine)).await,
        Fault::AddServer => membership::add(cluster).await,
        Fault::ReplaceDisk { machine } => {
            membership::replace_disk(cluster, &resolve(machine)).await
        }
        Fault::RestartBehind { server, client } => {
            let mut others = cluster.names('s');
            others.retain(|other| other != server);
            for other in &others {
                cluster.cut(server, other);
            }
            // Time for writes that the server does not get, and for reads from it.
            cluster.env.clock.sleep(Duration::from_secs(4)).await;
            // A client that has a choice leaves a server without a leader at its first response.
            for other in &others {
                cluster.cut(client, other);
            }
            restart(cluster, client).await;
            cluster.env.clock.sleep(Duration::from_secs(4)).await;
            cluster.heal();
        }
        Fault::DeafLeader { ms: duration } => {
            let leader = cluster.resolve(LEADER);
            let others = cluster.names('s').into_iter();
            let others: Vec<String> = others.filter(|other| *other != leader).collect();
            for other in &others {
                cluster.cut_one_way(other, &leader);
            }
            cluster.env.clock.sleep(ms(*duration)).await;
            for other in &others {
                cluster.heal_link(other, &leader);
            }
        }
        Fault::Absence { client } => {
            cluster.isolate(client);
            cluster.env.clock.sleep(ABSENCE).await;
            cluster.heal();
        }
        Fault::RemoveClient { client } => secure::remove_client(cluster, client).await,
        Fault::ReplaceGossipKey => secure::replace_gossip_key(cluster).await,
        Fault::Secure { machine } => secure::secure(cluster, machine).await,
        Fault::Start { machine } if cluster.machine(machine).is_up() => {}
        Fault::Start { machine } => cluster.start(machine).await,
        Fault::Restart { machine } => restart(cluster, &resolve(machine)).await,
        Fault::Upgrade { machine } => cluster.machine_mut(machine).upgrade().await,
        Fault::Pause { machine } => cluster.machine(machine).pause(),
        Fault::Resume { machine } => cluster.machine(machine).resume(),
        Fault::Overload { machine, us } => {
            let machine = cluster.machine(&resolve(machine));
            machine.slow_down(Duration::from_micros(*us));
        }
        Fault::SlowDisk { machine, ms: delay } => {
            cluster
                .world()
                .disk(&resolve(machine))
                .set_sync_delay(ms(*delay));
        }
        Fault::FullDisk { machine } => cluster
            .world()
            .disk(&resolve(machine))
            .set_capacity(Some(0)),
        Fault::FailingDisk { machine } => {
            cluster
                .world()
                .disk(&resolve(machine))
                .set_sync_error(Some(ErrorKind::Other));
        }
        Fault::Clock { seconds, .. } if !cluster.context.security.tolerates(*seconds) => {}
        Fault::Clock { machine, seconds } => {
            cluster.invariants.clock_set();
            cluster
                .world()
                .clock(&resolve(machine))
                .set_wall(seconds * 1_000_000_000);
        }
        Fault::KillTask { machine, nth } => cluster.machine(machine).engine.kill(*nth).await,
        Fault::FailTaskStarts { machine, count } => {
            cluster.machine(machine).engine.fail_next_starts(*count)
        }
    }
}

async fn restart(cluster: &mut Cluster, machine: &str) {
    cluster.machine(machine).resume();
    cluster.machine_mut(machine).stop().await;
    cluster.start(machine).await;
}

/// Removes all faults. Agents that have ended are not started.
pub async fn heal_all(cluster: &mut Cluster) {
    cluster.heal();
    cluster.machines().for_each(Machine::repair);
    cluster.invariants.disruption_ended(|_| true);
}

/// Upgrades all agents that have an older version.
pub async fn upgrade_all(cluster: &mut Cluster) {
    let names: Vec<String> = cluster.machines().map(|m| m.name.clone()).collect();
    for name in names {
        cluster.machine_mut(&name).upgrade().await;
    }
}

/// Starts all agents that are not running, and restarts those that have failed or that the others refuse.
pub async fn start_all(cluster: &mut Cluster) {
    let names: Vec<String> = cluster.machines().map(|m| m.name.clone()).collect();
    for name in names {
        let machine = cluster.machine(&name);
        if machine.has_failed() || machine.is_refused() {
            cluster.kill(&name).await;
        }
        if !cluster.machine(&name).is_up() {
            cluster.start(&name).await;
        }
    }
}
