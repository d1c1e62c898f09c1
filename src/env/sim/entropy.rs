//! Seeded randomness, with a sequence for each machine.

use parking_lot::Mutex;
use rand::{RngCore, SeedableRng, rngs::StdRng};
use sha2::{Digest, Sha256};

use crate::Entropy;

/// A seeded random number generator.
pub struct SimEntropy(Mutex<StdRng>);

impl SimEntropy {
    /// The random sequence that `seed` and `name` determine.
    pub fn named(seed: u64, name: &str) -> Self {
        let hash = Sha256::new()
            .chain_update(seed.to_le_bytes())
            .chain_update(name)
            .finalize();
        Self(Mutex::new(StdRng::from_seed(hash.into())))
    }
}

impl Entropy for SimEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().fill_bytes(bytes);
    }

    /// Always the same key, because the search for one would take most of a simulation's time.
    fn rsa_key(&self) -> Vec<u8> {
        include_bytes!("rsa.pk8").to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_and_name_determine_the_sequence() {
        let draw = |seed, name| SimEntropy::named(seed, name).u64();
        assert_eq!(draw(1, "a"), draw(1, "a"));
        assert_ne!(draw(1, "a"), draw(1, "b"));
        assert_ne!(draw(1, "a"), draw(2, "a"));
    }
}
