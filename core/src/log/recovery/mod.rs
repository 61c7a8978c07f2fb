//! Log recovery: decides which parts of a log a start can trust, and finds where the rest stops being valid.
//!
//! | the last run | segment | what is done |
//! | --- | --- | --- |
//! | stopped cleanly | closed | nothing |
//! | | active | headers walked from the last index entry |
//! | was killed, same boot | closed but for the last such | nothing: what was written is in the page cache |
//! | | the last closed and the active one | checksums from the last index entry: the last write may be torn |
//! | ended with its machine | wholly below the recovery point | nothing: it was synced, with its indexes |
//! | | the others | indexes rebuilt from where they [may lack entries](IndexFiles::complete_to); checksums from the recovery point |
//!
//! The scan always starts no later than the newest trusted producer snapshot, and reads only headers until checksums
//! are due. A segment without indexes is scanned from its start. A snapshot has only the last batch of each producer,
//! but five may be retried, so [`producer_scans`] finds the others in the log before it.
//!
//! The scan ends at the first invalid batch. If the crash can have torn it ([`CrashScope`]), the log is truncated
//! there, including later segments. Otherwise the log is refused and left unchanged. File size proves nothing:
//! preallocated blocks read as zeros, and zeros are not a batch.
//!
//! This relies on two rules for writing. First, a segment's index files are synced before the recovery point passes its
//! end, because a time index that silently lost its tail would hide the largest timestamp. Second, time entries are
//! written before their offset entries: after a kill between the two writes, an extra time entry is detected, but a
//! missing one is not.

use crate::base::Offset;

mod damage;
mod producer_scan;
mod scan;
mod segment_swap;
#[cfg(test)]
mod tests;

pub use damage::{CrashScope, Damage, DamageKind, Gaps, LastGap, NotTorn};
pub use producer_scan::{ProducerScan, producer_scans};
pub use scan::{IndexFiles, ScanDepth, ScanEnd, ScanStep, SegmentScan};
pub use segment_swap::{InterruptedSwap, is_copy_of};

/// How the run before this one ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreviousRun {
    /// `.kafka_cleanshutdown` is there.
    Stopped,
    /// Unclean, but without a reboot since: everything written is in the page cache.
    SameBoot,
    /// Unclean, with a reboot since: only synced data can be trusted.
    OtherBoot,
}

/// The facts about a segment that a directory listing provides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentFacts {
    /// Its first offset.
    pub base_offset: Offset,
    /// Whether `.index` and `.timeindex` are there.
    pub has_indexes: bool,
}

/// The recovery action for one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentPlan {
    /// Its files are taken as they are.
    Trust,
    /// The same, and the headers of its batches from an offset on are walked for their producers.
    Replay { from: Offset },
    /// It is walked.
    Scan {
        /// Batches from this offset on are scanned, and their index entries are rebuilt. The scan begins earlier if
        /// the [indexes are not trusted](CrashScope::indexed_to) that far.
        from: Offset,
        /// Batches from this offset on must have the right checksum.
        checksums_from: Offset,
    },
}

/// The recovery actions for one log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPlan {
    /// For each segment, in order.
    pub segments: Vec<SegmentPlan>,
    /// The producer snapshot to begin with; without one the walk begins at the start of the log. If it turns out to
    /// be unreadable, plan again without it.
    pub producer_snapshot: Option<Offset>,
}

impl LogPlan {
    /// Plans the recovery of a log with these segments and producer snapshots, both ascending.
    #[must_use]
    pub fn new(
        previous: PreviousRun,
        recovery_point: Offset,
        segments: &[SegmentFacts],
        producer_snapshots: &[Offset],
    ) -> Self {
        // Snapshots are synced before the recovery point passes them; a later one may be whole while the log below it
        // is not. Deletions can be ahead of the checkpoint, but no log lies below the first segment.
        let first_base = segments.first().map_or(Offset(i64::MIN), |first| first.base_offset);
        let sure_up_to = match previous {
            PreviousRun::Stopped | PreviousRun::SameBoot => Offset(i64::MAX),
            PreviousRun::OtherBoot => recovery_point.max(first_base),
        };
        // A segment without indexes may have lost its `.txnindex` too, and only a replay finds the aborts again.
        let unindexed = segments.iter().find(|segment| !segment.has_indexes);
        let sure_up_to = unindexed.map_or(sure_up_to, |segment| segment.base_offset.min(sure_up_to));
        // A snapshot below the first segment may know an open transaction whose marker is deleted.
        let usable = first_base..=sure_up_to;
        let producer_snapshot = producer_snapshots.iter().rev().find(|offset| usable.contains(offset)).copied();
        let replay_from = producer_snapshot.unwrap_or(Offset(i64::MIN));
        let plans = segments.iter().enumerate().map(|(at, segment)| {
            let next_base = segments.get(at.saturating_add(1)).map(|next| next.base_offset);
            let is_among_last_two = at.saturating_add(2) >= segments.len();
            let checksums_from = match previous {
                PreviousRun::Stopped => None,
                PreviousRun::SameBoot => is_among_last_two.then_some(Offset(i64::MIN)),
                // A recovery point at the segment's very end may predate the roll, so the indexes may not be synced.
                PreviousRun::OtherBoot => next_base.is_none_or(|next| next >= recovery_point).then_some(recovery_point),
            };
            let is_replayed = next_base.is_none_or(|next| next > replay_from);
            if segment.has_indexes && checksums_from.is_none() && next_base.is_some() {
                return if is_replayed { SegmentPlan::Replay { from: replay_from } } else { SegmentPlan::Trust };
            }
            let from = if segment.has_indexes { replay_from } else { Offset(i64::MIN) };
            SegmentPlan::Scan { from, checksums_from: checksums_from.unwrap_or(Offset(i64::MAX)) }
        });
        Self { segments: plans.collect(), producer_snapshot }
    }
}
