//! Reads a log: finds records by offset or by time, and the ends of leader epochs.
//!
//! Records below the local start come from the log's [`RemoteReader`], and all others from its [`LocalLog`].
//!
//! [`RemoteReader`]: crate::storage::remote::RemoteReader
//! [`LocalLog`]: crate::storage::local::LocalLog

pub(super) mod offsets;
pub(super) mod remote;
pub(super) mod segment_times;
pub(super) mod watches;

use std::io;
use std::rc::Rc;

use bytes::Bytes;
use corelane_core::base::{LeaderEpoch, NodeId, Offset};
use corelane_core::fetch_session::Wanted;
use corelane_core::limits::PLANNED_ABORTED_MAX;
use corelane_core::log::aborted::AbortedTransaction;
use corelane_core::partition::Leadership;
use corelane_core::protocol::ErrorCode;
use corelane_core::replication::{FollowerFetch, PartitionKey};

use self::remote::find_remote;
use super::PartitionLog;
use crate::storage::local::{Range, StableEnd, StoredBatches};
use crate::storage::remote::RemoteRecords;
use crate::storage::state::State;
use crate::sys::Sys;

/// A read of one partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadItem {
    pub partition: PartitionKey,
    /// Offset, size, and the epochs that the reader knows.
    pub wanted: Wanted,
    /// Reads only below the last stable offset, and lists aborted transactions (`isolation.level`).
    pub committed_only: bool,
    /// The reader takes records from any replica, not only from the leader (KIP-392).
    pub from_any_replica: bool,
    /// The reader is a follower of the partition. It reads above the high watermark too.
    pub follower: Option<FollowerFetch>,
    /// The reader gets no records now, because it has no room or the replication throttle is exceeded.
    pub is_held_back: bool,
}

/// The result of a read.
pub struct ReadResult<File> {
    pub error: ErrorCode,
    /// The high watermark; −1 with an error.
    pub high_watermark: Offset,
    /// The last stable offset; −1 with an error.
    pub last_stable_offset: Offset,
    /// First offset of the log; −1 with an error.
    pub log_start: Offset,
    /// Set if the reader's log has diverged from this one (KIP-595).
    pub diverging: Option<Divergence>,
    /// The leader, with an error that may come from stale metadata of the reader (KIP-951).
    pub leader: Option<(NodeId, LeaderEpoch)>,
    /// The preferred read replica for a consumer.
    pub preferred: Option<NodeId>,
    pub range: Option<Range<File>>,
    /// In place of `range`, for records that are only in the remote store.
    pub remote: Option<Box<RemoteRecords>>,
    /// The reader's offset is remote. Without records or an error, they are being downloaded.
    pub is_remote: bool,
    /// The log has records for this reader, which were not looked up. [`plan`] does that if the response has room.
    pub is_unplanned: bool,
    /// A later segment has more for this reader.
    pub goes_on: bool,
    /// For a reader of committed data, the aborted transactions that have records in the range's whole batches.
    /// `None` if there are too many for a plan. The range must not be sent then.
    pub aborted: Option<Vec<AbortedTransaction>>,
}

/// The point at which a reader's log diverges from this one.
#[derive(Clone, Copy, Debug)]
pub struct Divergence {
    /// The last leader epoch that both logs have.
    pub epoch: LeaderEpoch,
    /// The end of that epoch in this log.
    pub end: Offset,
}

impl<File> ReadResult<File> {
    /// A result that has only an error.
    pub(crate) fn failed(error: ErrorCode) -> Self {
        Self {
            error,
            high_watermark: Offset(-1),
            last_stable_offset: Offset(-1),
            log_start: Offset(-1),
            diverging: None,
            leader: None,
            preferred: None,
            range: None,
            remote: None,
            is_remote: false,
            is_unplanned: false,
            goes_on: false,
            aborted: Some(Vec::new()),
        }
    }

    /// Returns a copy of the result, and moves the records and their aborted transactions into it.
    pub(crate) fn take_records(&mut self) -> Self {
        let range = self.range.take();
        let goes_on = std::mem::take(&mut self.goes_on);
        Self { range, remote: self.remote.take(), goes_on, aborted: self.aborted.replace(Vec::new()), ..*self }
    }

    pub(crate) fn has_records(&self) -> bool {
        self.range.is_some() || self.remote.is_some()
    }

    /// The size of the whole batches that were found.
    pub(crate) fn whole_bytes(&self) -> u64 {
        let remote = || self.remote.as_ref().map_or(0, |records| records.whole_bytes());
        self.range.as_ref().map_or_else(remote, |range| range.whole_bytes)
    }
}

