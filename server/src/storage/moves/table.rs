//! The moves of a node. Each log has at most one, and they run one after the other.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use corelane_core::base::ShardId;

use crate::storage::PartitionKey;

/// The reason why a move does not begin or go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    #[error("the replica is not on this broker")]
    NotHere,
    #[error("the log is offline, or the target directory has failed")]
    Offline,
    #[error("the target directory is cordoned; take it out of cordoned.log.dirs, or name another")]
    Cordoned,
    #[error("the target directory would fall below its minimum free space; make room there, or name another")]
    NoRoom,
}

/// A move that waits, runs, or has yet to delete its source.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogMove {
    pub(crate) owner: ShardId,
    /// The indexes of the data directories.
    pub(crate) source: usize,
    pub(crate) target: usize,
    /// The bytes per second of the balance that has asked for it.
    pub(crate) rate: Option<u64>,
    /// The size of the log's segments.
    pub(crate) bytes: u64,
    pub(crate) copied_bytes: u64,
    /// The number of offsets in the log.
    pub(crate) offsets: u64,
    /// The log is in the target.
    pub(crate) is_switched: bool,
}

impl LogMove {
    pub(crate) fn remaining_bytes(&self) -> u64 {
        if self.is_switched { 0 } else { self.bytes.saturating_sub(self.copied_bytes) }
    }

    /// An estimate, because a copy does not read the batches.
    pub(crate) fn offset_lag(&self) -> i64 {
        let lag = (u128::from(self.offsets) * u128::from(self.remaining_bytes())).div_ceil(self.bytes.max(1).into());
        i64::try_from(lag).unwrap_or(i64::MAX)
    }
}

/// Tells a move from earlier and later ones of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveId {
    pub(crate) key: PartitionKey,
    number: u64,
}

/// All threads share it. Only the owner of a log changes its move.
#[derive(Debug, Default)]
pub(crate) struct LogMoves(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    moves: BTreeMap<PartitionKey, (u64, LogMove)>,
    /// The moves that have not begun, by their numbers.
    queue: BTreeMap<u64, PartitionKey>,
    last_number: u64,
    /// The sum of the remaining bytes, by target.
    incoming_bytes: Vec<u64>,
    has_runner: bool,
    /// The logs whose copies a crash has interrupted, with their targets.
    interrupted: Vec<(PartitionKey, usize)>,
}

impl Table {
    fn remove(&mut self, key: PartitionKey) -> Option<LogMove> {
        let (number, removed) = self.moves.remove(&key)?;
        self.queue.remove(&number);
        self.incoming_bytes[removed.target] -= removed.remaining_bytes();
        Some(removed)
    }
}

impl LogMoves {
    /// All moves, sorted by their keys.
    pub(crate) fn list(&self) -> Vec<(PartitionKey, LogMove)> {
        self.lock().moves.iter().map(|(key, (_, it))| (*key, *it)).collect()
    }

    /// The move of a log that is still in its source.
    pub(crate) fn pending(&self, key: PartitionKey) -> Option<(MoveId, LogMove)> {
        let (number, found) = *self.lock().moves.get(&key)?;
        (!found.is_switched).then_some((MoveId { key, number }, found))
    }

    pub(crate) fn incoming_bytes(&self, target: usize) -> u64 {
        self.lock().incoming_bytes.get(target).copied().unwrap_or(0)
    }

    /// Queues a move in place of any other of that log. True if the caller must start the task that takes the
    /// [`next`](Self::next) ones.
    pub(crate) fn add(&self, key: PartitionKey, new: LogMove) -> bool {
        let table = &mut *self.lock();
        table.remove(key);
        table.last_number += 1;
        table.moves.insert(key, (table.last_number, new));
        table.queue.insert(table.last_number, key);
        table.incoming_bytes.resize(table.incoming_bytes.len().max(new.target + 1), 0);
        table.incoming_bytes[new.target] += new.remaining_bytes();
        !std::mem::replace(&mut table.has_runner, true)
    }

    /// Takes the oldest move that has not begun. After `None`, the task must end.
    pub(crate) fn next(&self) -> Option<(MoveId, ShardId)> {
        let mut table = self.lock();
        table.has_runner = !table.queue.is_empty();
        let (number, key) = table.queue.pop_first()?;
        Some((MoveId { key, number }, table.moves[&key].1.owner))
    }

    /// Changes anything but the target, and returns the result. `None` if the move was cancelled or replaced.
    pub(crate) fn update(&self, id: MoveId, change: &dyn Fn(&mut LogMove)) -> Option<LogMove> {
        let table = &mut *self.lock();
        let (_, found) = table.moves.get_mut(&id.key).filter(|(number, _)| *number == id.number)?;
        table.incoming_bytes[found.target] -= found.remaining_bytes();
        change(found);
        table.incoming_bytes[found.target] += found.remaining_bytes();
        Some(*found)
    }

    pub(crate) fn end(&self, id: MoveId) {
        let mut table = self.lock();
        if table.moves.get(&id.key).is_some_and(|(number, _)| *number == id.number) {
            table.remove(id.key);
        }
    }

    pub(crate) fn cancel(&self, key: PartitionKey) -> Option<LogMove> {
        self.lock().remove(key)
    }

    pub(crate) fn note_interrupted(&self, key: PartitionKey, target: usize) {
        self.lock().interrupted.push((key, target));
    }

    pub(crate) fn take_interrupted(&self) -> Vec<(PartitionKey, usize)> {
        std::mem::take(&mut self.lock().interrupted)
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
