//! Randomness for ids, secrets and jitter.

use std::{ops::Range, time::Duration};

use uuid::Uuid;

/// A source of random bytes; cryptographically secure in the real implementation.
pub trait Entropy: Send + Sync {
    fn fill(&self, bytes: &mut [u8]);

    fn u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// A random UUID (version 4).
    fn uuid(&self) -> Uuid {
        let mut bytes = [0; 16];
        self.fill(&mut bytes);
        uuid::Builder::from_random_bytes(bytes).into_uuid()
    }

    /// A new RSA key of 2048 bits (PKCS#8). It takes up to a second of CPU time.
    fn rsa_key(&self) -> Vec<u8>;

    /// A number in `range`, or its start if the range is empty.
    fn range(&self, range: Range<u64>) -> u64 {
        let width = range.end.saturating_sub(range.start);
        if width == 0 {
            return range.start;
        }
        // The high half of a 128-bit product; the bias is below width / 2^64.
        let scaled = (u128::from(self.u64()) * u128::from(width)) >> 64;
        range.start + scaled as u64
    }

    /// A duration from zero up to `max`, exclusive.
    fn jitter(&self, max: Duration) -> Duration {
        Duration::from_nanos(self.range(0..u64::try_from(max.as_nanos()).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use crate::Env;

    #[test]
    fn range_returns_all_numbers_in_the_range_and_no_others() {
        let entropy = Env::sim(3).entropy;
        let drawn: Vec<u64> = (0..200).map(|_| entropy.range(5..8)).collect();
        assert!(drawn.iter().all(|n| (5..8).contains(n)));
        assert!(drawn.contains(&5) && drawn.contains(&7));
        assert_eq!(entropy.range(4..4), 4);
    }

    #[test]
    fn uuid_is_version_four() {
        assert_eq!(Env::sim(3).entropy.uuid().get_version_num(), 4);
    }
}
