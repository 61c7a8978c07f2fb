//! A hash map for the look-ups that each batch needs. Unlike a B-tree, it touches few cache lines and allocates only
//! to grow.
//!
//! Its hash has no random key, so a simulation repeats. A client could therefore choose keys that collide. Use it only
//! for keys that the cluster chooses, or that begin with a secret.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};

/// A map whose keys consist of ids and numbers.
pub type IdMap<K, V> = HashMap<K, V, BuildHasherDefault<IdHasher>>;
/// A set of such keys.
pub type IdSet<K> = HashSet<K, BuildHasherDefault<IdHasher>>;

/// Mixes each word into the state with one multiplication.
#[derive(Clone, Copy, Debug, Default)]
pub struct IdHasher(u64);

/// 2⁶⁴ divided by the golden ratio.
const MULTIPLIER: u128 = 0x9e37_79b9_7f4a_7c15;

impl Hasher for IdHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            let product = u128::from(self.0 ^ u64::from_le_bytes(word)) * MULTIPLIER;
            self.0 = product as u64 ^ (product >> 64) as u64;
        }
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use std::hash::BuildHasher;

    use super::*;

    /// A shard has every n-th partition of a topic.
    #[test]
    fn evenly_spaced_partitions_spread_over_the_buckets() {
        for step in [1, 16, 64, 1024] {
            let bucket = |index: i32| BuildHasherDefault::<IdHasher>::new().hash_one(([7u8; 16], index * step)) % 1024;
            assert!((0..1024).map(bucket).collect::<IdSet<_>>().len() > 500, "{step}");
        }
    }
}
