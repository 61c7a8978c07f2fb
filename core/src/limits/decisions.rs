//! The bounds of the control thread's work for one request, and of forwarding.

use super::{METADATA_BATCH_BYTES_MAX, SILENCE_MS_MIN};

/// Bytes of a request to a controller, without its Envelope.
pub const CONTROLLER_REQUEST_BYTES_MAX: usize = 2 * METADATA_BATCH_BYTES_MAX;

/// Bytes of a vote, heartbeat or other request of a node that a controller serves ahead of all others.
pub const URGENT_REQUEST_BYTES_MAX: usize = 1024 * 1024;

/// Once the other requests have computed for this long on the control thread, they rest for the same time.
pub const CONTROLLER_REST_MS_MIN: u64 = 20;
/// The longest such rest.
pub const CONTROLLER_REST_MS_MAX: u64 = 500;

/// Partitions and brokers of a cluster up to which the control thread itself decides on the requests of brokers.
pub const INLINE_DECISION_PARTITIONS_MAX: usize = 10_000;

/// Records of an administrative decision that the control thread itself applies to the proposed image.
pub const INLINE_DECISION_RECORDS_MAX: usize = 100;

/// Time for an administrative decision on a helper thread, after which its request is refused.
pub const DECISION_MS_MAX: u64 = 5_000;
/// It gets one more millisecond for so many partitions of the cluster, so that all of them can get a leader at once.
pub const DECISION_PARTITIONS_PER_MS: u64 = 10;

/// Attempts at an administrative decision whose brokers or partitions change meanwhile.
pub const DECISION_ATTEMPTS_MAX: usize = 10;

/// If an attempt took less than this, heartbeats wait for the next one, so that nothing changes meanwhile.
pub const DRAFT_UNDER_LOCK_MS_MAX: u64 = 500;

/// Comparisons of a filter with an ACL in one DeleteAcls request.
pub const ACL_COMPARISONS_MAX: usize = 5_000_000;
/// Each so many bytes of a filter's names count as one more comparison.
pub const ACL_COMPARISON_BYTES: usize = 512;

/// Connections on which a broker forwards its clients' requests, one request on each.
pub const FORWARDING_CHANNELS_MAX: usize = 16;

/// A controller that is lost after it has held a forwarded request for this long may be lost because of it.
pub const FORWARDED_HOLD_MS_MAX: u64 = SILENCE_MS_MIN / 2;

/// Bytes of a forwarded request that goes to one more controller after such a loss.
pub const FORWARDED_AGAIN_BYTES_MAX: usize = 256 * 1024;

/// Time for which a request is still forwarded after its client has closed the connection. It may have closed only its
/// sending side.
pub const FORWARDED_ORPHAN_MS_MAX: u64 = 1_000;
