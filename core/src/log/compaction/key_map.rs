//! Where each key was last written, in a bounded amount of memory.

use siphasher::sip128::{Hasher128, SipHasher13};
use std::cell::Cell;
use std::hash::Hasher;

use crate::base::Offset;
use crate::record::{KeyedRecord, PayloadError, RecordStream};

/// A key's 128-bit hash, and the complement of its offset. Colliding keys would count as one, but an attacker needs the
/// random seed to construct them.
///
/// A free slot is all zeros, so the pages of a large map take no memory until they get a key.
type Slot = [u64; 3];

const FREE: Slot = [0; 3];
const LOOKUPS_PER_PAUSE: u8 = 64;
/// The records whose slots are fetched from memory together.
const GROUP_RECORDS: usize = 32;

#[derive(Clone, Copy, Debug)]
pub(super) struct KeyHash([u64; 2]);

/// All that a cleaning needs of a record to decide on it.
#[derive(Clone, Copy, Debug)]
pub(super) struct HashedRecord {
    pub(super) offset_delta: i32,
    pub(super) key: Option<KeyHash>,
    pub(super) has_value: bool,
}

/// Maps keys to their last offsets, within a memory limit.
#[derive(Debug)]
pub struct KeyMap {
    seed: (u64, u64),
    slots: Vec<Slot>,
    keys: usize,
    keys_max: usize,
    end: Offset,
    pause: fn(),
    lookups: Cell<u8>,
}

impl KeyMap {
    /// Bytes that a key takes.
    pub const SLOT_BYTES: usize = size_of::<Slot>();

    /// The size of a map that takes so many keys.
    #[must_use]
    #[expect(clippy::cast_precision_loss, clippy::cast_sign_loss, clippy::cast_possible_truncation, reason = "a share")]
    pub fn bytes_for(keys: u64, load: f64) -> usize {
        // Lookups in a fuller map are slow.
        let slots = (keys.saturating_add(2) as f64 / load.clamp(0.0, 0.75)) as usize;
        slots.saturating_mul(Self::SLOT_BYTES)
    }

