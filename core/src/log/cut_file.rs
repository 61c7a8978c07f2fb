//! The names and the lifetime of the files in which a follower keeps the records that it has cut.

use super::names::parse_digits;
use crate::base::{Offset, Timestamp};
use crate::limits::{CUT_FILE_AGE_MS_MAX, CUT_FILES_MAX, CUT_FREE_BYTES_MIN};

/// Batches as in a segment, in the directory of their partition. Kafka ignores files with this extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CutFile {
    pub cut_at: Timestamp,
    /// The first offset that was cut. The first batch may begin below it.
    pub from: Offset,
}

impl CutFile {
    #[must_use]
    pub fn name(&self) -> String {
        format!("{:020}-{:013}.cut", self.from.0, self.cut_at.0)
    }

    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (from, cut_at) = name.strip_suffix(".cut")?.split_once('-')?;
        Some(Self { cut_at: Timestamp(parse_digits(cut_at, 13)?), from: Offset(parse_digits(from, 20)?) })
    }

    /// Whether this file is too old, or too many of its partition's `files` are newer.
    #[must_use]
    pub fn is_expired(&self, files: &[Self], now: Timestamp) -> bool {
        now.0.saturating_sub(self.cut_at.0) > CUT_FILE_AGE_MS_MAX
            || files.iter().filter(|other| *other > self).count() >= CUT_FILES_MAX
    }
}

/// The bytes of a disk that further cut records may take. `None` if those that are there must make room.
#[must_use]
pub fn room_bytes(total_bytes: u64, usable_bytes: u64) -> Option<u64> {
    let free_bytes_min = (total_bytes / 10).min(CUT_FREE_BYTES_MIN);
    // A copy that has used all its room must outlast the next append.
    (usable_bytes >= free_bytes_min / 2).then(|| usable_bytes.saturating_sub(free_bytes_min))
}
