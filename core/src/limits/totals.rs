//! The totals of the data that clients store. `docs/reference/limits.md` lists them.
//!
//! Metadata is counted in bytes of [estimated memory](crate::metadata::MetadataKind), and
//! `corelane.metadata.limit.percent` scales its totals.

use super::{GROUP_LOAD_FACTOR, METADATA_SNAPSHOT_BYTES_MAX, TRANSACTION_LOAD_FACTOR};

const MIB: usize = 1024 * 1024;

/// Topics and their partitions.
pub const TOPICS_BYTES_MAX: usize = 512 * MIB;

/// The settings of all topics.
pub const TOPIC_SETTINGS_BYTES_MAX: usize = 256 * MIB;

/// The dynamic settings of all brokers.
pub const BROKER_SETTINGS_BYTES_MAX: usize = 16 * MIB;

/// The settings of all groups.
pub const GROUP_SETTINGS_BYTES_MAX: usize = 32 * MIB;

/// Subscriptions to client metrics, with their compiled patterns.
pub const CLIENT_METRICS_BYTES_MAX: usize = 128 * MIB;

/// New patterns of such subscriptions in one request. The controller compiles them to check them.
pub const CLIENT_METRICS_NEW_PATTERNS_MAX: usize = 64;

/// Compiled size of a stored pattern that matches clients. New ones have the lower limits of patterns in requests.
pub const CLIENT_PATTERN_BYTES_MAX: usize = MIB;

/// ACLs.
pub const ACLS_BYTES_MAX: usize = 256 * MIB;

/// Client quotas.
pub const QUOTAS_BYTES_MAX: usize = 64 * MIB;

/// SCRAM credentials.
pub const SCRAM_CREDENTIALS_BYTES_MAX: usize = 64 * MIB;

/// Delegation tokens.
pub const TOKENS_BYTES_MAX: usize = 64 * MIB;

/// The tokens of one owner. A user needs no ACL to create tokens, and must not use up the total.
pub const OWNER_TOKENS_BYTES_MAX: usize = TOKENS_BYTES_MAX / 8;

/// One token with its renewers. It is not scaled.
pub const TOKEN_BYTES_MAX: usize = 64 * 1024;

/// The members and transactions of a full coordinator may grow to this multiple of its limit.
pub const COORDINATOR_GROWTH_FACTOR: usize = 2;

/// The time between two warnings of a full coordinator.
pub const COORDINATOR_WARNING_MS: u64 = 60_000;

// A coordinator can load whatever it has accepted.
const _: () = assert!(COORDINATOR_GROWTH_FACTOR < GROUP_LOAD_FACTOR);
const _: () = assert!(COORDINATOR_GROWTH_FACTOR < TRANSACTION_LOAD_FACTOR);

// A node can fetch a snapshot with every kind at its total. The records of topics with up to five replicas take
// less than half of their estimate, and those of subscriptions less than a hundredth.
const _: () = assert!(
    TOPICS_BYTES_MAX / 2
        + CLIENT_METRICS_BYTES_MAX / 100
        + (TOPIC_SETTINGS_BYTES_MAX + BROKER_SETTINGS_BYTES_MAX + GROUP_SETTINGS_BYTES_MAX)
        + (ACLS_BYTES_MAX + QUOTAS_BYTES_MAX + SCRAM_CREDENTIALS_BYTES_MAX + TOKENS_BYTES_MAX)
        <= METADATA_SNAPSHOT_BYTES_MAX
);
