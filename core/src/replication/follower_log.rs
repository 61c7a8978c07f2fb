//! The rules by which a follower applies its leader's responses to its log.
//!
//! A follower's log is a byte-exact copy, with the leader's offsets, epochs and checksums. The two find where they
//! diverge by their leader epochs (KIP-101, KIP-279, KIP-595). The high watermark is not enough: after two quick
//! elections, records above it may be committed, and records below it may differ.

use bytes::Bytes;

use crate::base::{LeaderEpoch, Offset};
use crate::log::epochs::{EpochEnd, LeaderEpochs};
use crate::record::{Batch, BatchError, Batches};

/// The state of a follower's own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerLog {
    /// Its first offset.
    pub start: Offset,
    /// Offset of the next record. Fetching from it acknowledges everything below, so in a strict topic this is the
    /// durable end.
    pub end: Offset,
    /// The newest of the log's [epochs](LeaderEpochs), even if nothing was appended under it.
    pub last_epoch: LeaderEpoch,
}

/// The leader's offsets in the answer to a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderOffsets {
    pub high_watermark: Offset,
    pub log_start: Offset,
}

impl LeaderOffsets {
    /// The high watermark and log start of a follower, once it has appended the records of the same answer. The high
    /// watermark may move back: a new leader may know less than the last.
    #[must_use]
    pub fn applied(self, log: FollowerLog) -> Self {
        let high_watermark = self.high_watermark.min(log.end).max(log.start);
        let log_start = if self.log_start <= high_watermark { self.log_start.max(log.start) } else { log.start };
        Self { high_watermark, log_start }
    }
}

/// The fetched batches to append.
#[derive(Clone, Debug)]
pub struct ReplicatedRecords {
    /// The log is dropped first, and begins at this offset.
    pub restart_at: Option<Offset>,
    /// Most partitions of a response have one batch, which then needs no allocation.
    first: Option<Batch>,
    rest: Vec<Batch>,
}

impl ReplicatedRecords {
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.first.iter().chain(&self.rest).map(|batch| batch.bytes().len()).sum()
    }

    /// Whether compaction has removed any of the offsets from `from` to the end of these batches.
    #[must_use]
    pub fn lack_records(&self, from: Offset) -> bool {
        let headers = || self.first.iter().chain(&self.rest).map(Batch::header);
        let records: i64 = headers().map(|header| i64::from(header.record_count())).sum();
        headers().next_back().is_some_and(|last| from.plus(records) <= last.last_offset())
    }

    /// The batches, to be stored as they are. Messages of formats 0 and 1 are among them.
    pub fn into_batches(self) -> impl Iterator<Item = Batch> {
        self.first.into_iter().chain(self.rest)
    }
}

/// Why fetched records cannot be appended. Nothing of them is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordsFault {
    /// They are not a run of batches.
    #[error("the leader sent no batches: {0}")]
    Malformed(#[source] BatchError),
    /// The checksum of the batch at this offset is wrong.
    #[error("the leader sent a batch with a wrong checksum at offset {0}")]
    Checksum(Offset),
    /// A batch begins or ends below the end of what is before it.
    #[error("the leader sent a batch at offset {found}, where {expected} is next")]
    UnexpectedOffset {
        /// Offset that comes next.
        expected: Offset,
        /// First offset of the batch.
        found: Offset,
    },
}

/// Splits fetched records into the batches that the follower appends. `offsets` came with them, and `leader_epoch` is
/// that of the fetch. The first `valid_batches` have passed their [`Checksums`](super::Checksums).
///
/// # Errors
/// The first batch at fault.
pub fn split_records(
    records: Bytes,
    valid_batches: usize,
    offsets: LeaderOffsets,
    log: FollowerLog,
    leader_epoch: LeaderEpoch,
) -> Result<ReplicatedRecords, RecordsFault> {
    let mut replicated = ReplicatedRecords { restart_at: None, first: None, rest: Vec::new() };
    let mut next = log.end;
    for (number, batch) in Batches::stored(records).enumerate() {
        let batch = match batch {
            Ok(batch) => batch,
            // The leader truncates the last batch when the response is full.
            Err(BatchError::Incomplete { .. }) => break,
            Err(error) => return Err(RecordsFault::Malformed(error)),
        };
        let header = batch.header();
        // The leader may have changed while it read. The records of a newer epoch need a fetch that names it
        // (KAFKA-18723).
        if header.leader_epoch() > leader_epoch {
            break;
        }
        let base = header.base_offset();
        // DeleteRecords may move a log's start into a batch, which is still sent whole. Nothing before that start is
        // needed.
        let is_obsolete = log.start == log.end || offsets.log_start >= log.end;
        if replicated.first.is_none() && is_obsolete && (Offset(0)..log.end).contains(&base) {
            replicated.restart_at = Some(base);
            next = base;
        }
        // Compaction leaves gaps, so a batch may begin further on.
        if base < next || header.last_offset() < base {
            return Err(RecordsFault::UnexpectedOffset { expected: next, found: base });
        }
        if number >= valid_batches && !batch.is_crc_valid() {
            return Err(RecordsFault::Checksum(base));
        }
        next = header.last_offset().plus(1);
        match replicated.first {
            None => replicated.first = Some(batch),
            Some(_) => replicated.rest.push(batch),
        }
    }
    Ok(replicated)
}

/// The offset to which a follower must truncate, given that the leader's epoch ends at `leader`. It is at most
/// `log_end`, and at most the local end of the same epoch or of the largest one below it.
///
/// The epochs are [truncated](LeaderEpochs::truncate_to) at the same offset, even if the log already ends there. An
/// offset below the log start drops the log and restarts it there. An offset inside a batch removes the whole batch:
/// the log then ends at that batch's base offset, or at the log start.
#[must_use]
pub fn truncation_point(epochs: &LeaderEpochs, log_end: Offset, leader: EpochEnd) -> Offset {
    let own = epochs.end_of(leader.epoch, log_end).map_or(log_end, |own| own.end_offset);
    leader.end_offset.min(own).min(log_end)
}
