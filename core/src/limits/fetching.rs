//! The bounds of the responses that followers and our own client fetch.

/// Bytes of a response with records. Its first batch comes whole, and may have any size that the topic once allowed.
pub const RECORDS_FRAME_BYTES_MAX: usize = i32::MAX as usize;

/// Time that a follower waits for the next bytes from its leader (`replica.socket.timeout.ms` in Kafka).
pub const REPLICA_TIMEOUT_MS: u64 = 30_000;

/// Time for a whole response of a leader. The largest takes half of it at 10 Mbit/s.
pub const REPLICA_RESPONSE_MS_MAX: u64 = 3_600_000;

/// Time for which a follower leaves out a partition whose responses break off. Up to as much is added at random.
pub const REPLICA_ISOLATION_MS: u64 = 3_000;
