//! The bounds of the system. The relations between them are checked when this compiles.
//!
//! Some bounds that concern one file stand in that file. A queue, cache, list or timeout without a named bound is a
//! defect. Names end in their unit and `_MAX`.

mod cleanup;
mod codecs;
mod data_path;
mod decisions;
mod directories;
mod elections;
mod failover;
mod fetching;
mod full_disk;
mod health;
mod journal;
mod logins;
mod machine;
mod maintenance;
mod open_files;
mod operations;
mod owners;
mod peer_queries;
mod planner;
mod queue_settings;
mod quorum;
mod requests;
mod responses;
mod share_fetch;
mod share_group;
mod share_state;
mod share_waits;
mod streams;
mod support;
mod totals;

pub use cleanup::*;
pub use codecs::*;
pub use data_path::*;
pub use decisions::*;
pub use directories::*;
pub use elections::*;
pub use failover::*;
pub use fetching::*;
pub use full_disk::*;
pub use health::*;
pub use journal::*;
pub use logins::*;
pub use machine::*;
pub use maintenance::*;
pub use open_files::*;
pub use operations::*;
pub use owners::*;
pub use peer_queries::*;
pub use planner::*;
pub use queue_settings::*;
pub use quorum::*;
pub use requests::*;
pub use responses::*;
pub use share_fetch::*;
pub use share_group::*;
pub use share_state::*;
pub use share_waits::*;
pub use streams::*;
pub use support::*;
pub use totals::*;

/// Partitions that one CreateTopics request may ask for in all, as in Kafka.
pub const CREATE_TOPICS_PARTITIONS_MAX: usize = 10_000;

/// Records of one change of the cluster, which are one atomic batch of the metadata log; Kafka's limit too.
pub const METADATA_CHANGE_RECORDS_MAX: usize = 10_000;

/// ACLs that one DeleteAcls response lists. An ACL counts once for each filter that matches it.
pub const DELETED_ACLS_LISTED_MAX: usize = 10 * METADATA_CHANGE_RECORDS_MAX;

/// Bytes of one batch of the metadata log. Kafka's followers of the log reserve as much for each read.
pub const METADATA_BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Bytes of changes that wait for the metadata log's next append; more are refused until some are on disk.
pub const METADATA_QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Records in one batch of a metadata snapshot.
pub const SNAPSHOT_BATCH_RECORDS_MAX: usize = 1_000;

/// Interval of the check for old metadata snapshots and segments to delete, as in Kafka.
pub const METADATA_CLEAN_INTERVAL_MS: u64 = 60_000;

/// Administrative requests that wait for their turn at the controller. Further ones get REQUEST_TIMED_OUT.
pub const CONTROLLER_QUEUE_MAX: usize = 4_096;

/// Bytes in the metadata log's queue above which administrative requests wait. Heartbeats wait for this queue too.
pub const METADATA_BACKLOG_BYTES_MAX: usize = 512 * 1024;

/// Periodic elections in one decision, as in Kafka.
pub const PERIODIC_ELECTIONS_MAX: usize = 1_000;

/// Pause before the next such decision while elections remain.
pub const PERIODIC_ELECTIONS_PAUSE_MS: u64 = 10;

/// Registered brokers of a cluster, and also its registered controllers.
pub const REGISTERED_NODES_MAX: usize = 4_096;

/// Listeners, features or directories in the registration of one node.
pub const REGISTRATION_ENTRIES_MAX: usize = 1_024;

/// Bytes of the names and hosts in such a registration.
pub const REGISTRATION_TEXT_BYTES_MAX: usize = 256 * 1024;

/// Partitions in one AlterPartition request. Kafka's controller writes no more records at once.
pub const ALTER_PARTITION_CHANGES_MAX: usize = METADATA_CHANGE_RECORDS_MAX;

/// Backoff before an ISR change is sent again, as in Kafka.
pub const ALTER_PARTITION_RETRY_MS: u64 = 50;

/// Bytes of the cluster's metadata log, or of a snapshot of it, in one answer of a controller.
pub const METADATA_FETCH_BYTES_MAX: i32 = 1024 * 1024;

/// Time that a controller holds a metadata fetch while there are no new records.
pub const METADATA_FETCH_WAIT_MS: u64 = 500;

/// The longest time for which the leader holds a metadata fetch, whatever the request allows.
pub const METADATA_FETCH_WAIT_MS_MAX: u64 = 30_000;

/// Observers whose progress the leader of the metadata log remembers. Others can still fetch.
pub const METADATA_OBSERVERS_MAX: usize = 4_096;