/// Whether a fetch of `partitions` partitions can be answered without waiting for more records. `results` includes at
/// least those with records or an error.
pub(crate) fn is_enough<'a, File: 'a>(
    results: impl Iterator<Item = &'a ReadResult<File>>,
    partitions: usize,
    bytes_min: u64,
) -> bool {
    let mut bytes = 0;
    let mut unknown = 0;
    for result in results {
        // A partition that is unknown or denied does not end the wait, unless all are.
        let is_unknown = matches!(result.error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID);
        if is_unknown || result.error == ErrorCode::TOPIC_AUTHORIZATION_FAILED {
            unknown += 1;
            continue;
        }
        // A fetch reads one segment of a partition. A reader that is catching up must not wait for bytes that this one
        // lacks.
        if result.goes_on || result.preferred.is_some() || result.diverging.is_some() || !result.error.is_none() {
            return true;
        }
        bytes += result.range.as_ref().map_or(0, |range| range.bytes);
    }
    bytes >= bytes_min || unknown == partitions
}

/// A leader epoch whose end is wanted.
#[derive(Clone, Copy, Debug)]
pub struct EpochEndItem {
    pub partition: PartitionKey,
    pub epoch: LeaderEpoch,
    /// Leader epoch that the client knows.
    pub current_epoch: LeaderEpoch,
}

/// The end of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndResult {
    pub error: ErrorCode,
    /// The largest known epoch that is at most the requested one; −1 if there is none.
    pub epoch: LeaderEpoch,
    /// First offset after it; −1 if there is none.
    pub end: Offset,
}

/// A partition's log, or the error for requests to that partition.
pub(crate) type LogOrError<S> = Result<Rc<PartitionLog<S>>, ErrorCode>;

