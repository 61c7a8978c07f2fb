//! The bounds of searches, filters and decoders.

use std::time::Duration;

/// Time for which one fetch is searched. The rest is fetched again, so a large batch does not time out as a whole.
pub(crate) const VISIT_TIME_MAX: Duration = Duration::from_secs(2);
/// Bytes of a search text. No longer one fits into a URL.
pub(crate) const NEEDLE_BYTES_MAX: usize = 64 << 10;
/// Words of a search text that are looked for before JSON is normalized.
pub(crate) const NEEDLE_WORDS_MAX: usize = 4;
/// Bytes that a search text must spell in hex to be looked for in binary data. Fewer would match by chance.
pub(crate) const HEX_NEEDLE_BYTES_MIN: usize = 4;
/// Matches that are marked in one key, value or header.
pub(crate) const MARKS_MAX: usize = 200;
/// Bytes of a filter.
pub(crate) const FILTER_BYTES_MAX: usize = 4096;
/// Conditions, steps of paths, parentheses and negations of a filter. This bounds the recursion and the passes over a
/// record.
pub(crate) const FILTER_TERMS_MAX: usize = 64;
/// Bytes that the decoders for JSON and text rewrite.
pub(crate) const CONVERTED_BYTES_MAX: usize = 1 << 20;
/// Times of one Avro record that become readable. Further ones stay numbers.
pub(crate) const TIME_FIELDS_MAX: usize = 10_000;
/// Repetitions of a fetch that has no records although the log goes on.
pub(crate) const EMPTY_FETCH_RETRIES_MAX: usize = 4;
/// Fetches within which the marker of an ended transaction is looked for.
pub(crate) const MARKER_FETCHES_MAX: usize = 8;
/// Partitions that a scan reads one by one. With more, it asks for their order first, and they share fetches.
pub(crate) const FEW_PARTITIONS_MAX: usize = 32;
/// Further partitions that one fetch names.
pub(crate) const UPCOMING_PARTITIONS_MAX: usize = 63;
/// Partitions whose records wait for their turn. Each keeps at most one fetch of the usual size in memory.
pub(crate) const PREFETCHED_PARTITIONS_MAX: usize = 128;
