//! The bounds of the placement of partitions on shards. Load is counted in appended bytes.

/// Partitions of a topic that are placed. The owner of one with a higher index follows from that index.
pub const PLACED_PARTITIONS_MAX: usize = 1 << 20;
/// A write or a read counts as this many bytes, in addition to its records.
pub const LOAD_OPERATION_BYTES: u64 = 8 * 1024;
/// This many bytes that are read count as one.
pub const LOAD_READ_BYTES_DIVISOR: u64 = 4;
/// The load of each partition is halved at this interval.
pub const LOAD_HALF_LIFE_MS: u64 = 600_000;
/// A partition with less load is placed by count.
pub const RECORDED_LOAD_BYTES_MIN: u64 = 1024 * 1024;
/// A stop records this many partitions, the busiest first.
pub const RECORDED_LOADS_MAX: usize = 10_000;
/// A larger load file is not read.
pub const LOAD_FILE_BYTES_MAX: usize = 64 * RECORDED_LOADS_MAX;
/// A shard may exceed its share of the load by one of this many parts, if that spreads a topic more evenly.
pub const LOAD_TOLERANCE_PARTS: u64 = 20;
