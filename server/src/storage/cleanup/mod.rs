//! Removes records from logs: by retention, by compaction, and by truncation.

pub(crate) mod cleaner;
pub(crate) mod clock;
pub(crate) mod cut_records;
pub(crate) mod permits;
pub(crate) mod retention;
pub(crate) mod segment_swap;
pub(crate) mod truncation;