/// Refuses a log that serves no reads.
pub(crate) fn readable<S: Sys>(log: LogOrError<S>) -> LogOrError<S> {
    let log = log?;
    if let Leadership::Theirs(_) = log.machine.borrow().leadership() {
        return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    open(log)
}

/// Finds the records that a reader wants. The caller reads them from their file.
pub(crate) fn find<S: Sys>(log: LogOrError<S>, item: &ReadItem) -> impl Future<Output = ReadResult<S::File>> {
    find_listing(log, item, PLANNED_ABORTED_MAX)
}

/// Finds records like [`find`], and lists up to `aborted_max` aborted transactions.
pub(crate) async fn find_listing<S: Sys>(
    log: LogOrError<S>,
    item: &ReadItem,
    aborted_max: usize,
) -> ReadResult<S::File> {
    let leader = log.as_ref().ok().map(|log| (log.node, log.machine.borrow().leader_epoch()));
    let log = match if item.from_any_replica { log.and_then(open) } else { readable(log) } {
        Ok(log) => log,
        Err(error) => return ReadResult { leader, ..ReadResult::failed(error) },
    };
    let reader = log.local.reader().await;
    let Wanted { offset, current_epoch, last_fetched_epoch, .. } = item.wanted;
    if let Err(error) = check_epoch(&log, current_epoch) {
        return ReadResult { leader, ..ReadResult::failed(error) };
    }
    let (mut result, mut located) = {
        let machine = log.machine.borrow();
        let result = ReadResult {
            high_watermark: machine.high_watermark(),
            last_stable_offset: machine.last_stable_offset(),
            log_start: machine.log_start(),
            diverging: machine.diverging(last_fetched_epoch, offset).map(|(epoch, end)| Divergence { epoch, end }),
            ..ReadResult::failed(ErrorCode::NONE)
        };
        let located = if item.follower.is_some() { machine.locate_for_replica(offset) } else { machine.locate(offset) };
        (result, located)
    };
    if result.diverging.is_some() || (item.is_held_back && located.is_ok()) {
        return result;
    }
    let mut wanted = item.wanted;
    if matches!(located, Err(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE)) {
        if item.follower.is_some() {
            // Unlike other errors, Kafka sends this one with the leader's offsets.
            let error = ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE;
            return ReadResult { error, last_stable_offset: Offset(-1), ..result };
        }
        match Box::pin(find_remote(&log, &reader, item, aborted_max, &mut result)).await {
            Ok(None) => return result,
            Ok(Some(local)) => wanted.offset = local,
            Err(error) => return unsearchable(&log, &error),
        }
        located = log.machine.borrow().locate(wanted.offset);
    }
    match located {
        // Kafka returns the error alone.
        Err(error) => return ReadResult::failed(error),
        Ok(None) => return result,
        Ok(Some(extent)) => {
            // The files also hold records that other replicas lack, and consumers must not see those.
            let awaits_replicas = item.follower.is_none() && log.machine.borrow().awaits_replicas();
            let end = if item.committed_only { result.last_stable_offset } else { result.high_watermark };
            let is_all = end == result.high_watermark && !awaits_replicas && !result.is_remote;
            let aborted_max = item.committed_only.then_some(aborted_max);
            let stable = StableEnd { offset: end, is_high_watermark: is_all, aborted_max };
            match reader
                .find_range(extent, &wanted, (item.committed_only || item.follower.is_none()).then_some(stable))
                .await
            {
                Ok(Some(found)) => {
                    result.goes_on = found.goes_on;
                    result.range = Some(found.range);
                    result.aborted = found.aborted;
                }
                Ok(None) => {}
                Err(error) => return unsearchable(&log, &error),
            }
        }
    }
    result
}

/// Looks up the records of a result that is [unplanned](ReadResult::is_unplanned). While responses hold too many files,
/// a consumer gets an ended segment only for the first partition of its response.
pub(crate) async fn plan<S: Sys>(log: LogOrError<S>, mut item: ReadItem, is_first: bool) -> ReadResult<S::File> {
    let mut permit = None;
    if let Ok(log) = &log
        && item.follower.is_none()
        && log.is_in_ended_segment(item.wanted.offset)
    {
        permit = Some(log.local.files.open_files.permit_search().await);
        item.is_held_back = !is_first && !log.local.files.open_files.has_room_for_responses();
    }
    let result = find(log.clone(), &item).await;
    drop(permit);
    if let Ok(log) = log
        && result.has_records()
    {
        log.load.note_read(result.whole_bytes());
    }
    result
}

/// Looks up the end of a leader epoch.
pub(crate) fn epoch_end<S: Sys>(log: LogOrError<S>, item: &EpochEndItem) -> EpochEndResult {
    let failed = |error| EpochEndResult { error, epoch: LeaderEpoch::NONE, end: Offset(-1) };
    // Order: as in Kafka, a follower reports a wrong epoch too. A replaced leader learns of its successor that way.
    let log = match readable(log.and_then(|log| check_epoch(&log, item.current_epoch).map(|()| log))) {
        Ok(log) => log,
        Err(error) => return failed(error),
    };
    if log.state() == State::Paused {
        // The log's end counts records that were not written.
        return failed(ErrorCode::KAFKA_STORAGE_ERROR);
    }
    let machine = log.machine.borrow();
    match machine.epochs().end_of(item.epoch, machine.log_end()) {
        Some(end) => EpochEndResult { error: ErrorCode::NONE, epoch: end.epoch, end: end.end_offset },
        None => failed(ErrorCode::NONE),
    }
}

impl<S: Sys> PartitionLog<S> {
    /// Reads the first `len` bytes of batches that were found in this log.
    pub(crate) async fn read(&self, batches: &StoredBatches<S::File>, len: usize) -> io::Result<Bytes> {
        self.local.read_batches(batches, len).await
    }

    /// The first offset that a consumer may not see.
    pub(crate) fn visible_end(&self, committed_only: bool) -> Offset {
        let machine = self.machine.borrow();
        if committed_only { machine.last_stable_offset() } else { machine.high_watermark() }
    }

    pub(crate) fn is_in_ended_segment(&self, offset: Offset) -> bool {
        offset < self.machine.borrow().active().base
    }

    /// Whether a reader's offset lies before the end that it may see.
    pub(crate) fn is_ahead_of(&self, item: &ReadItem) -> bool {
        let for_follower = item.follower.map(|_| self.machine.borrow().end_for_followers());
        item.wanted.offset < for_follower.unwrap_or_else(|| self.visible_end(item.committed_only))
    }
}

/// Refuses a log whose files cannot be read.
fn open<S: Sys>(log: Rc<PartitionLog<S>>) -> LogOrError<S> {
    match log.state() {
        // Any other answer would make the reader believe that its offset is gone.
        State::Serving | State::Paused if log.awaits_remote_history() => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        State::Serving | State::Paused => Ok(log),
        State::Fenced => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        State::Closed => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    }
}

/// Refuses a client whose leader epoch is not the partition's.
fn check_epoch<S: Sys>(log: &PartitionLog<S>, known: LeaderEpoch) -> Result<(), ErrorCode> {
    let current = log.machine.borrow().leader_epoch();
    match known {
        LeaderEpoch::NONE => Ok(()),
        older if older < current => Err(ErrorCode::FENCED_LEADER_EPOCH),
        newer if newer > current => Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
        _ => Ok(()),
    }
}

fn unsearchable<S: Sys>(log: &PartitionLog<S>, error: &io::Error) -> ReadResult<S::File> {
    tracing::error!(partition = %log.name, %error, "log could not be searched");
    ReadResult::failed(ErrorCode::KAFKA_STORAGE_ERROR)
}
