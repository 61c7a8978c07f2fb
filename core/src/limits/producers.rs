//! The bounds of producer ids, and of the state of idempotent producers.

/// Producer ids that a broker allocates at once, as with Kafka's controller.
pub const PRODUCER_ID_BLOCK: i64 = 1_000;

/// Producer ids that a shard has left when it asks for the next block.
pub const PRODUCER_IDS_LOW: i64 = PRODUCER_ID_BLOCK / 10;

/// Batches of one producer that are remembered in a partition to recognise a repeated one.
pub const PRODUCER_BATCHES_MAX: usize = 5;

/// Bytes at the end of a log that crash recovery scans for batches that a producer may retry and that the snapshot does
/// not list.
pub const PRODUCER_SCAN_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// That scan goes backwards in steps of this size, and skips those in which no producer can lack a batch.
pub const PRODUCER_SCAN_STEP_BYTES: u64 = 1024 * 1024;

/// Producers that one partition remembers by default. Beyond them, it keeps only those that may still retry.
pub const PARTITION_PRODUCERS_MAX: usize = 10_000;

/// The producers that a snapshot or the expiry visits between two checks of the shard's budget.
pub const PRODUCERS_PER_STEP_MAX: usize = 256;

/// The memory of one producer in one partition: less with one batch, and a little more with five.
pub const PRODUCER_ENTRY_BYTES: usize = 256;

/// The memory for the producers of all partitions of a broker, by default and without a memory limit.
pub const BROKER_PRODUCERS_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// The partitions of a full broker share a reserve of its limit divided by this, in equal parts.
pub const PRODUCER_RESERVE_DIVISOR: usize = 4;

/// The least time between two rounds in which a partition forgets producers.
pub const PRODUCER_ROUND_MS: u64 = 60_000;

/// Rounds after its last write for which a producer may well retry it. librdkafka gives up after a third of that.
pub const PRODUCER_RETRY_ROUNDS: u32 = 15;

/// One in so many rounds applies `producer.id.expiration.ms`.
pub const PRODUCER_EXPIRY_ROUNDS: u32 = 10;

/// Records before the remembered batches of a producer in which a duplicate is recognised. The other half of the
/// sequences lies ahead.
pub const PRODUCER_EARLIER_RECORDS_MAX: i32 = i32::MAX / 2;