/// Time without a fetch after which the leader forgets an observer, as in Kafka.
pub const METADATA_OBSERVER_EXPIRY_MS: u64 = 300_000;

/// Largest snapshot of a cluster's metadata, which is held in memory while it is fetched. A million partitions take
/// about 100 MB.
pub const METADATA_SNAPSHOT_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// Fetched batches of the metadata log that a controller syncs one by one. For more, it notes where the write begins.
pub const METADATA_SINGLE_SYNCS_MAX: usize = 4;

/// Connections to other controllers that are kept open without a request.
pub const QUORUM_IDLE_CONNECTIONS_MAX: usize = 32;

/// Milliseconds between two attempts to reach a controller: at first, and after many failures.
pub const CONTROLLER_BACKOFF_MS_MIN: u64 = 20;
/// See [`CONTROLLER_BACKOFF_MS_MIN`].
pub const CONTROLLER_BACKOFF_MS_MAX: u64 = 500;

/// Timeout of a request to a controller, after which it is sent again.
pub const CONTROLLER_TIMEOUT_MS: u64 = 30_000;

/// Minimum time for TLS and SASL with a controller, however short the request's timeout is. Otherwise a heartbeat would
/// never reach a busy controller. Two attempts fit into a broker's session (9 s).
pub const CONTROLLER_LOGIN_MS_MIN: u64 = 3_000;

/// Partitions in one AssignReplicasToDirs request.
pub const ASSIGNMENTS_AT_ONCE_MAX: usize = 2_250;

/// Backoff before directory assignments are sent to the controllers again.
pub const ASSIGNMENT_RETRY_MS: u64 = 1_000;

/// Milliseconds for which a request to a coordinator waits for replicas (`offsets.commit.timeout.ms` in Kafka).
pub const COORDINATOR_TIMEOUT_MS: u64 = 5_000;

/// Timeout of a coordinator's request to another broker.
pub const PEER_TIMEOUT_MS: u64 = 10_000;

/// Milliseconds for which WriteTxnMarkers waits for replicas.
pub const MARKER_WAIT_MS_MAX: u64 = 8_000;
const _: () = assert!(MARKER_WAIT_MS_MAX < PEER_TIMEOUT_MS && COORDINATOR_TIMEOUT_MS < PEER_TIMEOUT_MS);

/// The same wait if a coordinator sent the request. A slow partition delays the request's other markers this long.
pub const COORDINATOR_MARKER_WAIT_MS: u64 = 200;

/// Milliseconds for which the result of a marker that took longer is kept for the coordinator's next request.
pub const LATE_MARKER_KEPT_MS: u64 = 10_000;

/// Connections of a shard to one broker for markers, and as many for verifications. Each has one request in flight.
pub const PEER_CONNECTIONS_MAX: usize = 32;

/// Requests in flight on those connections that wait for the same replicas.
pub const PEER_LANE_REQUESTS_MAX: usize = 4;

/// Markers or verifications that are merged into one request.
pub const PEER_BATCH_MAX: usize = 256;

/// Idle time after which such a connection is no longer assumed to be open.
pub const PEER_IDLE_MS_MAX: u64 = 60_000;

/// Backoff of a verification while the coordinator is still ending the previous transaction
/// (`add.partitions.to.txn.retry.backoff.ms`).
pub const VERIFICATION_RETRY_MS: u64 = 20;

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

/// Milliseconds after which the next address of a host is tried beside one that has not answered (RFC 8305).
pub const CONNECT_ATTEMPT_DELAY_MS: u64 = 250;

/// Host names that a shard looks up at the same time, each on a thread.
pub const NAME_LOOKUPS_MAX: usize = 16;

/// Heartbeat interval while the controller has not granted the broker's desired state.
pub const HEARTBEAT_URGENT_MS: u64 = 20;

/// Interval at which a new coordinator checks whether its partition has a high watermark.
pub const COORDINATOR_CHECK_INTERVAL_MS: u64 = 5;

/// Interval of the check for followers that have lagged for too long.
pub const ISR_CHECK_INTERVAL_MS: u64 = 500;

/// Time that a follower waits for the steps of one response, such as syncs and truncations, before it fetches the other
/// partitions without them. It also caps the fetch's long poll while a step runs.
pub const REPLICA_STEP_WAIT_MS_MAX: u16 = 10;

/// A follower's first wait for a leader that has not heard of its election. It doubles up to the usual back-off.
pub const REPLICA_BACKOFF_MS_MIN: u64 = 5;

