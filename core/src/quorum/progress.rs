//! The progress of the observers, as the leader learns it from their fetches.

use std::collections::BTreeMap;

use crate::base::{Monotonic, NodeId, Offset, Timestamp, Uuid};
use crate::limits::{METADATA_OBSERVER_EXPIRY_MS, METADATA_OBSERVERS_MAX};

/// A node id and a directory id. The latter is zero if the fetch has none.
pub(super) type ReplicaKey = (NodeId, Uuid);

#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) log_end: Offset,
    pub(super) fetched_at: Timestamp,
    /// The latest time at which the leader had no more than this replica has now; −1 if there is none.
    pub(super) caught_up_at: Timestamp,
    /// The end of the leader's log at the last fetch.
    leader_end: Offset,
    expires: Monotonic,
}

/// The observers that have fetched lately.
#[derive(Debug, Default)]
pub(super) struct Observers(BTreeMap<ReplicaKey, Progress>);

impl Observers {
    pub(super) fn note_fetch(
        &mut self,
        key: ReplicaKey,
        log_end: Offset,
        leader_end: Offset,
        (now, wall): (Monotonic, Timestamp),
    ) {
        let before = self.0.get(&key).filter(|before| before.expires > now).copied();
        if before.is_none() {
            self.free_capacity(now);
        }
        let caught_up_at = match before {
            _ if log_end >= leader_end => wall,
            Some(before) if log_end >= before.leader_end => before.fetched_at,
            Some(before) => before.caught_up_at,
            None => Timestamp::NONE,
        };
        let expires = now.plus_ms(METADATA_OBSERVER_EXPIRY_MS);
        self.0.insert(key, Progress { log_end, fetched_at: wall, caught_up_at, leader_end, expires });
    }

    pub(super) fn current(&self, now: Monotonic) -> impl Iterator<Item = (ReplicaKey, &Progress)> {
        self.0.iter().filter(move |(_, progress)| progress.expires > now).map(|(key, progress)| (*key, progress))
    }

    /// Forgets the expired observers, and the one with the oldest fetch if the table is still full.
    fn free_capacity(&mut self, now: Monotonic) {
        self.0.retain(|_, progress| progress.expires > now);
        if self.0.len() >= METADATA_OBSERVERS_MAX
            && let Some(oldest) = self.0.iter().min_by_key(|(_, progress)| progress.expires).map(|(key, _)| *key)
        {
            self.0.remove(&oldest);
        }
    }
}
