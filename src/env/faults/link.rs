//! Decides which data between two machines is lost, duplicated or delayed. No I/O.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Entropy;

/// The first retransmission timeout of a stream; it doubles with every loss.
const RETRANSMIT_AFTER: Duration = Duration::from_millis(200);
/// The maximum number of times in a row that a piece of a stream is lost.
const LOSSES_MAX: u32 = 6;
/// The additional delay of a reordered datagram.
const REORDER_DELAY: Duration = Duration::from_millis(50);

/// One direction between two machines. The default has no faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Link {
    /// Nothing arrives.
    pub cut: bool,
    pub delay: Duration,
    /// The maximum additional delay, which is random for each piece.
    pub jitter: Duration,
    /// Probabilities from 0 to 1. Only datagrams are duplicated or reordered.
    pub loss: f64,
    pub duplicate: f64,
    pub reorder: f64,
}

impl Link {
    /// Whether the link has no faults.
    pub fn is_healthy(&self) -> bool {
        *self == Self::default()
    }

    /// The faults of both links together.
    pub fn combine(self, other: Self) -> Self {
        let either = |a: f64, b: f64| 1.0 - (1.0 - a) * (1.0 - b);
        Self {
            cut: self.cut || other.cut,
            delay: self.delay + other.delay,
            jitter: self.jitter + other.jitter,
            loss: either(self.loss, other.loss),
            duplicate: either(self.duplicate, other.duplicate),
            reorder: either(self.reorder, other.reorder),
        }
    }

    /// The delay of each copy of a datagram; empty if it is lost.
    pub(super) fn datagram_delays(&self, entropy: &dyn Entropy) -> Vec<Duration> {
        if self.cut || happens(self.loss, entropy) {
            return Vec::new();
        }
        let copies = 1 + usize::from(happens(self.duplicate, entropy));
        let late = |_| {
            let reordered = happens(self.reorder, entropy);
            let more = if reordered {
                REORDER_DELAY
            } else {
                Duration::ZERO
            };
            self.latency(entropy) + more
        };
        (0..copies).map(late).collect()
    }

    /// The delay of a piece of a stream, including retransmissions.
    pub(super) fn stream_delay(&self, entropy: &dyn Entropy) -> Duration {
        let lost = (0..LOSSES_MAX).take_while(|_| happens(self.loss, entropy));
        let again: Duration = lost.map(|n| RETRANSMIT_AFTER * 2u32.pow(n)).sum();
        again + self.latency(entropy)
    }

    fn latency(&self, entropy: &dyn Entropy) -> Duration {
        self.delay + entropy.jitter(self.jitter)
    }
}

fn happens(probability: f64, entropy: &dyn Entropy) -> bool {
    const PARTS: f64 = 1e9;
    // Healthy links must not use up random numbers.
    probability > 0.0 && (entropy.range(0..PARTS as u64) as f64) < probability * PARTS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Env;

    const MS: Duration = Duration::from_millis(1);

    /// The delays of 1,000 datagrams.
    fn datagrams(link: Link) -> Vec<Vec<Duration>> {
        let entropy = Env::sim(1).entropy;
        (0..1000).map(|_| link.datagram_delays(&*entropy)).collect()
    }

    #[test]
    fn a_healthy_link_delivers_everything_and_a_cut_one_nothing() {
        let good = datagrams(Link::default());
        assert!(good.iter().all(|copies| *copies == [Duration::ZERO]));
        let cut = Link {
            cut: true,
            ..Link::default()
        };
        assert!(datagrams(cut).iter().all(Vec::is_empty));
        assert!(Link::default().is_healthy() && !cut.is_healthy());
    }

    #[test]
    fn faults_occur_with_the_given_probabilities() {
        let link = Link {
            delay: 80 * MS,
            jitter: 20 * MS,
            loss: 0.2,
            duplicate: 0.1,
            reorder: 0.1,
            ..Link::default()
        };
        let all = datagrams(link);
        let with = |n| all.iter().filter(|copies| copies.len() == n).count();
        assert!((150..250).contains(&with(0)), "{} lost", with(0));
        assert!((50..110).contains(&with(2)), "{} twice", with(2));
        let late: Vec<_> = all.iter().flatten().collect();
        assert!(late.iter().all(|d| **d >= 80 * MS && **d < 150 * MS));
        let overtaken = late.iter().filter(|d| ***d >= 130 * MS).count();
        assert!((50..130).contains(&overtaken), "{overtaken} overtaken");
    }

    #[test]
    fn loss_delays_a_stream() {
        let entropy = Env::sim(1).entropy;
        let link = |loss| Link {
            loss,
            ..Link::default()
        };
        assert_eq!(link(0.0).stream_delay(&*entropy), Duration::ZERO);
        assert_eq!(link(1.0).stream_delay(&*entropy), RETRANSMIT_AFTER * 63);
        let late = (0..1000).filter(|_| link(0.3).stream_delay(&*entropy) >= RETRANSMIT_AFTER);
        assert!((240..360).contains(&late.count()));
    }

    #[test]
    fn faults_are_combined() {
        let slow = Link {
            delay: 10 * MS,
            loss: 0.5,
            ..Link::default()
        };
        let cut = Link {
            cut: true,
            ..Link::default()
        };
        let both = slow.combine(slow).combine(cut);
        assert_eq!((both.delay, both.loss, both.cut), (20 * MS, 0.75, true));
        assert_eq!(slow.combine(Link::default()), slow);
    }
}