/// For this long after a broker has gained a partition or a follower, it holds a follower's Fetch for only
/// [`REPLICA_STEP_WAIT_MS_MAX`]. The follower learns of the change in that time.
pub const NEW_LEADER_SHORT_POLLS_MS: u64 = 500;

/// Maximum-size responses of one leader that a shard may hold for unfinished appends. At this limit it stops fetching.
pub const REPLICA_UNSTORED_RESPONSES_MAX: usize = 3;

/// Response bytes that all fetchers of a broker may request together, in equal parts. Copies get as much again.
pub const REPLICA_FETCH_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Response bytes that each fetcher may request, however many fetchers there are.
pub const REPLICA_RESPONSE_BYTES_MIN: usize = 128 * 1024;

/// Milliseconds that controllers get to move the leaderships of a broker that stops.
pub const CONTROLLED_SHUTDOWN_MS_MAX: u64 = 300_000;
/// Wait after which the broker logs why it has not stopped yet.
pub const CONTROLLED_SHUTDOWN_WARNING_MS: u64 = 5_000;

/// Producer ids that a broker allocates at once, as with Kafka's controller.
pub const PRODUCER_ID_BLOCK: i64 = 1_000;

/// Producer ids that a shard has left when it asks for the next block.
pub const PRODUCER_IDS_LOW: i64 = PRODUCER_ID_BLOCK / 10;

/// Length of a setting's name or value in bytes: the longest text that Kafka reads back from its metadata log.
pub const CONFIG_TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// Partitions that one DescribeTopicPartitions answer lists (`max.request.partition.size.limit`).
pub const DESCRIBE_PARTITIONS_MAX: usize = 2_000;

/// Batches of one producer that are remembered in a partition to recognise a repeated one.
pub const PRODUCER_BATCHES_MAX: usize = 5;

/// Bytes at the end of a log that crash recovery scans for batches that a producer may retry and that the snapshot does
/// not list.
pub const PRODUCER_SCAN_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// That scan goes backwards in steps of this size, and skips those in which no producer can lack a batch.
pub const PRODUCER_SCAN_STEP_BYTES: u64 = 1024 * 1024;

/// Producers that one partition remembers by default; one more makes it forget the one that wrote least recently.
pub const PARTITION_PRODUCERS_MAX: usize = 10_000;

/// Time after its last write for which a producer may well retry it. librdkafka gives up after half of that.
pub const PRODUCER_RETRY_MS: u64 = 600_000;

/// Length of a topic name in bytes.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Bytes of a topic name that an error message repeats for each partition. A truncated name is still too long to be
/// valid.
pub const QUOTED_NAME_BYTES_MAX: usize = TOPIC_NAME_BYTES_MAX + 7;

/// Size and file alignment of one write that a shard itself makes to the page cache; larger appends are split. The
/// kernel looks for contiguous memory of the write's size, and compacts fragmented memory in the middle of the write
/// (decision 0009).
pub const APPEND_BYTES_MAX: usize = 64 * 1024;

/// Decompressed size of a batch in an internal topic. Coordinators decompress it whole.
pub const COORDINATOR_BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Size up to which messages are converted to or from format 0 or 1 inline, rather than on a helper thread.
pub const LEGACY_INLINE_BYTES_MAX: usize = 4 * 1024;

/// Bytes that stored batches may become in format 0 or 1, where each record has 34 bytes of its own.
pub const LEGACY_CONVERTED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Some clients report too early a maximum timestamp for a compressed batch. It is trusted if it is at most this far
/// behind the broker's clock.
pub const BELIEVED_TIMES_MS: i64 = 10_000;

/// Invalid records that the response lists for one rejected batch.
pub const RECORD_ERRORS_MAX: usize = 1_000;

/// Messages that a mailbox between two shards holds; a full one stops reading the sockets that feed it.
pub const MAILBOX_MESSAGES_MAX: usize = 1_024;

/// The same on a node with so many shards. There is a mailbox for each pair, so they get smaller beyond 8 shards.
#[must_use]
pub fn mailbox_messages(shards: usize) -> usize {
    (8 * MAILBOX_MESSAGES_MAX / shards.next_power_of_two()).clamp(64, MAILBOX_MESSAGES_MAX)
}

/// Shards of one node: what a [`ShardId`](crate::base::ShardId) can number and a machine sensibly has.
pub const SHARDS_MAX: usize = 1_024;

/// Requests of one connection that may be in progress; one more is not read until the oldest is answered.
pub const PIPELINE_REQUESTS_MAX: usize = 64;

