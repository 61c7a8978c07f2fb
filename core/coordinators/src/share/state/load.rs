//! Loads a share coordinator from its log.

use std::sync::Arc;

use corelane_core::base::Offset;
use corelane_core::limits::SHARE_STATE_LOADED_BYTES_MAX;
use corelane_core::metadata::MetadataImage;
use corelane_core::record::Batch;

use super::coordinator::ShareCoordinator;
use super::entry::{Entries, Entry, NO_START};
use super::log_record::{Marks, ShareRecordError, StateRecord, decode_state_record, marks_of};
use super::message::StateKey;
use super::settings::ShareStateSettings;
use crate::coordinator::{self, Now};

/// Why a partition of `__share_group_state` cannot be loaded.
pub type ShareLoadError = coordinator::LoadError<ShareRecordError>;

const TOO_MUCH: &str = "delete share groups that nobody uses, on the broker that wrote them";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareLoadReport {
    pub records: u64,
    /// Records of unknown types, which were skipped.
    pub unknown_records: u64,
    pub share_partitions: usize,
}

/// A coordinator that is being loaded.
#[derive(Debug, Default)]
pub struct ShareLoader {
    entries: Entries,
    report: ShareLoadReport,
}

impl ShareLoader {
    /// Replays the next batch of the partition. Keeps no reference to its bytes.
    ///
    /// # Errors
    /// The batch cannot be decoded, or the state is too large. The loader is unusable afterwards.
    pub fn batch(&mut self, batch: &Batch) -> Result<(), ShareLoadError> {
        if batch.header().attributes().is_control() {
            return Ok(());
        }
        let payload = coordinator::open(batch)?;
        coordinator::each_record(batch, &payload, |offset, key, value| {
            self.report.records += 1;
            self.entries.end = offset.plus(1);
            let marks = marks_of(value.as_deref().unwrap_or_default());
            match decode_state_record(key, value).map_err(|error| ShareLoadError::Record(offset, error))? {
                Some((key, record)) => self.replay(offset, key, &record, marks),
                None => self.report.unknown_records += 1,
            }
            if self.entries.bytes() > SHARE_STATE_LOADED_BYTES_MAX {
                return Err(ShareLoadError::TooMuch(offset, TOO_MUCH));
            }
            Ok(())
        })
    }

    fn replay(&mut self, offset: Offset, key: StateKey, record: &StateRecord, marks: Marks) {
        let entry = match (record, self.entries.get(&key)) {
            (StateRecord::Snapshot(snapshot), before) => {
                Some(Entry { handover: marks.handover, ..Entry::of_snapshot(before, snapshot, marks.is_epoch_exact) })
            }
            (StateRecord::Update(update), Some(before)) => Some(before.updated(update)),
            // Its snapshot was pruned, so a newer one or a tombstone should follow.
            (StateRecord::Update(update), None) => Some(Entry { start: NO_START, ..Entry::default() }.updated(update)),
            (StateRecord::Tombstone, _) => None,
        };
        self.entries.set(key, entry, offset);
        if !record.is_cold() {
            self.entries.changes_end = self.entries.end;
        }
    }

    /// Returns the coordinator after the last batch. Its first deadline is now, to look for deleted topics.
    #[must_use]
    pub fn finish(
        self,
        settings: ShareStateSettings,
        metadata: Arc<MetadataImage>,
        now: Now,
    ) -> (ShareCoordinator, ShareLoadReport) {
        let report = ShareLoadReport { share_partitions: self.entries.iter().len(), ..self.report };
        (ShareCoordinator::new(self.entries, settings, metadata, now), report)
    }
}
