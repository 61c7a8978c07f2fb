//! The keys and values of a workload. A value begins with the record's number, which tells its producer and due time.

use std::path::PathBuf;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

pub(super) const NUMBER_BYTES: usize = size_of::<u64>();
/// The OpenMessaging Benchmark has as many keys, of the same length.
const KEYS: usize = 10_000;
const KEY_BYTES: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOrder {
    None,
    RoundRobin,
    Random,
}

impl KeyOrder {
    pub(super) const ALL: [Self; 3] = [Self::None, Self::RoundRobin, Self::Random];

    /// Its name in workload files.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NO_KEY",
            Self::RoundRobin => "KEY_ROUND_ROBIN",
            Self::Random => "RANDOM_NANO",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// Every value is this file's content.
    File(PathBuf),
    /// There are `count` values. This share of each is random, and the rest is zero.
    Random { ratio: f64, count: usize },
}

impl Payload {
    /// Random values, and so many that a codec finds few repetitions in a batch.
    #[must_use]
    pub fn incompressible(value_bytes: usize) -> Self {
        Self::Random { ratio: 1.0, count: ((8 << 20) / value_bytes.max(1)).max(2) }
    }
}

/// The keys and values from which producers choose.
pub struct Records {
    keys: Vec<[u8; KEY_BYTES]>,
    values: Vec<u8>,
    value_bytes: usize,
}

impl Records {
    /// Records that all have this value, apart from their numbers.
    #[must_use]
    pub fn of_value(value: Vec<u8>) -> Self {
        let mut random = SmallRng::seed_from_u64(0);
        let keys = (0..KEYS).map(|_| std::array::from_fn(|_| random.random_range(b'a'..=b'z'))).collect();
        Self { keys, value_bytes: value.len(), values: value }
    }

    /// See [`Payload::Random`].
    #[must_use]
    pub fn random(value_bytes: usize, ratio: f64, count: usize) -> Self {
        let mut random = SmallRng::seed_from_u64(1);
        let mut values = vec![0_u8; value_bytes * count];
        for value in values.chunks_mut(value_bytes) {
            random.fill(&mut value[..(value_bytes as f64 * ratio) as usize]);
        }
        Self { value_bytes, ..Self::of_value(values) }
    }

    /// The key of a producer's next record. `turn` rises by one with each.
    pub(super) fn key(&self, order: KeyOrder, turn: u64, random: &mut SmallRng) -> Option<&[u8]> {
        match order {
            KeyOrder::None => None,
            KeyOrder::RoundRobin => Some(&self.keys[turn as usize % KEYS]),
            KeyOrder::Random => Some(&self.keys[random.random_range(0..KEYS)]),
        }
    }

    /// Replaces `value` with that of record `number`.
    pub(super) fn write_value(&self, number: u64, random: &mut SmallRng, value: &mut Vec<u8>) {
        let start = random.random_range(0..self.values.len() / self.value_bytes) * self.value_bytes;
        value.clear();
        value.extend_from_slice(&number.to_be_bytes());
        value.extend_from_slice(&self.values[start + NUMBER_BYTES..start + self.value_bytes]);
    }

    /// `None` if no producer of the workload can have sent this value.
    pub(super) fn number_of(&self, value: &[u8]) -> Option<u64> {
        value.first_chunk().filter(|_| value.len() == self.value_bytes).map(|bytes| u64::from_be_bytes(*bytes))
    }
}