/// Bytes of batches that are collected for one write per partition while more input is available. This is less than a
/// client usually has in flight (five requests of 128 KiB); otherwise client and broker would wait for each other.
pub const GATHERED_BYTES_MAX: usize = 256 * 1024;

/// Minimum time between two re-authentications on one connection, as in Kafka.
pub const LOGIN_RENEWAL_MS_MIN: u64 = 1_000;

/// Memory for large login frames on one shard. One frame may exceed it. The separate budget keeps unauthenticated
/// clients from taking memory from authenticated ones.
pub const LOGIN_MEMORY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Missing bytes from which the rest of a frame is received directly into its own buffer, not through a shared one.
pub const EXACT_RECEIVE_BYTES_MIN: usize = 32 * 1024;

/// Bytes of small requests that are received at once: about five batches of the default size.
pub const READ_AHEAD_BYTES: usize = 80 * 1024;

/// Size from which a request is worth a buffer of [`READ_AHEAD_BYTES`], all of which it keeps until it is served.
pub const READ_AHEAD_REQUEST_BYTES_MIN: usize = 4 * 1024;

/// Unanswered requests from which a connection does not read ahead. This bounds the buffers that they keep.
pub const READ_AHEAD_REQUESTS_MAX: usize = 8;

/// Plaintext bytes that are encrypted at once. A connection whose client does not read holds slightly more than this.
pub const TLS_SEND_BYTES: usize = 64 * 1024;

/// Encrypted bytes of a large request that are received at once.
pub const TLS_RECEIVE_BYTES: usize = 64 * 1024;

/// Unsent bytes that a TLS session may generate by itself in reply to its client. The largest case is the server's part
/// of a handshake, with its certificates.
pub const TLS_OUTGOING_BYTES_MAX: usize = 256 * 1024;

/// Size of the JWKS document, which holds the signing keys of bearer tokens.
pub const KEY_DOCUMENT_BYTES_MAX: u64 = 1024 * 1024;

/// Time for one attempt to download it.
pub const KEY_DOWNLOAD_MS_MAX: u64 = 5_000;

/// Time after which it is read again if it is a file.
pub const KEY_FILE_CHECK_INTERVAL_MS: u64 = 5_000;

/// Minimum time between two reloads for an unknown key id. Anybody can send a token with such an id.
pub const KEY_RENEWAL_MS_MIN: u64 = 5_000;

/// Bytes of a key store or a trust store that is read while the broker runs.
pub const STORE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Time for the last record of a TLS session to reach its client.
pub const TLS_FAREWELL_MS_MAX: u64 = 1_000;

/// Iterations of a key store's key derivation. Current tools use 10,000 or fewer.
pub const KEY_STORE_ITERATIONS_MAX: u32 = 10_000_000;

/// Compiled size of a pattern in `ssl.principal.mapping.rules`.
pub const MAPPING_RULE_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of the largest response without records that our own client takes.
pub const CLIENT_FRAME_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Time for which our own client retries a topic that the cluster reports as unknown.
pub const UNKNOWN_TOPIC_MS_MAX: u64 = 10_000;

/// Time after which our own consumer reports a partition as unavailable. It keeps trying.
pub const UNAVAILABLE_PARTITION_MS: u64 = 5_000;

/// Memory for fetch responses that clients have not read yet. Beyond it, each fetch gets only a small response.
pub const ANSWER_MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// One shard's minimum share of that memory. Beyond 16 shards, the total grows with the shard count.
pub const SHARD_ANSWER_MEMORY_BYTES_MIN: usize = 4 * 1024 * 1024;

/// Logs of a node that are cleaned at the same time. They share `log.cleaner.dedupe.buffer.size`.
pub const CLEANINGS_AT_ONCE_MAX: u64 = 8;

/// Bytes that the fetch sessions of one shard hold. A client whose session does not fit fetches without one.
pub const FETCH_SESSIONS_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes that one partition takes in a fetch session at most, with the longest name of a topic.
pub const FETCH_SESSION_ENTRY_BYTES: usize = 448;

/// Fetch sessions of followers on one shard. They come on top of those that the settings allow.
pub const FOLLOWER_SESSIONS_MAX: usize = 1_024;

/// Partitions in the subscriptions that one shard keeps for consumers, and as many for followers. Each takes about 600
/// bytes there and at its owner. If a subscription does not fit, each fetch queries all its partitions.
pub const SUBSCRIPTION_ROWS_MAX: usize = 128 * 1024;

/// Rows that a subscription may have beyond twice those in use. A larger one is rebuilt.
pub const SUBSCRIPTION_FREE_ROWS_MAX: usize = 1_024;

