//! The parts of the partition state machine that serve replication, on the leader and on followers.

use super::{Admission, Admitted, Extent, Mark, Partition};
use crate::base::{LeaderEpoch, Offset, Timestamp};
use crate::log::roll::IncomingBatch;
use crate::protocol::{ApiError, ErrorCode};
use crate::record::{Batch, EndMarker, StampedBatch};

/// Whether this replica leads the partition, and in which epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This node, which stamps batches with the epoch.
    Ours(LeaderEpoch),
    /// Another node, or nobody.
    Theirs(LeaderEpoch),
}

impl Leadership {
    /// The epoch of the leadership.
    #[must_use]
    pub const fn epoch(self) -> LeaderEpoch {
        match self {
            Self::Ours(epoch) | Self::Theirs(epoch) => epoch,
        }
    }
}

impl Partition {
    /// Applies a leader change. A new epoch of this node begins at the log end even if it never gets a record, because
    /// followers need it to find their truncation point. The server checkpoints the epochs before the first append.
    pub fn set_leadership(&mut self, leadership: Leadership) {
        self.leadership = leadership;
        if let Leadership::Ours(epoch) = leadership {
            self.epochs.assign(epoch, self.log_end);
        }
    }

    /// Forgets the leader epochs that begin at `offset` or later. A follower's log has no records there.
    pub fn truncate_epochs(&mut self, offset: Offset) {
        self.epochs.truncate_to(offset);
    }

    #[must_use]
    pub fn leadership(&self) -> Leadership {
        self.leadership
    }

    /// Records below `offset` are on as many replicas as the cluster wants. True if the high watermark has moved, which
    /// may be backwards on a follower.
    pub fn set_replicated(&mut self, offset: Offset) -> bool {
        let before = self.high_watermark();
        self.replicated = Some(offset);
        let has_moved = self.high_watermark() != before;
        if has_moved {
            self.forget_ended();
        }
        has_moved
    }

    /// The partition has no other replicas any more, so the high watermark rises to this node's
    /// [own end](Self::own_end).
    pub fn clear_replicated(&mut self) {
        self.replicated = None;
        self.forget_ended();
    }

    /// Whether the high watermark is below the [end for followers](Self::end_for_followers).
    #[must_use]
    pub fn awaits_replicas(&self) -> bool {
        self.high_watermark() < self.end_for_followers()
    }

    /// Lets followers of a strict topic fetch records while this node is still making them durable.
    pub fn replicate_early(&mut self) {
        self.replicates_early = true;
    }

    /// Followers may read up to here.
    #[must_use]
    pub fn end_for_followers(&self) -> Offset {
        self.fetchable().offset
    }

    pub(super) fn fetchable(&self) -> Mark {
        if self.replicates_early && self.replicated.is_some() { self.written } else { self.visible() }
    }

    /// The end of the records that this node can guarantee by itself. The high watermark never passes it.
    #[must_use]
    pub fn own_end(&self) -> Offset {
        self.visible().offset
    }

    /// Records below it are acknowledged to producers that wait for all replicas.
    #[must_use]
    pub fn acknowledged_by_all(&self) -> Offset {
        self.replicated.map_or(self.acknowledged(), |replicated| replicated.min(self.acknowledged()))
    }

    /// Precedes the batches of a leader's response. Those below its high watermark may be of any age.
    pub fn expect_replicated(&mut self, leader_high_watermark: Offset, wall: Timestamp) {
        if leader_high_watermark > self.log_end {
            self.producers.expect_history(leader_high_watermark, wall);
        } else {
            self.producers.end_history();
        }
    }

    /// Whether other replicas may have removed tombstones or markers that follow the end of this log. They wait only
    /// for assigned replicas, and not for a restored copy. A timestamp far in the future says nothing about the age.
    #[must_use]
    pub fn is_older_than_tombstones(&self, wall: Timestamp) -> bool {
        let last = self.segments.iter().rfind(|segment| segment.bytes > 0);
        self.settings.compaction.zip(last).is_some_and(|(rules, last)| {
            wall.0.abs_diff(self.largest(last).timestamp.0) >= rules.delete_retention_ms.unsigned_abs()
        })
    }

    /// Admits a batch of the leader unchanged and without validation. `marker` is the content of a control batch.
    /// `after` is the end of the previous batch in the leader's log: if that batch was not appended here, this one must
    /// not be either.
    pub fn admit_replicated(
        &mut self,
        batch: &Batch,
        marker: Option<EndMarker>,
        after: Offset,
        wall: Timestamp,
    ) -> Admission {
        let header = batch.header();
        let base_offset = header.base_offset();
        let last_offset = header.last_offset();
        let max_timestamp = header.max_timestamp();
        // Compaction may have left a gap before it.
        if !self.ends_at(after) || base_offset < self.log_end || last_offset < base_offset {
            let message = format!(
                "the leader's batch at offset {base_offset} comes after {after}, and the log ends at {}",
                self.log_end
            );
            return Admission::Refused(ApiError::new(ErrorCode::CORRUPT_MESSAGE, message));
        }
        let incoming = IncomingBatch { bytes: batch.bytes().len() as u64, last_offset, max_timestamp };
        if self.must_roll(&incoming, wall) {
            return Admission::Roll;
        }
        let position = self.reserve_position(base_offset, &incoming);
        self.epochs.assign(header.leader_epoch(), base_offset);
        let ended = self.producers.replay(header, marker);
        self.note_ended(ended);
        let batch = StampedBatch::unchanged(batch);
        let log_append_time = Timestamp::NONE;
        Admission::Admitted(Admitted { base_offset, end: last_offset.plus(1), log_append_time, position, batch })
    }

    /// Moves the end of the log over a gap in the leader's offsets. The active segment is empty, and is
    /// [rolled](Self::roll) next.
    pub fn skip_to(&mut self, offset: Offset) {
        assert!(self.active().bytes == 0 && offset > self.log_end, "only an empty segment ends in a gap");
        self.log_end = offset;
        self.written.offset = offset;
    }

    /// Whether the log ends at `offset`, or did before it [skipped](Self::skip_to) a gap.
    fn ends_at(&self, offset: Offset) -> bool {
        offset == self.log_end
            || matches!(self.segments.as_slice(), [.., gap, active] if gap.base == offset && gap.bytes + active.bytes == 0)
    }

    /// Locates `offset` for a follower, which may read above the high watermark.
    ///
    /// # Errors
    /// OFFSET_OUT_OF_RANGE, as with [`locate`](Self::locate).
    pub fn locate_for_replica(&self, offset: Offset) -> Result<Option<Extent>, ErrorCode> {
        self.check_range(offset)?;
        if offset >= self.end_for_followers() {
            return Ok(None);
        }
        Ok(self.extent(offset).or_else(|| self.next_extent(offset)))
    }
}
