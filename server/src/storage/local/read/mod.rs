//! Finds and reads the records in the segments of a log.

pub(super) mod batches;
pub(super) mod ended_segments;
pub(super) mod index_search;
pub(super) mod search;
pub(super) mod tail;
pub(super) mod tail_cache;
pub(super) mod times;