/// Idle time after which a subscription may be evicted for another.
pub const SUBSCRIPTION_IDLE_MS: u64 = 10_000;

/// Notices with a result that an owner sends for one partition between two requests of its reader.
pub const NOTICES_PER_FETCH_MAX: u8 = 3;

/// Partitions with an error in one response, beyond which the fetch session is closed. Otherwise each further request
/// of a few bytes would have all of them reported again.
pub const FETCH_SESSION_ERRORS_MAX: usize = SERVED_BYTES_FREE / SERVED_PART_BYTES;

/// Partitions of a fetch session that may serve several requests at once. No budget covers the memory of these
/// requests.
pub const FETCH_SESSION_SHARED_ENTRIES_MAX: usize = SERVED_BYTES_FREE / SERVED_PART_BYTES;

/// Batches that one write to a partition takes together.
pub const APPEND_GROUP_BATCHES_MAX: usize = 256;

/// Bytes from which a write to a partition takes no further batch.
pub const APPEND_GROUP_BYTES_MAX: usize = 1024 * 1024;

/// Free disk space that a partition needs to accept records again after a failed write: the size of one write.
pub const RESUME_FREE_BYTES: u64 = APPEND_GROUP_BYTES_MAX as u64;

/// Interval at which such a partition checks whether it can accept records again.
pub const RESUME_INTERVAL_MS: u64 = 1_000;

/// Block size of direct I/O. The position and length of a direct write are multiples of it.
pub const BLOCK_BYTES: usize = 4 * 1024;

/// Zeros that are written at once past the end of a log that uses direct I/O.
pub const ZEROED_BYTES: u64 = 1024 * 1024;

/// Such a log keeps as many zeroed bytes ahead as its segment has bytes, but at least this many.
pub const ZEROED_AHEAD_BYTES_MIN: u64 = 64 * 1024;

/// The upper bound of those zeroed bytes. More are written when less than half of the target is left.
pub const ZEROED_AHEAD_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Bytes written to a partition after which writeback is started.
pub const WRITEBACK_BYTES: u64 = 4 * 1024 * 1024;

/// The largest page size of the page cache on any platform.
pub const PAGE_BYTES_MAX: u64 = 64 * 1024;

/// Bytes written to a partition after which they are synced in the background, which moves its recovery point.
pub const UNSYNCED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Batches at the end of a log whose positions its owner remembers.
pub const RECENT_BATCHES_MAX: usize = 16;

/// Index entries that wait in memory before they are written to their files.
pub const UNWRITTEN_INDEX_ENTRIES_MAX: usize = 512;

/// Written entries of each index that an active segment keeps in memory. By default they cover at least 4 MiB.
pub const CACHED_INDEX_ENTRIES: usize = 1_024;

/// Bytes of an index file that a search reads at once when its range is small enough: one page.
pub const INDEX_WINDOW_BYTES: u64 = 4 * 1024;

/// Bytes of a segment that a walk over batch headers reads at a time.
pub const WALK_BYTES: usize = 8 * 1024;

/// Bytes of `__consumer_offsets` that are read at once when its groups are loaded, or one batch.
pub const COORDINATOR_LOAD_BYTES: usize = 256 * 1024;

/// Bytes of a segment that a recovery reads at a time.
pub const RECOVERY_CHUNK_BYTES: usize = 1024 * 1024;
/// Bytes at a damaged batch that a recovery reads, to tell an unfinished write from other damage.
pub const DAMAGE_EXAMINED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The smallest unit that a device writes whole or not at all.
pub const SECTOR_BYTES: usize = 512;
/// Logs that a shard opens or closes at the same time, each with some files of its own.
pub const LOGS_AT_ONCE_MAX: usize = 64;

/// Time that a metadata update waits for slow logs that change role or are deleted. These then finish in the
/// background.
pub const SLOW_LOG_WAIT_MS_MAX: u64 = 2_000;

/// Least interval between two writes of the offset up to which a broker knows the metadata log to be committed.
pub const METADATA_COMMIT_MARK_INTERVAL_MS: u64 = 1_000;

/// Interval of the check for unsynced records and idle producers.
pub const HOUSEKEEPING_INTERVAL_MS: u64 = 100;

/// Interval at which each partition expires idle idempotent producers.
pub const PRODUCER_EXPIRY_INTERVAL_MS: u64 = 600_000;

/// How long a start waits for a port that is in use. On an idle machine a killed broker holds its own for about 10 ms.
pub const PORT_WAIT_MS_MAX: u64 = 2_000;

/// Time that requests in progress get to end when the node stops.
pub const STOP_WAIT_MS_MAX: u64 = 5_000;

