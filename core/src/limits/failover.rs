//! The timers of [fast failover](crate::failover), and the limits that producers meet when a leader changes.

/// Time between two pings or heartbeats of a node whose silence counts as evidence.
pub const LIVENESS_INTERVAL_MS: u64 = 100;

/// Time between two pings of any other node. They only keep the connection from being closed as idle.
pub const KEEPALIVE_INTERVAL_MS: u64 = 5_000;

/// Time for a ping, or for a new connection with its login.
pub const PING_TIMEOUT_MS: u64 = 3_000;

/// The longest pause between attempts to watch a node. The node may log each failed login.
pub const WATCH_BACKOFF_MS_MAX: u64 = 60_000;

/// The least time that a node gets to answer on a new connection, after it has closed the last one.
pub const PROBE_MS_MIN: u64 = 100;

/// The shortest silence that counts as evidence.
pub const SILENCE_MS_MIN: u64 = 1_000;

/// A longer `broker.session.timeout.ms` raises that limit to this fraction of the session.
pub const SILENCES_PER_SESSION: u64 = 9;

/// A limit that false suspicions have doubled is halved after this time without one.
pub const SILENCE_RECOVERY_MS: u64 = 600_000;

/// A frequent heartbeat is overdue this long after the last one.
pub const HEARTBEAT_OVERDUE_MS: u64 = 2 * LIVENESS_INTERVAL_MS;

/// A heartbeat that arrives this soon after a closed connection may have been sent before it.
pub const LATE_HEARTBEAT_MS_MAX: u64 = 500;

/// Time between the early candidacies of two voters, and the least wait after a split vote.
pub const EARLY_ELECTION_STEP_MS: u64 = 50;

/// The longest time for which requests of clients wait for the outcome of a failover.
pub const FAILOVER_HOLD_MS_MAX: u64 = 500;

/// Answers that name new leaders wait this long, so that other shards and brokers have taken their roles.
pub const FAILOVER_SETTLE_MS: u64 = 10;

/// Time for which Metadata still lists a killed broker.
pub const KILLED_BROKER_LISTED_MS: u64 = 3_000;

/// Time after a silent loss in which each connection gets one error that makes its client refresh the metadata.
pub const FORCED_REFRESH_MS_MAX: u64 = 10_000;

/// Time after another node has fallen silent in which this one may be the one that is cut off and replaced. Kafka's
/// timers would have replaced it by then too.
pub const CUT_OFF_MS_MAX: u64 = 15_000;

/// Time between two whole reports of the partitions that have writes with `acks=1`, and between two sweeps of them.
pub const WRITE_REPORT_INTERVAL_MS: u64 = 5_000;

/// The longest time for which the first such write of a partition waits until its report is sent.
pub const WRITE_REPORT_WAIT_MS_MAX: u64 = 100;

/// The partitions in the reports of one broker. With more, it counts as having such writes in all.
pub const WRITE_REPORT_PARTITIONS_MAX: usize = 10_000;

/// Time for which heartbeats must be answered again before a broker trusts its metadata as before.
pub const LEASE_RETURN_MS: u64 = 2_000;

/// Time in which a follower must confirm a leader that has no lease.
pub const CONFIRMATION_MS_MAX: u64 = 500;

/// Time for which a follower that has missed it is not asked again.
pub const CONFIRMATION_RETRY_MS: u64 = 2_000;

const _: () = assert!(LIVENESS_INTERVAL_MS * 4 <= SILENCE_MS_MIN / 2, "a healthy node never seems half silent");
const _: () = assert!(PROBE_MS_MIN + EARLY_ELECTION_STEP_MS < FAILOVER_HOLD_MS_MAX);

/// The partitions for which a connection remembers unanswered or refused batches of a producer. Beyond them, it takes
/// each batch for one that may follow a refused one.
pub const IN_FLIGHT_PARTITIONS_MAX: usize = 8_192;

/// A connection that has had too many of them for this long starts afresh. Producers have retried by then.
pub const IN_FLIGHT_FULL_MS: u64 = 30_000;
