//! Finishes a segment swap that a log cleaner, ours or Kafka's, left incomplete.
//!
//! The cleaner writes copies as `.cleaned` and syncs them; renames each to `.swap`, the last one first; renames the
//! segments that they replace to `.deleted`; and renames each `.swap` to its name in use. Splitting a segment whose
//! offsets are too far apart goes the same way. So what a start finds means:
//!
//! | found | what it means | what is done |
//! | --- | --- | --- |
//! | `.deleted` | out of the log | removed last: it may have the original of a copy's last batch |
//! | `.cleaned` | copies that are not all there yet | removed, after any `.swap` at or above the lowest of them |
//! | `.swap` | all copies are there | the segments that they replace are removed, then they are renamed |
//!
//! Each step must be durable before the next begins, so that an interrupted recovery can simply be repeated.

use std::ops::Range;

use crate::base::Offset;
use crate::log::names::{FileStage, SegmentFile, SegmentFileKind};
use crate::record::{Batch, BatchHeader, KeyedRecord, Opened, PayloadError, TimestampType};

/// The leftover files of a swap in a partition's folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InterruptedSwap {
    /// `.swap` files of an incomplete swap. They are removed first.
    pub incomplete: Vec<SegmentFile>,
    /// `.cleaned` and `.deleted` files. They are removed after the segments that the swap replaces.
    pub worthless: Vec<SegmentFile>,
    /// `.swap` files that replace live ones.
    pub swaps: Vec<SegmentFile>,
}

impl InterruptedSwap {
    /// Classifies the files of a folder.
    #[must_use]
    pub fn of(files: &[SegmentFile]) -> Self {
        let staged = |stage| files.iter().copied().filter(move |file| file.stage == stage);
        let lowest_cleaned = staged(FileStage::Cleaned).map(|file| file.base_offset).min();
        let (incomplete, swaps) =
            staged(FileStage::Swap).partition(|file| lowest_cleaned.is_some_and(|cleaned| file.base_offset >= cleaned));
        let worthless = staged(FileStage::Cleaned).chain(staged(FileStage::Deleted)).collect();
        Self { incomplete, worthless, swaps }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.incomplete.is_empty() && self.worthless.is_empty() && self.swaps.is_empty()
    }

    /// Base offsets of the replacement segments. The caller must find out where each ends.
    pub fn new_segments(&self) -> impl Iterator<Item = Offset> + '_ {
        self.swaps.iter().filter(|file| file.kind == SegmentFileKind::Log).map(|file| file.base_offset)
    }

    /// The live `files` that are replaced by new segments spanning `offsets`.
    pub fn replaced(files: &[SegmentFile], offsets: Range<Offset>) -> impl Iterator<Item = SegmentFile> + '_ {
        files.iter().copied().filter(move |file| file.stage == FileStage::Live && offsets.contains(&file.base_offset))
    }
}

/// Whether a cleaner can have made `copy` of `original`. This confirms its base offset, which no checksum covers.
#[must_use]
pub fn is_copy_of(copy: &Batch, original: &Batch) -> bool {
    let identity = |it: &BatchHeader| (it.base_offset(), it.last_offset(), it.producer_id());
    identity(copy.header()) == identity(original.header())
        && (copy.header().crc() == original.header().crc() || has_record_of(copy, original).unwrap_or(false))
}

/// Compares the first record of a batch that was written anew. An empty one keeps only its largest timestamp.
fn has_record_of(copy: &Batch, original: &Batch) -> Result<bool, PayloadError> {
    let timestamp = |header: &BatchHeader, record: &KeyedRecord<'_>| match header.attributes().timestamp_type() {
        TimestampType::LogAppendTime => header.max_timestamp().0,
        TimestampType::CreateTime => header.base_timestamp().0.wrapping_add(record.timestamp_delta_ms),
    };
    let opened = Opened::new(copy)?;
    let mut kept = opened.records(copy.header().record_count())?;
    let Some(first) = kept.next_keyed().transpose()? else {
        return Ok(copy.header().max_timestamp() == original.header().max_timestamp());
    };
    let opened = Opened::new(original)?;
    let mut records = opened.records(original.header().record_count())?;
    while let Some(record) = records.next_keyed().transpose()? {
        if record.offset_delta == first.offset_delta {
            let is_as_old = timestamp(original.header(), &record) == timestamp(copy.header(), &first);
            return Ok(is_as_old && record.key == first.key);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(names: &[&str]) -> Vec<SegmentFile> {
        names.iter().map(|name| SegmentFile::parse(name).unwrap()).collect()
    }

    fn names(files: impl IntoIterator<Item = SegmentFile>) -> Vec<String> {
        files.into_iter().map(|file| file.name()).collect()
    }

    const LIVE: [&str; 3] = ["00000000000000000000.log", "00000000000000000010.log", "00000000000000000020.log"];

    #[test]
    fn a_folder_at_rest_has_nothing_of_an_exchange() {
        assert!(InterruptedSwap::of(&files(&LIVE)).is_empty());
        assert!(InterruptedSwap::of(&[]).is_empty());
    }

    #[test]
    fn copies_that_are_not_all_there_are_worthless() {
        let found = files(&[
            "00000000000000000000.log.cleaned",
            "00000000000000000000.index.cleaned",
            "00000000000000000010.log.swap",
            "00000000000000000007.log.deleted",
        ]);
        let swap = InterruptedSwap::of(&found);
        assert_eq!(names(swap.incomplete), ["00000000000000000010.log.swap"]);
        assert_eq!(swap.worthless.len(), 3);
        assert!(swap.swaps.is_empty());
    }

    #[test]
    fn a_copy_below_those_of_another_attempt_counts() {
        let swap = InterruptedSwap::of(&files(&["00000000000000000000.log.swap", "00000000000000000020.log.cleaned"]));
        assert_eq!(names(swap.swaps), ["00000000000000000000.log.swap"]);
        assert!(swap.incomplete.is_empty());
    }

    #[test]
    fn what_new_segments_span_is_replaced_and_nothing_else() {
        let mut found = files(&LIVE);
        found.extend(files(&["00000000000000000010.snapshot", "00000000000000000000.log.swap"]));
        let swap = InterruptedSwap::of(&found);
        assert_eq!(swap.new_segments().collect::<Vec<_>>(), [Offset(0)]);
        assert_eq!(
            names(InterruptedSwap::replaced(&found, Offset(0)..Offset(20))),
            ["00000000000000000000.log", "00000000000000000010.log", "00000000000000000010.snapshot"]
        );
    }
}