/// Interval at which a shard polls for queries of the admin plane.
pub const METRICS_POLL_MS: u64 = 50;

/// Queries of the admin plane that may wait for one shard. More are refused, because the shard is stalled.
pub const METRICS_QUERIES_MAX: usize = 8;

/// Clients whose telemetry a shard remembers; Kafka's limit for a broker.
pub const TELEMETRY_CLIENTS_MAX: usize = 16_384;

/// Milliseconds for which a silent client is remembered at least, as in Kafka.
pub const TELEMETRY_MEMORY_MS_MIN: u64 = 60_000;

/// Telemetry pushes that may wait for the admin plane. More are refused, and their clients retry.
pub const TELEMETRY_PUSHES_MAX: usize = 64;

/// Attributes of a resource, and of a point, in a push. Values with more are left out.
pub const TELEMETRY_ATTRIBUTES_MAX: usize = 32;

/// Bytes of a name or a label in a push. Values with a longer name are dropped, and a longer label is truncated.
pub const TELEMETRY_TEXT_BYTES_MAX: usize = 256;

/// Memory that the values of one client may take. It also bounds the work on one push.
pub const TELEMETRY_CLIENT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Memory that the last values of clients' metrics may take. Their page is smaller.
pub const TELEMETRY_VALUES_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Longest name or version of a client's software that a connection remembers.
pub const SOFTWARE_NAME_BYTES_MAX: usize = 255;

/// Interval of the admin plane's health check of each shard.
pub const HEALTH_INTERVAL_MS: u64 = 250;

/// Time after which an unresponsive shard counts as stuck, and the process as in need of a restart.
pub const SHARD_TIMEOUT_MS: u64 = 10_000;

/// Connections to the admin plane; one more waits until another has ended.
pub const ADMIN_CONNECTIONS_MAX: usize = 64;

/// Time that a client of the admin plane has to send its next request.
pub const ADMIN_REQUEST_MS_MAX: u64 = 10_000;

/// Age at which an admin connection is closed after its current response.
pub const ADMIN_CONNECTION_MS_MAX: u64 = 60_000;

/// Bytes of large responses that wait to be sent. The admin plane, the console and the registry each have this budget.
pub const ADMIN_RESPONSES_BYTES_MAX: u32 = 128 * 1024 * 1024;

/// Size up to which a response is not charged to that budget.
pub const ADMIN_SMALL_RESPONSE_BYTES_MAX: usize = 128 * 1024;

/// Threads that each of the three may have for long computations and for resolving names.
pub const ADMIN_BLOCKING_THREADS_MAX: usize = 4;

/// Stack of their threads. An overflow ends the process, so this is four times what the deepest schema is tested with.
pub const ADMIN_STACK_BYTES: usize = 8 * 1024 * 1024;

/// Characters of a panic's message that these threads log.
pub const PANIC_MESSAGE_CHARACTERS_MAX: usize = 400;

/// Time that a scrape of metrics waits for the shards.
pub const SCRAPE_MS_MAX: u64 = 8_000;

/// Age up to which the shards' reports are reused for another scrape.
pub const REPORT_AGE_MS_MAX: u64 = 500;

/// Partitions of a broker that have series of their own among the metrics, about twenty each.
pub const METRICS_PARTITIONS_MAX: usize = 1_000;

/// Topics that have series of their own, about ten each.
pub const METRICS_TOPICS_MAX: usize = 1_000;

/// Bytes of the name of a consumer group that has series of its own. Each series repeats it.
pub const METRICS_GROUP_NAME_BYTES_MAX: usize = 512;

/// Pairs of a consumer group and a partition that have series of their own, two each.
pub const METRICS_GROUP_PARTITIONS_MAX: usize = 5_000;

/// Bytes of each metric with the sums of groups over their further topics, and of one such series besides the name.
pub const METRICS_GROUP_SUMS_BYTES_MAX: usize = 8 * 1024 * 1024;
pub const METRICS_GROUP_SUM_BYTES: usize = 64;

/// Time that a task may hold a shard before it yields, in microseconds.
pub const TASK_BUDGET_US: u64 = 300;

/// Consecutive requests of a connection for one other shard, after which the connection moves there.
pub const MOVE_AFTER_REQUESTS: u32 = 16;

/// Window over which a shard measures its load.
pub const LOAD_WINDOW_MS: u64 = 1_000;

/// Load, in thousandths of its time, from which a shard accepts no connections from other shards.
pub const BUSY_PERMILLE: u64 = 500;

