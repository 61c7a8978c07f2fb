//! The data directory of each log of this node.
//!
//! A start searches all directories once. A log that comes later is placed without a search, so a failed disk does not
//! keep it from the others.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use corelane_core::base::Uuid;
use corelane_core::limits::PREFERRED_DIRECTORIES_MAX;
use corelane_core::replication::PartitionKey;

use super::checkpoints::LogName;
use super::directories::DiskId;

/// The location of one log. The default describes a new log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Location {
    /// Its data directory; `None` until one is chosen.
    pub(crate) directory: Option<DiskId>,
    /// The node had the replica at its start, so an earlier run may have stored records.
    pub(crate) is_of_start: bool,
    /// Why the log must not be opened, and the remedy.
    pub(crate) refusal: Option<String>,
}

/// The locations of all logs, which the shards share. They take the lock when a log is opened or deleted, and for
/// DeleteRecords.
#[derive(Debug, Default)]
pub(crate) struct LogLocations {
    placed: Mutex<BTreeMap<PartitionKey, Location>>,
    /// The directories that AlterReplicaLogDirs has named for future logs. As in Kafka, the topic need not exist yet,
    /// and a restart forgets them.
    preferred: Mutex<BTreeMap<LogName, Uuid>>,
}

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

    /// Names the directory of a future log. Returns false if too many future logs have a preferred directory already.
    pub(crate) fn prefer(&self, name: LogName, directory: Uuid) -> bool {
        let mut preferred = self.preferred.lock().unwrap_or_else(PoisonError::into_inner);
        let fits = preferred.len() < PREFERRED_DIRECTORIES_MAX || preferred.contains_key(&name);
        if fits {
            preferred.insert(name, directory);
        }
        fits
    }

    pub(crate) fn take_preferred(&self, name: &LogName) -> Option<Uuid> {
        self.preferred.lock().unwrap_or_else(PoisonError::into_inner).remove(name)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, Location>> {
        self.placed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
