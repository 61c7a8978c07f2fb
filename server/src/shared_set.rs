//! A set that all shards of a node share, for rare cases. A lookup takes no lock while the set is empty.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// One shard at a time adds or removes a given key.
#[derive(Debug)]
pub(crate) struct SharedSet<K> {
    keys: Mutex<BTreeSet<K>>,
    len: AtomicUsize,
    changes: AtomicUsize,
}

impl<K> Default for SharedSet<K> {
    fn default() -> Self {
        Self { keys: Mutex::default(), len: AtomicUsize::new(0), changes: AtomicUsize::new(0) }
    }
}

impl<K: Ord> SharedSet<K> {
    pub(crate) fn add(&self, key: K) {
        self.change(|keys| keys.insert(key));
    }

    pub(crate) fn remove(&self, key: &K) {
        self.change(|keys| keys.remove(key));
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.len.load(Ordering::Acquire) > 0 && self.keys.lock().unwrap_or_else(PoisonError::into_inner).contains(key)
    }

    /// How often the set has changed.
    pub(crate) fn changes(&self) -> usize {
        self.changes.load(Ordering::Acquire)
    }

    fn change(&self, change: impl FnOnce(&mut BTreeSet<K>) -> bool) {
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        if change(&mut keys) {
            self.len.store(keys.len(), Ordering::Release);
            self.changes.fetch_add(1, Ordering::Release);
        }
    }
}
