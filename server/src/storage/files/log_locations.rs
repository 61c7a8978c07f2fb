//! The data directory of each log of this node.
//!
//! A start searches all directories once. A log that comes later is placed without a search, so a failed disk does not
//! keep it from the others.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::storage::PartitionKey;

/// The place of one log. The default is that of a new one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Location {
    /// The index of its data directory; `None` until one is chosen.
    pub(crate) directory: Option<usize>,
    /// The node had the replica at its start, so an earlier run may have stored records.
    pub(crate) is_of_start: bool,
    /// Why the log must not be opened, and the way out.
    pub(crate) refusal: Option<String>,
}

/// All shards share it. They take the lock when a log is opened or deleted, and for DeleteRecords.
#[derive(Debug, Default)]
pub(crate) struct LogLocations(Mutex<BTreeMap<PartitionKey, Location>>);

impl LogLocations {
    pub(crate) fn get(&self, key: PartitionKey) -> Location {
        self.lock().get(&key).cloned().unwrap_or_default()
    }

    pub(crate) fn set(&self, key: PartitionKey, location: Location) {
        self.lock().insert(key, location);
    }

    pub(crate) fn remove(&self, key: PartitionKey) {
        self.lock().remove(&key);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, Location>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
