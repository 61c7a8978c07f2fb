//! How far a log is on the device, and what may be acknowledged and shown because of that.

use super::{Mark, Partition};
use crate::base::Offset;

/// A point that a sync in progress will have made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncTarget {
    end: Offset,
    segment: Offset,
    bytes: u64,
}

impl SyncTarget {
    /// Base offset of the last segment that the sync must cover.
    #[must_use]
    pub const fn segment(&self) -> Offset {
        self.segment
    }
}

impl Partition {
    /// Records below it are synced in their segments.
    #[must_use]
    pub fn durable(&self) -> Offset {
        self.durable.offset
    }

    /// Base offset of the first segment that may hold something that is not on the device.
    #[must_use]
    pub fn durable_segment(&self) -> Offset {
        let index = self.segments.partition_point(|segment| segment.base <= self.durable.offset);
        self.segments.get(index.saturating_sub(1)).map_or(Offset(0), |segment| segment.base.min(self.durable.segment))
    }

    /// Records below it are acknowledged: at most `flush.messages` − 1 of those that are written are not on the device.
    #[must_use]
    pub fn acknowledged(&self) -> Offset {
        self.written.offset.min(self.persisted().plus(self.settings.flush_messages.saturating_sub(1)))
    }

    /// Whether somebody waits for a sync.
    #[must_use]
    pub fn sync_is_urgent(&self) -> bool {
        self.acknowledged() < self.written.offset
    }

    pub(super) fn visible(&self) -> Mark {
        if self.settings.is_strict() { self.persisted_mark() } else { self.written }
    }

    /// Records in the page cache and not yet on the device.
    #[must_use]
    pub fn unsynced_records(&self) -> i64 {
        self.written.offset - self.durable.offset
    }

    /// The point that a sync starting now will make durable; `None` if everything is durable.
    #[must_use]
    pub fn sync_target(&self) -> Option<SyncTarget> {
        let Mark { offset: end, segment, bytes } = self.written;
        (self.durable != self.written).then_some(SyncTarget { end, segment, bytes })
    }

    /// A sync that began at `target` has succeeded. True if the high watermark moved.
    pub fn synced(&mut self, target: SyncTarget) -> bool {
        let mark = Mark { offset: target.end, segment: target.segment, bytes: target.bytes };
        assert!(mark.offset <= self.written.offset, "only what was written can have been synced");
        let before = std::mem::replace(&mut self.durable, mark);
        assert!(before.offset <= mark.offset, "syncs of a partition end in the order in which they began");
        let has_moved = self.settings.is_strict() && before.offset < mark.offset;
        if has_moved {
            self.forget_ended();
        }
        has_moved
    }

    /// The journal has the records up to `target` that are not synced. This moves no recovery point.
    pub fn journaled(&mut self, target: SyncTarget) {
        assert!(target.end <= self.written.offset, "only what was written can have been journaled");
        self.journaled = Mark { offset: target.end, segment: target.segment, bytes: target.bytes };
        self.forget_ended();
    }

    /// Records below it survive a loss of power, in their segments or in the journal.
    #[must_use]
    pub fn persisted(&self) -> Offset {
        self.persisted_mark().offset
    }

    fn persisted_mark(&self) -> Mark {
        if self.journaled.offset > self.durable.offset { self.journaled } else { self.durable }
    }
}
