//! The bounds of the queries by which a broker completes its lag metrics and its console's charts.

/// Time for which a broker waits for the answers of all others.
pub const PEER_QUERY_MS_MAX: u64 = 1_000;

/// Partitions, or records, that one such query names.
pub const PEER_QUERY_ITEMS_MAX: usize = 1_000;

/// Records of one other broker whose age a scrape looks up.
pub const PEER_RECORD_TIMES_MAX: usize = 4 * PEER_QUERY_ITEMS_MAX;

/// Numbers in one string of an answer. Each has up to 20 digits and a space.
pub const PEER_ROW_NUMBERS_MAX: usize = 1_000;
const _: () = assert!(PEER_ROW_NUMBERS_MAX * 21 < 1 << 15);

/// Time after which a broker that has no counters for us is asked again. It may log each denial.
pub const PEER_LOAD_RETRY_MS: u64 = 300_000;

/// Partitions of a shard for which a scrape looks up the age of a group's first unread record.
pub const LAGGING_PARTITIONS_MAX: usize = 1_000;

/// Time after which it looks up no further one. A slow disk must not fail the scrape.
pub const RECORD_TIMES_MS_MAX: u64 = 3_000;