    /// An empty map of `bytes_max`. It never grows, because it would then hold two tables. It is full when the share
    /// `load` (`log.cleaner.io.buffer.load.factor`) is in use, but takes at least one key. `seed` must be random.
    #[must_use]
    pub fn new(bytes_max: usize, load: f64, seed: (u64, u64)) -> Self {
        let slots_max = (bytes_max / Self::SLOT_BYTES).max(2);
        #[expect(
            clippy::cast_precision_loss,
            clippy::cast_sign_loss,
            clippy::cast_possible_truncation,
            reason = "a share"
        )]
        let keys_max = (slots_max as f64 * load.clamp(0.0, 0.95)) as usize;
        let slots = vec![FREE; slots_max];
        Self { seed, slots, keys: 0, keys_max: keys_max.max(1), end: Offset(0), pause: || (), lookups: Cell::new(0) }
    }

    /// Calls `pause` every few lookups, which both walks make for each record. One batch can take milliseconds.
    #[must_use]
    pub fn pausing(self, pause: fn()) -> Self {
        Self { pause, ..self }
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.keys
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys == 0
    }

    /// The first offset that the map does not cover.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Records that the map covers all offsets below `end`.
    pub(super) fn set_end(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// Records that `key` was written at `offset`, which must exceed all earlier offsets. Returns `false` if the map is
    /// full.
    pub(super) fn insert(&mut self, key: KeyHash, offset: Offset) -> bool {
        let KeyHash([high, low]) = key;
        let at = self.find(key);
        let Some(slot) = self.slots.get_mut(at) else { return false };
        if *slot == FREE {
            if self.keys >= self.keys_max {
                return false;
            }
            self.keys = self.keys.saturating_add(1);
        }
        *slot = [high, low, !offset.0.cast_unsigned()];
        true
    }

    /// Where `key` was written last, if it was.
    pub(super) fn get(&self, key: KeyHash) -> Option<Offset> {
        let [.., complement] = self.slots.get(self.find(key)).filter(|slot| **slot != FREE)?;
        Some(Offset(!complement.cast_signed()))
    }

    /// Reads the next few records into `group`, and brings their slots into the cache. Returns whether there were any.
    /// A large map misses the cache for nearly every key, and the processor can wait for many such loads at once.
    pub(super) fn read_group(
        &self,
        records: &mut RecordStream<'_>,
        group: &mut Vec<HashedRecord>,
    ) -> Result<bool, PayloadError> {
        group.clear();
        while group.len() < GROUP_RECORDS
            && let Some(record) = records.next_keyed()
        {
            group.push(self.hashed(&record?));
        }
        // A search often goes on into the next cache line.
        let starts = group.iter().filter_map(|record| record.key).map(|key| self.first_slot(key));
        let slots = starts.flat_map(|at| [at, at.saturating_add(3)]).filter_map(|at| self.slots.get(at));
        std::hint::black_box(slots.fold(0, |sum, [high, ..]| sum ^ high));
        Ok(!group.is_empty())
    }

    pub(super) fn hashed(&self, record: &KeyedRecord<'_>) -> HashedRecord {
        let KeyedRecord { offset_delta, key, has_value, .. } = *record;
        HashedRecord { offset_delta, key: key.map(|key| self.hash(key)), has_value }
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        let mut hasher = SipHasher13::new_with_keys(self.seed.0, self.seed.1);
        hasher.write(key);
        let hash = hasher.finish128();
        KeyHash([hash.h1, hash.h2])
    }

    /// The upper half of the product: slots are used evenly, however many there are.
    fn first_slot(&self, KeyHash([_, low]): KeyHash) -> usize {
        usize::try_from((u128::from(low) * self.slots.len() as u128) >> 64).unwrap_or(0)
    }

    /// The slot that has the hash, or the free one where it goes.
    fn find(&self, key: KeyHash) -> usize {
        self.lookups.update(|lookups| lookups.wrapping_add(1));
        if self.lookups.get().is_multiple_of(LOOKUPS_PER_PAUSE) {
            (self.pause)();
        }
        let count = self.slots.len();
        let first = self.first_slot(key);
        let from = (first..count).chain(0..first);
        let is_it = |slot: &Slot| *slot == FREE || slot.starts_with(&key.0);
        from.into_iter().find(|at| self.slots.get(*at).is_some_and(is_it)).unwrap_or(count)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::test_support::Random;

    #[test]
    fn each_key_has_its_last_offset() {
        let mut random = Random::new(1);
        let mut map = KeyMap::new(1 << 20, 0.9, (1, 2));
        let mut model = BTreeMap::new();
        for offset in 0..60_000 {
            let key = random.below(30_000).to_string();
            assert!(map.insert(map.hash(key.as_bytes()), Offset(offset)));
            model.insert(key, Offset(offset));
        }
        assert_eq!(map.len(), model.len());
        assert!(model.iter().all(|(key, offset)| map.get(map.hash(key.as_bytes())) == Some(*offset)));
        assert_eq!(map.get(map.hash(b"none")), None);
    }

    #[test]
    fn a_map_takes_the_keys_that_it_was_sized_for() {
        for load in [0.01, 0.3, 0.75, 0.9, 1.0] {
            assert!(
                (0..200).all(|keys| KeyMap::new(KeyMap::bytes_for(keys, load), load, (1, 2)).keys_max as u64 >= keys)
            );
        }
    }

    #[test]
    fn a_full_map_takes_what_it_knows_and_nothing_new() {
        let mut map = KeyMap::new(KeyMap::SLOT_BYTES * 10, 0.9, (1, 2));
        for key in 0..9_u8 {
            assert!(map.insert(map.hash(&[key]), Offset(key.into())));
        }
        assert!(!map.insert(map.hash(b"another"), Offset(9)));
        assert!(map.insert(map.hash(&[3]), Offset(10)));
        assert_eq!((map.get(map.hash(&[3])), map.get(map.hash(b"another")), map.len()), (Some(Offset(10)), None, 9));
        let mut map = KeyMap::new(0, 0.9, (1, 2));
        assert!(map.insert(map.hash(b"one"), Offset(0)), "a pass always comes forward");
    }
}
