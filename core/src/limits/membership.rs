//! The bounds of a broker's requests to the controllers.

use super::METADATA_CHANGE_RECORDS_MAX;

/// Partitions in one AlterPartition request. Kafka's controller writes no more records at once.
pub const ALTER_PARTITION_CHANGES_MAX: usize = METADATA_CHANGE_RECORDS_MAX;

/// Backoff before an ISR change is sent again, as in Kafka.
pub const ALTER_PARTITION_RETRY_MS: u64 = 50;

/// Milliseconds between two attempts to reach a controller: at first, and after many failures.
pub const CONTROLLER_BACKOFF_MS_MIN: u64 = 20;
/// See [`CONTROLLER_BACKOFF_MS_MIN`].
pub const CONTROLLER_BACKOFF_MS_MAX: u64 = 500;

/// The time of one attempt to get current metadata. An OffsetFetch or a round of retention then goes on without.
pub const CATCH_UP_MS_MAX: u64 = 3_000;

/// Pause before a decision that cannot go on without current metadata asks for it again.
pub const CATCH_UP_RETRY_MS: u64 = 200;

/// Timeout of a request to a controller, after which it is sent again.
pub const CONTROLLER_TIMEOUT_MS: u64 = 30_000;

/// Minimum time for TLS and SASL with a controller, however short the request's timeout is. Otherwise a heartbeat would
/// never reach a busy controller. Two attempts fit into a broker's session (9 s).
pub const CONTROLLER_LOGIN_MS_MIN: u64 = 3_000;

/// Partitions in one AssignReplicasToDirs request.
pub const ASSIGNMENTS_AT_ONCE_MAX: usize = 2_250;

/// Backoff before directory assignments are sent to the controllers again.
pub const ASSIGNMENT_RETRY_MS: u64 = 1_000;

/// Time for which a broker tries to forward a client's request to the controllers.
pub const FORWARDED_MS_MAX: u64 = 60_000;

/// Time that a client waits for a topic or for producer ids that the broker has requested from the controllers. Later
/// requests on its connection wait too.
pub const CONTROLLER_WAIT_MS_MAX: u64 = 1_000;

/// Topic creations that a broker has in flight to the controllers.
pub const TOPIC_CREATIONS_MAX: usize = 10_000;

/// Time without an active controller after which a broker logs a warning.
pub const LEADERLESS_WARNING_MS: u64 = 5_000;

/// Different reasons that a broker logs while it cannot follow the metadata log.
pub const METADATA_WARNINGS_MAX: usize = 32;

/// Heartbeat interval while the controller has not granted the broker's desired state.
pub const HEARTBEAT_URGENT_MS: u64 = 20;

/// Milliseconds that controllers get to move the leaderships of a broker that stops.
pub const CONTROLLED_SHUTDOWN_MS_MAX: u64 = 300_000;
/// Wait after which the broker logs why it has not stopped yet.
pub const CONTROLLED_SHUTDOWN_WARNING_MS: u64 = 5_000;

/// A start ends if the active controller's registration is that of a too old program for this long. A controller that
/// was upgraded replaces its registration right after its election.
pub const OLD_CONTROLLER_GRACE_MS: u64 = 3_000;