/// Load, in thousandths of its time, from which a shard hands connections to one that is not busy.
pub const OVERLOADED_PERMILLE: u64 = 900;
const _: () = assert!(BUSY_PERMILLE < OVERLOADED_PERMILLE && OVERLOADED_PERMILLE <= 1_000);

/// Connections of one shard, by default.
pub const CONNECTIONS_MAX: usize = 16 * 1024;

/// Groups of one coordinator, which is one partition of `__consumer_offsets`. `corelane.coordinator.limit.percent`
/// scales this limit, and those on its offsets, its bytes and transactional ids.
pub const GROUPS_MAX: usize = 64 * 1024;

/// Members of one group, whatever `group.max.size` allows.
pub const GROUP_MEMBERS_MAX: usize = 16 * 1024;

/// Different patterns that the members of one group subscribe to. One heartbeat may wait for all of them.
pub const GROUP_PATTERNS_MAX: usize = 64;

/// Names that one step matches against a pattern. Each may take milliseconds.
pub const PATTERN_MATCHES_AT_ONCE_MAX: usize = 8;

/// Microseconds for which one job of a helper thread should run such steps.
pub const PATTERN_JOB_US: u64 = 2_000;

/// Milliseconds that a heartbeat waits for the patterns of its group, unless it brings a new one. Its session runs
/// meanwhile.
pub const PATTERN_WAIT_MS_MAX: u64 = 1_000;

/// Committed offsets of one coordinator, including those of open transactions and of commits in flight.
pub const GROUP_OFFSETS_MAX: usize = 256 * 1024;

/// Bytes of groups, members, subscriptions, assignments and offsets that one coordinator holds.
pub const GROUP_STATE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A coordinator gives up loading at this multiple of [`GROUP_STATE_BYTES_MAX`]. Its log may have been written by an
/// earlier release, or by Kafka, which has no such bound.
pub const GROUP_LOAD_FACTOR: usize = 4;

/// Bytes of a client's name or address that a group keeps. They must fit into a record and into responses to other
/// clients.
pub const CLIENT_NAME_BYTES_MAX: usize = 16 * 1024;

/// Length of a pattern of topics or of transactional ids in a request, in bytes.
pub const REQUEST_PATTERN_BYTES_MAX: usize = 4 * 1024;

/// Compiled size of such a pattern. Matching time grows with it. A Unicode class such as `\pL` takes about 45 KiB.
pub const REQUEST_PATTERN_COMPILED_BYTES_MAX: usize = 256 * 1024;

/// Large classes of characters in such a pattern. Each takes memory before the compiled size is known.
pub const REQUEST_PATTERN_CLASSES_MAX: usize = 32;

/// The same in a pattern that ignores case. Folding the case of one takes up to 10 ms.
pub const REQUEST_PATTERN_FOLDED_CLASSES_MAX: usize = 2;

/// Topic changes that a coordinator remembers for its groups. A group that is further behind matches its patterns
/// against all topics.
pub const GROUP_TOPIC_CHANGES_MAX: usize = 1024;

/// Appends of one coordinator in flight. Commits are deferred at this limit.
pub const GROUP_APPENDS_MAX: usize = 4 * 1024;

/// Transactional ids of one coordinator, which is one partition of `__transaction_state`.
pub const TRANSACTIONAL_IDS_MAX: usize = 64 * 1024;

/// Bytes of transactional ids and the partitions of their transactions that one coordinator holds.
pub const TRANSACTION_STATE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// As [`GROUP_LOAD_FACTOR`], for [`TRANSACTION_STATE_BYTES_MAX`].
pub const TRANSACTION_LOAD_FACTOR: usize = 4;

/// Changes of transactional ids that one coordinator has in flight. More are deferred.
pub const TRANSACTION_APPENDS_MAX: usize = 4 * 1024;

/// Partitions that wait at one coordinator until their transactions can begin. More get a retriable error.
pub const TRANSACTION_VERIFICATIONS_MAX: usize = 16 * 1024;

/// Default size limit of a batch in `__transaction_state` (Kafka's default of `max.message.bytes`).
pub const TRANSACTION_BATCH_BYTES_MAX: usize = OFFSETS_BATCH_BYTES_MAX;

/// Time after which a marker that a partition could not take, or a record that could not be written, is tried again.
pub const TRANSACTION_RETRY_MS: u64 = 100;

/// Default size limit of a batch in `__consumer_offsets` (Kafka's default of `max.message.bytes`). The topic's setting
/// may allow more, up to [`GROUP_STATE_BYTES_MAX`].
pub const OFFSETS_BATCH_BYTES_MAX: usize = 1024 * 1024 + 12;

