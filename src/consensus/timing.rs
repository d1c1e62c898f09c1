//! Raft's heartbeat and election timeouts, chosen by how long this machine's disk takes to sync and
//! how far away the other servers are.
//!
//! A candidate and its voters each sync a vote within one election timeout. On a disk whose sync
//! takes more than about three quarters of that, no leader is ever elected. The disk is measured
//! once, at start.
//!
//! [`distance`](super::distance) keeps measuring the round trips, and [`Timing`] stretches the timers
//! when an election would not end within its timeout.

use std::{io, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;

use super::runtime::Slowdown;
use tumen_env::Env;
use tumen_env::files::disk::Open;

/// How many syncs are measured.
const SYNCS: usize = 20;

/// The measurement ends after this time, even with fewer syncs: on such a slow disk a few are
/// enough.
const MEASURE_TIME_MAX: Duration = Duration::from_millis(500);

/// The timers become at most this many times longer.
pub const SLOWDOWN_MAX: u32 = 10;

/// The shortest election timeout is at least so many round trips to the farthest server: one for the
/// pre-vote, one for the vote, and one in reserve.
const ROUND_TRIPS_PER_ELECTION: u32 = 3;

/// How many round trips a request takes that must first open a connection: TCP, the handshake, the
/// request itself, and one in reserve.
const ROUND_TRIPS_TO_CONNECT: u32 = 4;

/// Raft's timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timers {
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
}

impl Timers {
    const fn of(heartbeat_ms: u64, min_ms: u64, max_ms: u64) -> Self {
        Self {
            heartbeat: Duration::from_millis(heartbeat_ms),
            election_min: Duration::from_millis(min_ms),
            election_max: Duration::from_millis(max_ms),
        }
    }

    /// The timers for a disk whose slowest sync took this long.
    pub fn for_sync(slowest: Duration) -> Self {
        match slowest.as_millis() {
            0..=20 => Self::of(100, 300, 600),
            21..=60 => Self::of(100, 500, 1000),
            _ => Self::of(200, 1000, 2000),
        }
    }

    /// Measures small synced writes in `dir`, which must exist.
    pub(super) async fn measure(env: &Env, dir: &Path) -> io::Result<Self> {
        let path = dir.join("sync.tmp");
        let file = env.disk.open(&path, Open::Truncate).await?;
        file.write_and_sync(0, Bytes::from_static(&[0; 4096]))
            .await?;
        let start = env.clock.now();
        let mut slowest = Duration::ZERO;
        for n in 0..SYNCS {
            let before = env.clock.now();
            let offset = (n % 8) as u64 * 512;
            file.write_and_sync(offset, Bytes::from_static(&[1; 512]))
                .await?;
            slowest = slowest.max(env.clock.now() - before);
            if env.clock.now() - start > MEASURE_TIME_MAX {
                break;
            }
        }
        drop(file);
        env.disk.remove(&path).await?;
        let timers = Self::for_sync(slowest);
        let (sync_ms, election_ms) = (slowest.as_millis(), timers.election_min.as_millis());
        if sync_ms > 60 {
            tracing::warn!(
                target: "raft", sync_ms, election_ms,
                "slow disk: election timeout raised"
            );
        } else {
            tracing::debug!(target: "raft", sync_ms, election_ms, "disk sync time measured");
        }
        Ok(timers)
    }

    /// Timers that are so many times longer.
    fn stretched(self, times: u32) -> Self {
        Self {
            heartbeat: self.heartbeat * times,
            election_min: self.election_min * times,
            election_max: self.election_max * times,
        }
    }

    /// How many times longer the timers must be for servers with this round trip.
    fn slowdown_for(self, round_trip: Duration) -> f64 {
        (round_trip * ROUND_TRIPS_PER_ELECTION).div_duration_f64(self.election_min)
    }
}

/// The current timers of one server. Clones share them.
#[derive(Clone)]
pub(super) struct Timing {
    /// The timers that openraft was started with.
    base: Timers,
    slowdown: Slowdown,
    slowdown_min: u32,
    /// To the farthest server.
    round_trip: Arc<Mutex<Duration>>,
}

