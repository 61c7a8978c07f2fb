//! Bounds of the renewal of certificates, and of `corelane bundle`.

/// Interval at which the files of key stores and trust stores are read. A change counts once two reads agree.
pub const STORE_POLL_INTERVAL_MS: u64 = 1_000;

/// Bytes of the warnings and errors that a node remembers. They travel in one Kafka string.
pub const RECENT_LOG_BYTES_MAX: usize = 30_000;

/// Nodes that a bundle asks at the same time.
pub const BUNDLE_NODES_AT_ONCE_MAX: usize = 16;

/// Time that a bundle waits for one answer of a node.
pub const BUNDLE_ANSWER_MS_MAX: u64 = 10_000;

/// Bytes of one scrape in a bundle.
pub const BUNDLE_SCRAPE_BYTES_MAX: u64 = 32 * 1024 * 1024;
