//! The two starts of a tiered log.
//!
//! Records from the log start to the *local start* are only in the remote store. Without tiering the two are equal.

use super::Partition;
use crate::base::Offset;
use crate::remote::history::Lineage;

impl Partition {
    /// First offset that is read from the local segments.
    #[must_use]
    pub fn local_start(&self) -> Offset {
        self.local_start.max(self.log_start)
    }

    /// Whether the record at `offset` is only in the remote store.
    #[must_use]
    pub fn is_remote(&self, offset: Offset) -> bool {
        (self.log_start..self.local_start).contains(&offset)
    }

    /// Raises the local start, at most to the high watermark. The caller knows that all records below `offset` have a
    /// durable copy. Segments wholly below it can then be removed.
    pub fn advance_local_start(&mut self, offset: Offset) {
        if self.settings.tiering.is_some() {
            self.local_start = offset.min(self.high_watermark()).max(self.local_start);
        }
    }

    /// The history that remote segments must share with this log.
    #[must_use]
    pub fn lineage(&self) -> Lineage<'_> {
        Lineage { epochs: &self.epochs, end: self.written.offset }
    }

    /// Without tiering, the log begins with its local records.
    pub(super) fn join_starts_unless_tiered(&mut self) {
        if self.settings.tiering.is_none() && self.log_start < self.local_start {
            self.log_start = self.local_start;
            self.epochs.advance_to(self.log_start);
        }
    }
}