impl Timing {
    /// `multiplier`: the timers are at least this many times longer than `base`.
    pub(super) fn new(base: Timers, multiplier: u32) -> Self {
        let slowdown_min = multiplier.clamp(1, SLOWDOWN_MAX);
        Self {
            base,
            slowdown: Slowdown::new(slowdown_min),
            slowdown_min,
            round_trip: Arc::default(),
        }
    }

    pub(super) fn base(&self) -> Timers {
        self.base
    }

    pub(super) fn slowdown(&self) -> &Slowdown {
        &self.slowdown
    }

    pub(super) fn timers(&self) -> Timers {
        self.base.stretched(self.slowdown.get())
    }

    /// The round trip to the farthest server; zero until it is known.
    pub(super) fn round_trip(&self) -> Duration {
        *self.round_trip.lock()
    }

    /// The longest time since the last answer of a server that responds: heartbeats follow each other
    /// with at least a round trip between them, and the answer takes another one.
    pub(super) fn contact_max(&self) -> Duration {
        self.timers().heartbeat * 3 + self.round_trip() * 2
    }

    /// The timeout of a request to another server, given the one that suits servers next to each
    /// other.
    pub(super) fn with_distance(&self, nearby: Duration) -> Duration {
        nearby + self.round_trip() * ROUND_TRIPS_TO_CONNECT
    }

    /// Lets the timers follow a new round trip to the farthest server.
    pub(super) fn follow(&self, round_trip: Duration) {
        *self.round_trip.lock() = round_trip;
        let current = self.slowdown.get();
        let needed = self.base.slowdown_for(round_trip);
        // The margin keeps a round trip that varies from changing the timers again and again.
        if needed > f64::from(current) || needed + 1.5 <= f64::from(current) {
            let whole = (needed.ceil() as u32).clamp(self.slowdown_min, SLOWDOWN_MAX);
            if whole != current {
                self.slowdown.set(whole);
                let election_ms = self.timers().election_min.as_millis();
                let round_trip_ms = round_trip.as_millis();
                tracing::debug!(
                    target: "raft", round_trip_ms, election_ms,
                    "Raft's timers follow the distance between the servers"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::sim::SimWorld;

    #[test]
    fn timers_follow_the_round_trip() {
        let ms = Duration::from_millis;
        let heartbeat = |timing: &Timing| timing.timers().heartbeat.as_millis();
        let timing = Timing::new(Timers::for_sync(ms(1)), 1);
        let followed = [1, 99, 101, 250, 210, 201, 160, 140, 2, 30_000].map(|round_trip| {
            timing.follow(ms(round_trip));
            heartbeat(&timing)
        });
        assert_eq!(
            followed,
            [100, 100, 200, 300, 300, 300, 300, 200, 100, 1000]
        );
        assert_eq!(timing.with_distance(ms(400)), ms(120_400));

        let patient = Timing::new(Timers::for_sync(ms(1)), 5);
        assert_eq!(heartbeat(&patient), 500);
        patient.follow(ms(590));
        assert_eq!(heartbeat(&patient), 600);
        patient.follow(ms(1));
        assert_eq!(heartbeat(&patient), 500);
        assert_eq!(heartbeat(&Timing::new(patient.base(), 0)), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_disks_get_slow_timers() {
        for (sync_ms, election_ms) in [(1, 300), (40, 500), (100, 1000)] {
            let world = SimWorld::new(1);
            let env = world.env("a");
            env.disk.create_dir_all(Path::new("/raft")).await.unwrap();
            world
                .disk("a")
                .set_sync_delay(Duration::from_millis(sync_ms));
            let timers = Timers::measure(&env, Path::new("/raft")).await.unwrap();
            assert_eq!(timers.election_min, Duration::from_millis(election_ms));
            assert!(world.disk("a").files().is_empty());
        }
    }
}
