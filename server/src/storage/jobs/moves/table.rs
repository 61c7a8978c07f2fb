//! The moves of a node. Each log has at most one, and they run one after the other.
//!
//! A move that hangs holds up only those with the same log or the same target.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use corelane_core::base::ShardId;
use corelane_core::limits::LOG_MOVE_STALL_MS_MAX;
use corelane_core::replication::PartitionKey;

use crate::storage::disk::DiskId;

/// The reason why a move does not begin or go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveError {
    #[error("the replica is not on this broker")]
    NotHere,
    #[error("the log is offline, or its directory or the target has failed or is read-only")]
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
    pub(crate) source: DiskId,
    pub(crate) target: DiskId,
    /// The rate limit in bytes per second, if a balancing of the disks has requested the move.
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

/// Distinguishes a move from earlier and later ones of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MoveId {
    pub(crate) key: PartitionKey,
    number: u64,
}

/// The moves of a node, which all threads share. Only the owner of a log changes its move.
#[derive(Debug, Default)]
pub(crate) struct LogMoves(Mutex<Table>);

impl LogMoves {
    /// All moves, sorted by their keys.
    pub(crate) fn list(&self) -> Vec<(PartitionKey, LogMove)> {
        self.lock().moves.iter().map(|(key, it)| (*key, it.state)).collect()
    }

    /// The move of a log that is still in its source.
    pub(crate) fn pending(&self, key: PartitionKey) -> Option<(MoveId, LogMove)> {
        let NumberedMove { number, state: found } = *self.lock().moves.get(&key)?;
        (!found.is_switched).then_some((MoveId { key, number }, found))
    }

    pub(crate) fn incoming_bytes(&self, target: DiskId) -> u64 {
        self.lock().incoming_bytes.get(target.index()).copied().unwrap_or(0)
    }

    /// Queues a move in place of any other of that log. True if the caller must start a task that takes the
    /// [`next`](Self::next) ones.
    pub(crate) fn add(&self, key: PartitionKey, new: LogMove) -> bool {
        let table = &mut *self.lock();
        table.remove(key);
        table.last_number += 1;
        table.moves.insert(key, NumberedMove { number: table.last_number, state: new });
        table.queue.insert(table.last_number, key);
        table.incoming_bytes.resize(table.incoming_bytes.len().max(new.target.index() + 1), 0);
        table.incoming_bytes[new.target.index()] += new.remaining_bytes();
        table.may_begin(key, new.target)
    }

    /// Takes the oldest move that may begin. After `None`, the task must end.
    pub(crate) fn next(&self) -> Option<(MoveId, ShardId)> {
        let table = &mut *self.lock();
        let (&number, &key) =
            table.queue.iter().find(|(_, key)| table.may_begin(**key, table.moves[*key].state.target))?;
        table.queue.remove(&number);
        let id = MoveId { key, number };
        let LogMove { owner, target, .. } = table.moves[&key].state;
        table.running.push(Running { id, target, idle_ms: 0 });
        Some((id, owner))
    }

    /// Notes that a move no longer runs. Call it for each move that [`next`](Self::next) has returned.
    pub(crate) fn note_returned(&self, id: MoveId) {
        let running = &mut self.lock().running;
        if let Some(place) = running.iter().position(|it| it.id == id) {
            running.swap_remove(place);
        }
    }

    /// Adds `ms` to the idle time of a running move. Returns its target if it has just begun to hang.
    pub(crate) fn note_idle(&self, id: MoveId, ms: u64) -> Option<DiskId> {
        let table = &mut *self.lock();
        let running = table.find_running(id).filter(|it| !it.hangs())?;
        running.idle_ms += ms;
        running.hangs().then_some(running.target)
    }

    /// The number of moves that share the throttle. It exceeds 1 if a move goes on after a hang.
    pub(crate) fn copying(&self) -> u64 {
        self.lock().running.iter().filter(|it| !it.hangs()).count() as u64
    }

    /// Changes anything but the target, and returns the result. `None` if the move was cancelled or replaced.
    /// It counts as a step of the move.
    pub(crate) fn update(&self, id: MoveId, change: &dyn Fn(&mut LogMove)) -> Option<LogMove> {
        let table = &mut *self.lock();
        if let Some(running) = table.find_running(id) {
            running.idle_ms = 0;
        }
        let found = &mut table.moves.get_mut(&id.key).filter(|it| it.number == id.number)?.state;
        table.incoming_bytes[found.target.index()] -= found.remaining_bytes();
        change(found);
        table.incoming_bytes[found.target.index()] += found.remaining_bytes();
        Some(*found)
    }

    pub(crate) fn end(&self, id: MoveId) {
        let mut table = self.lock();
        if table.moves.get(&id.key).is_some_and(|it| it.number == id.number) {
            table.remove(id.key);
        }
    }

    pub(crate) fn cancel(&self, key: PartitionKey) -> Option<LogMove> {
        self.lock().remove(key)
    }

    pub(crate) fn note_interrupted(&self, key: PartitionKey, target: DiskId) {
        self.lock().interrupted.push((key, target));
    }

    pub(crate) fn take_interrupted(&self) -> Vec<(PartitionKey, DiskId)> {
        std::mem::take(&mut self.lock().interrupted)
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, Default)]
struct Table {
    moves: BTreeMap<PartitionKey, NumberedMove>,
    /// The moves that have not begun, by their numbers.
    queue: BTreeMap<u64, PartitionKey>,
    last_number: u64,
    /// The sum of the remaining bytes, by target.
    incoming_bytes: Vec<u64>,
    /// At most one for each target. A cancelled move stays here until its task notices that.
    running: Vec<Running>,
    /// The logs whose copies a crash has interrupted, with their targets.
    interrupted: Vec<(PartitionKey, DiskId)>,
}

#[derive(Clone, Copy, Debug)]
struct NumberedMove {
    /// The number in its [`MoveId`].
    number: u64,
    state: LogMove,
}

#[derive(Debug)]
struct Running {
    id: MoveId,
    target: DiskId,
    /// The time since its last step.
    idle_ms: u64,
}

impl Running {
    fn hangs(&self) -> bool {
        self.idle_ms >= LOG_MOVE_STALL_MS_MAX
    }
}

impl Table {
    fn may_begin(&self, key: PartitionKey, target: DiskId) -> bool {
        self.running.iter().all(|it| it.hangs() && it.id.key != key && it.target != target)
    }

    fn find_running(&mut self, id: MoveId) -> Option<&mut Running> {
        self.running.iter_mut().find(|it| it.id == id)
    }

    fn remove(&mut self, key: PartitionKey) -> Option<LogMove> {
        let NumberedMove { number, state: removed } = self.moves.remove(&key)?;
        self.queue.remove(&number);
        self.incoming_bytes[removed.target.index()] -= removed.remaining_bytes();
        Some(removed)
    }
}