/// Groups and offsets that one pass of offset expiry examines before it yields. The last group is examined whole.
pub const EXPIRY_LOOK_MAX: usize = 4_096;

/// Time after which a new member that waits in JoinGroup is given up: it has no id yet and cannot send heartbeats.
pub const NEW_MEMBER_JOIN_MS_MAX: u64 = 300_000;

const _: () = assert!(EXACT_RECEIVE_BYTES_MIN <= READ_AHEAD_BYTES);
const _: () = assert!(QUICK_PROOF_BYTES <= EXACT_RECEIVE_BYTES_MIN);
/// Bytes of misplaced records that one partition may have: as much as a coordinator would load.
pub const RELOCATION_BYTES_MAX: usize = GROUP_STATE_BYTES_MAX * GROUP_LOAD_FACTOR;

/// Bytes at which a batch of moved records is closed.
pub const RELOCATION_BATCH_BYTES: usize = 256 * 1024;

/// Bytes of a payload that are decompressed at once.
pub const OPENED_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of a compressed record that must be in memory whole, because a client of format 0 or 1 wants it.
pub const OPENED_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of a compressed record's key in a compacted topic, or in a message of format 0 or 1. It must be in memory
/// whole.
pub const OPENED_KEY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Decompressed size of one payload. An uncompressed batch cannot be longer, because its length is an `i32`; more is an
/// attempt to keep a helper thread busy.
pub const OPENED_BYTES_MAX: usize = i32::MAX as usize;

/// Decompressed bytes that are kept in memory, so that a typical batch is decompressed only once.
pub const OPENED_KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes of records that are compressed at once.
pub const COMPRESSED_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of messages in an old format that are compressed at once.
pub const LEGACY_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of one block of snappy. It must be in memory whole, because its elements may refer to any byte before them.
pub const SNAPPY_BLOCK_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Attempts of DeleteRecords to checkpoint the log start offsets.
pub const DELETE_RECORDS_TRIES_MAX: u32 = 30;

/// Backoff between those attempts.
pub const DELETE_RECORDS_RETRY_MS: u64 = 100;

/// Interval of the check whether coordinator records have been relocated, during the one start that moves them.
pub const RELOCATION_CHECK_INTERVAL_MS: u64 = 1;

/// Authorization denials that a shard logs per second. A client that is denied repeatedly must not fill the log or
/// block the shard on it.
pub const LOGGED_DENIALS_MAX: u32 = 100;

/// Bytes of a client's or a resource's name in a line of the log: any topic's name fits.
pub const LOGGED_NAME_BYTES_MAX: usize = 256;

/// Bytes of the message of a line in the log, and of each of its fields.
pub const LOGGED_FIELD_BYTES_MAX: usize = 4 * 1024;

/// Clients whose rights a shard remembers.
pub const KNOWN_CLIENTS_MAX: usize = 4 * 1024;

/// Rights on topics that a shard remembers, of all clients together.
pub const KNOWN_RIGHTS_MAX: usize = 64 * 1024;

/// Accounts of clients with quotas that a shard keeps.
pub const QUOTA_ACCOUNTS_MAX: usize = 16 * 1024;

/// Refused connections that are held open for a while, so that their clients do not reconnect at once. Further ones are
/// closed.
pub const HELD_CONNECTIONS_MAX: usize = 1024;

/// At most one refused connection is logged in this interval.
pub const LOGGED_CONNECTIONS_MS: u64 = 1_000;

const _: () = assert!(ZEROED_BYTES.is_multiple_of(BLOCK_BYTES as u64));
const _: () = assert!(ZEROED_AHEAD_BYTES_MIN.is_multiple_of(BLOCK_BYTES as u64));
const _: () = assert!(ZEROED_AHEAD_BYTES_MIN <= ZEROED_AHEAD_BYTES_MAX);
const _: () = assert!(SHARDS_MAX <= u16::MAX as usize);
const _: () = assert!(METADATA_BACKLOG_BYTES_MAX + METADATA_BATCH_BYTES_MAX <= METADATA_QUEUE_BYTES_MAX);
const _: () = assert!(MAILBOX_MESSAGES_MAX.is_power_of_two());
const _: () = assert!(GROUP_LOAD_FACTOR >= 1);
const _: () = assert!(OFFSETS_BATCH_BYTES_MAX <= GROUP_STATE_BYTES_MAX);
const _: () = assert!(OPENED_RECORD_BYTES_MAX < LEGACY_CONVERTED_BYTES_MAX);
