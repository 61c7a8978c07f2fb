//! Every bound of the system, in one place, with the relations between them checked when this compiles.
//!
//! A queue, cache, list or timeout without a name here is a defect. Names end in their unit and `_MAX`.

/// Partitions that one CreateTopics request may ask for in all, as in Kafka.
pub const CREATE_TOPICS_PARTITIONS_MAX: usize = 10_000;

/// Records of one change of the cluster, which are one atomic batch of the metadata log; Kafka's limit too.
pub const METADATA_CHANGE_RECORDS_MAX: usize = 10_000;

/// Bytes of one batch of the metadata log. Kafka's followers of the log reserve as much for each read.
pub const METADATA_BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Bytes of changes that wait for the metadata log's next append; more are refused until some are on disk.
pub const METADATA_QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Records in one batch of a metadata snapshot.
pub const SNAPSHOT_BATCH_RECORDS_MAX: usize = 1_000;

/// Time between two looks whether old snapshots of the metadata log, and the log below them, can go; Kafka's too.
pub const METADATA_CLEAN_INTERVAL_MS: u64 = 60_000;

/// Partitions whose in-sync replicas one AlterPartition request changes; Kafka's controller writes no more records at once.
pub const ALTER_PARTITION_CHANGES_MAX: usize = METADATA_CHANGE_RECORDS_MAX;

/// Wait before such a change is asked for again, as in Kafka.
pub const ALTER_PARTITION_RETRY_MS: u64 = 50;

/// Bytes of the cluster's metadata log, or of a snapshot of it, in one answer of a controller.
pub const METADATA_FETCH_BYTES_MAX: i32 = 1024 * 1024;

/// Milliseconds that a controller waits for news before it answers that there are none.
pub const METADATA_FETCH_WAIT_MS: i32 = 500;

/// Largest snapshot of a cluster's metadata, which is held in memory while it is fetched. A million partitions take about
/// 100 MB.
pub const METADATA_SNAPSHOT_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// Milliseconds after which a controller that does not answer is given up, beyond what it may wait for news
/// (`controller.quorum.request.timeout.ms` in Kafka).
pub const METADATA_FETCH_TIMEOUT_MS: u64 = 2_000;

/// Milliseconds between two attempts to reach a controller: at first, and after many failures.
pub const CONTROLLER_BACKOFF_MS_MIN: u64 = 20;
/// See [`CONTROLLER_BACKOFF_MS_MIN`].
pub const CONTROLLER_BACKOFF_MS_MAX: u64 = 500;

/// Milliseconds after which a controller's answer is no longer waited for, and the request is sent again.
pub const CONTROLLER_ANSWER_MS_MAX: u64 = 30_000;

/// Milliseconds that a controller has at least for TLS and a login, however little patience there is for the request behind
/// them: a heartbeat would never get in to one that is busy. Two of these fit into a broker's session (9 s).
pub const CONTROLLER_LOGIN_MS_MIN: u64 = 3_000;

/// Partitions whose data directories one request names to the controllers.
pub const ASSIGNMENTS_AT_ONCE_MAX: usize = 2_250;

/// Milliseconds after which the controllers are told again in which data directories partitions are.
pub const ASSIGNMENT_RETRY_MS: u64 = 1_000;

/// Milliseconds for which a request to a coordinator waits for replicas (`offsets.commit.timeout.ms` in Kafka).
pub const COORDINATOR_ANSWER_MS_MAX: u64 = 5_000;

/// Milliseconds after which the answer of another broker to a coordinator is no longer waited for.
pub const PEER_ANSWER_MS_MAX: u64 = 10_000;

/// Milliseconds for which WriteTxnMarkers waits for replicas.
pub const MARKER_WAIT_MS_MAX: u64 = 8_000;
const _: () = assert!(MARKER_WAIT_MS_MAX < PEER_ANSWER_MS_MAX && COORDINATOR_ANSWER_MS_MAX < PEER_ANSWER_MS_MAX);

/// The same if a coordinator has sent it. The other markers of the request wait that long for a slow partition.
pub const COORDINATOR_MARKER_WAIT_MS: u64 = 200;

/// Milliseconds for which the result of a marker that took longer is kept for the coordinator's next request.
pub const LATE_MARKER_KEPT_MS: u64 = 10_000;

/// Connections of a shard to one broker for markers, and as many for verifications. Each has one request in flight.
pub const PEER_CONNECTIONS_MAX: usize = 32;

/// Requests in flight on those connections that wait for the same replicas.
pub const PEER_LANE_REQUESTS_MAX: usize = 4;

/// Markers or verifications that are merged into one request.
pub const PEER_BATCH_MAX: usize = 256;

/// Milliseconds after which an unused one of those connections is not trusted to be open.
pub const PEER_IDLE_MS_MAX: u64 = 60_000;

/// Milliseconds between two questions to a coordinator that is ending the transaction before
/// (`add.partitions.to.txn.retry.backoff.ms`).
pub const VERIFICATION_RETRY_MS: u64 = 20;

/// Milliseconds for which a client's request is offered to the controllers.
pub const FORWARDED_MS_MAX: u64 = 60_000;

/// Milliseconds for which clients wait for a topic or producer ids that the broker has asked the controllers for. Later requests
/// on their connections wait too.
pub const CONTROLLER_WAIT_MS_MAX: u64 = 1_000;

/// Topics that a broker has asked the controllers to create, without an answer yet.
pub const TOPIC_CREATIONS_MAX: usize = 10_000;

/// Milliseconds without a leader of the controllers after which a broker warns.
pub const LEADERLESS_WARNING_MS: u64 = 5_000;

/// Different reasons that a broker logs while it cannot follow the metadata log.
pub const METADATA_WARNINGS_MAX: usize = 32;

/// Milliseconds after which the next address of a host is tried beside one that has not answered (RFC 8305).
pub const CONNECT_ATTEMPT_DELAY_MS: u64 = 250;

/// Host names that a shard looks up at the same time, each on a thread.
pub const NAME_LOOKUPS_MAX: usize = 16;

/// Milliseconds between heartbeats while something that the broker wishes is not granted yet.
pub const HEARTBEAT_URGENT_MS: u64 = 20;

/// Milliseconds between two looks whether the partition of a new coordinator has its high watermark.
pub const COORDINATOR_LOOK_MS: u64 = 5;

/// Milliseconds between two looks for followers that have lagged behind for too long.
pub const ISR_LOOK_MS: u64 = 500;

/// Milliseconds after which the answer of another broker to a fetch is no longer waited for (`replica.socket.timeout.ms` in
/// Kafka).
pub const REPLICA_ANSWER_MS_MAX: u64 = 30_000;

/// Milliseconds that a follower waits for the steps of one response, such as syncs and cuts, before it fetches the other
/// partitions without them. While a step lasts, the leader holds a fetch no longer than this either.
pub const REPLICA_STEP_WAIT_MS_MAX: u16 = 10;

/// Responses of one leader, of the largest size, that a shard may hold for appends which have not ended. From there on it
/// fetches no more.
pub const REPLICA_UNSTORED_RESPONSES_MAX: usize = 3;

/// Bytes that the responses to all fetchers of a broker may ask for together. They share it evenly.
pub const REPLICA_FETCH_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Bytes that one fetcher may ask for, however many there are.
pub const REPLICA_RESPONSE_BYTES_MIN: usize = 128 * 1024;

/// Milliseconds that controllers get to move the leaderships of a broker that stops.
pub const CONTROLLED_SHUTDOWN_MS_MAX: u64 = 300_000;

/// Producer ids that a broker draws at once; as many as Kafka's controller gives out.
pub const PRODUCER_ID_BLOCK: i64 = 1_000;

/// Producer ids that a shard has left when it asks for the next block.
pub const PRODUCER_IDS_LOW: i64 = PRODUCER_ID_BLOCK / 10;

/// Length of a setting's name or value in bytes: the longest text that Kafka reads back from its metadata log.
pub const CONFIG_TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// Partitions that one DescribeTopicPartitions answer lists (`max.request.partition.size.limit`).
pub const DESCRIBE_PARTITIONS_MAX: usize = 2_000;

/// Batches of one producer that are remembered in a partition to recognise a repeated one.
pub const PRODUCER_BATCHES_MAX: usize = 5;

/// Bytes before the end of a log in which a start after a crash looks for the batches that a producer may repeat and
/// that its snapshot does not list.
pub const PRODUCER_SCAN_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Producers that one partition remembers; one more makes it forget the one that wrote least recently.
pub const PARTITION_PRODUCERS_MAX: usize = 10_000;

/// Length of a topic name in bytes.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Bytes of a topic's name that an error message repeats for each partition. A name that is cut is still too long for a topic.
pub const QUOTED_NAME_BYTES_MAX: usize = TOPIC_NAME_BYTES_MAX + 7;

/// Bytes that one positioned write of a shard's own to the page cache covers, up to a multiple of them in the file; larger
/// appends are cut.
/// The kernel looks for as much memory in one piece as a write is long, and where free memory is in small pieces it moves
/// others together first, in the middle of the write (decision 0009).
pub const APPEND_BYTES_MAX: usize = 64 * 1024;

/// Bytes that a compressed batch of an internal topic may open to: coordinators open it whole.
pub const COORDINATOR_BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes up to which messages of format 0 or 1 are converted at once, either way, and not on a helper thread.
pub const LEGACY_INLINE_BYTES_MAX: usize = 4 * 1024;

/// Bytes that stored batches may become in format 0 or 1, where each record has 34 bytes of its own.
pub const LEGACY_CONVERTED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Milliseconds behind the broker's clock up to which the largest timestamp of a compressed batch is believed of clients that
/// may name one that is too early.
pub const BELIEVED_TIMES_MS: i64 = 10_000;

/// Records at fault that the answer to one refused batch lists.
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

/// Bytes of batches that are gathered for one write each of their partitions, while more is known to be at hand. Less than
/// what a client usually has on its way, five requests of 128 KiB: else it and the broker wait for each other in turn.
pub const GATHERED_BYTES_MAX: usize = 256 * 1024;

/// Time that a client has for logging in. Kafka gives it as much as `connections.max.idle.ms`.
pub const LOGIN_MS_MAX: u64 = 10_000;

/// Time between two beginnings of logging in anew on one connection, as in Kafka.
pub const LOGIN_RENEWAL_MS_MIN: u64 = 1_000;

/// Bytes that the large frames of logins hold on one shard. One frame may go beyond it. They have a budget of their own, so
/// that clients who have not logged in take nothing from those who have.
pub const LOGIN_MEMORY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Missing bytes from which the rest of a frame is received straight into its own buffer instead of through a shared one.
pub const EXACT_RECEIVE_BYTES_MIN: usize = 32 * 1024;

/// Bytes of small requests that are received at once: about five batches of the default size.
pub const READ_AHEAD_BYTES: usize = 80 * 1024;

/// Size from which a request is worth a buffer of [`READ_AHEAD_BYTES`], all of which it keeps until it is served.
pub const READ_AHEAD_REQUEST_BYTES_MIN: usize = 4 * 1024;

/// Unanswered requests from which a connection does not read ahead. This bounds the buffers that they keep.
pub const READ_AHEAD_REQUESTS_MAX: usize = 8;

/// Plain bytes that are encrypted at once. A connection whose client takes nothing holds as much, and a little more.
pub const TLS_SEND_BYTES: usize = 64 * 1024;

/// Encrypted bytes of a large request that are received at once.
pub const TLS_RECEIVE_BYTES: usize = 64 * 1024;

/// Bytes of records that a TLS session makes by itself, as answers to its client, before somebody sends them. The
/// longest is the server's part of a handshake, with its certificates.
pub const TLS_OUTGOING_BYTES_MAX: usize = 256 * 1024;

/// Bytes of the document with the keys by which bearer tokens are signed.
pub const KEY_DOCUMENT_BYTES_MAX: u64 = 1024 * 1024;

/// Time for one attempt to download it.
pub const KEY_DOWNLOAD_MS_MAX: u64 = 5_000;

/// Time after which it is read again if it is a file.
pub const KEY_FILE_LOOK_MS: u64 = 5_000;

/// Time between two looks for a key that tokens name and that is not there. Anybody can send such a token.
pub const KEY_RENEWAL_MS_MIN: u64 = 5_000;

/// Bytes of a key store or a trust store that is read while the broker runs.
pub const STORE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Time for a TLS handshake.
pub const TLS_HANDSHAKE_MS_MAX: u64 = 10_000;

/// Time for the last record of a TLS session to reach its client.
pub const TLS_FAREWELL_MS_MAX: u64 = 1_000;

/// Rounds in which the key of a key store is made of its password. Today's tools write 10,000 or less.
pub const KEY_STORE_ITERATIONS_MAX: u32 = 10_000_000;

/// What a pattern of `ssl.principal.mapping.rules` may take when it is compiled, in bytes.
pub const MAPPING_RULE_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of the largest answer that our own client takes; above what any broker sends with Kafka's bounds.
pub const CLIENT_FRAME_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Time for which our own client goes on asking for a topic that the cluster says is not there.
pub const UNKNOWN_TOPIC_MS_MAX: u64 = 10_000;

/// Time after which our own consumer says that it cannot read a partition, and still tries.
pub const UNAVAILABLE_PARTITION_MS: u64 = 5_000;

/// Bytes that the large requests of all shards together hold in memory while they are received and served, unless
/// `queued.max.request.bytes` says otherwise. One request may go beyond it.
pub const REQUEST_MEMORY_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The part of that memory which only requests get that come quickly: one of so many.
pub const QUICK_MEMORY_DIVISOR: usize = 4;

/// Bytes that a request may take while it is served, beside its frame, before it needs memory of the same budget: a fetch of a
/// thousand partitions.
pub const SERVED_BYTES_FREE: usize = 1024 * 1024;

/// Questions about groups or transactions that one request puts to coordinators at the same time.
pub const REQUESTED_AT_ONCE_MAX: usize = 256;

/// Names in one request that are answered although they stand there before.
pub const REPEATS_ANSWERED_MAX: usize = 100;

/// Bytes that each part of a request takes until it is answered, beside its own: its part of the answer, and of what shards tell
/// each other. tests/hostile measures them for every API.
pub const SERVED_PART_BYTES: usize = 768;

/// Bytes of a large request that must have come to tell whether it comes quickly,
pub const QUICK_PROOF_BYTES: usize = 32 * 1024;

/// the time after which it does not if fewer have come,
pub const QUICK_PROOF_MS: u64 = 100;

/// and the pace that it needs.
pub const QUICK_BYTES_PER_MS_MIN: u64 = QUICK_PROOF_BYTES as u64 / QUICK_PROOF_MS;

/// Time between two looks of a shard on which requests wait whether others have given memory back.
pub const MEMORY_LOOK_MS: u64 = 10;

/// Bytes that answers to fetches hold in memory until their readers take them; beyond it each gets a little.
pub const ANSWER_MEMORY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The least part of that for one shard. Beyond 16 shards, the whole grows with them.
pub const SHARD_ANSWER_MEMORY_BYTES_MIN: usize = 4 * 1024 * 1024;

/// Logs of a node that are cleaned at the same time. They share `log.cleaner.dedupe.buffer.size`.
pub const CLEANINGS_AT_ONCE_MAX: u64 = 8;

/// Bytes that the fetch sessions of one shard hold. A client whose session does not fit fetches without one.
pub const FETCH_SESSIONS_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes that one partition takes in a fetch session at most, with the longest name of a topic.
pub const FETCH_SESSION_ENTRY_BYTES: usize = 448;

/// Fetch sessions of followers on one shard. They come on top of those that the settings allow.
pub const FOLLOWER_SESSIONS_MAX: usize = 1_024;

/// Partitions in the subscriptions that one shard keeps for consumers, and as many for followers. Each takes some 600
/// bytes there and at its owner. A reader whose subscription does not fit has each request ask about all partitions.
pub const SUBSCRIPTION_ROWS_MAX: usize = 128 * 1024;

/// Rows that a subscription may have beyond twice those that it uses. One with more is made anew.
pub const SUBSCRIPTION_FREE_ROWS_MAX: usize = 1_024;

/// Milliseconds without a request after which a subscription gives way to another.
pub const SUBSCRIPTION_IDLE_MS: u64 = 10_000;

/// Notices with a result that an owner sends for one partition between two requests of its reader.
pub const NOTICES_PER_FETCH_MAX: u8 = 3;

/// Partitions with an error in one response, beyond which its fetch session ends. Each further request of a few bytes would
/// have all of them answered again.
pub const FETCH_SESSION_ERRORS_MAX: usize = SERVED_BYTES_FREE / SERVED_PART_BYTES;

/// Partitions of a fetch session that may serve several requests at once. No budget knows what these requests take.
pub const FETCH_SESSION_SHARED_ENTRIES_MAX: usize = SERVED_BYTES_FREE / SERVED_PART_BYTES;

/// Bytes of a large request that must have come before it gets room for all of it.
pub const FRAME_PART_BYTES: usize = 1024 * 1024;

/// Time that a large request may take beyond its slowest pace while others wait for the memory that it holds,
pub const FRAME_WAIT_MS: u64 = 5_000;

/// and that pace. A client that sends 500 KB more slowly gives up itself after 30 s (`request.timeout.ms`).
pub const FRAME_BYTES_PER_MS_MIN: u64 = 16;

/// Time between two looks for requests that are slower.
pub const FRAME_LOOK_MS: u64 = 500;

/// Batches that one write to a partition takes together.
pub const APPEND_GROUP_BATCHES_MAX: usize = 256;

/// Bytes from which a write to a partition takes no further batch.
pub const APPEND_GROUP_BYTES_MAX: usize = 1024 * 1024;

/// Room on the disk that a partition whose write has failed waits for before it takes records again: as much as one
/// write takes.
pub const RESUME_FREE_BYTES: u64 = APPEND_GROUP_BYTES_MAX as u64;

/// Time between two looks of such a partition whether it can take records again.
pub const RESUME_INTERVAL_MS: u64 = 1_000;

/// Bytes of a block: a write past the page cache begins at the bounds of one and is a number of them.
pub const BLOCK_BYTES: usize = 4 * 1024;

/// Zeros that are put on the device at once, behind a log whose appends go past the page cache.
pub const ZEROED_BYTES: u64 = 1024 * 1024;

/// Zeros that such a log has ahead of it, at least: as many as its segment has bytes,
pub const ZEROED_AHEAD_BYTES_MIN: u64 = 64 * 1024;

/// and at most. With less than half of that more are made.
pub const ZEROED_AHEAD_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Bytes written to a partition after which the device is started on them.
pub const WRITEBACK_BYTES: u64 = 4 * 1024 * 1024;

/// Bytes of a page of the page cache, where it has the largest.
pub const PAGE_BYTES_MAX: u64 = 64 * 1024;

/// Bytes written to a partition after which they are synced in the background, which moves its recovery point.
pub const UNSYNCED_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Batches at the end of a log whose places its owner remembers.
pub const RECENT_BATCHES_MAX: usize = 16;

/// Index entries that wait in memory before they are written to their files.
pub const UNWRITTEN_INDEX_ENTRIES_MAX: usize = 512;

/// Bytes of an index file that a search reads at once, when it has come near enough: a page.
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
/// Bytes of a log that a cleaner looks at at once, if its batches are not larger.
pub const CLEANER_PIECE_BYTES: usize = 1024 * 1024;

/// Logs that a shard opens or closes at the same time, each with some files of its own.
pub const LOGS_AT_ONCE_MAX: usize = 64;

/// Milliseconds for which new metadata wait for slow logs that change their roles or are deleted. These then go on by themselves.
pub const SLOW_LOG_WAIT_MS_MAX: u64 = 2_000;

/// Time between two writes of the checkpoint files.
pub const CHECKPOINT_INTERVAL_MS: u64 = 60_000;

/// Time between two looks at what has waited long enough: unsynced records, silent producers.
pub const HOUSEKEEPING_INTERVAL_MS: u64 = 100;

/// Time between two looks for idempotent producers that are silent, in each partition.
pub const PRODUCER_EXPIRY_INTERVAL_MS: u64 = 600_000;

/// How long a start waits for a port that is in use. On an idle machine a killed broker holds its own for about 10 ms.
pub const PORT_WAIT_MS_MAX: u64 = 2_000;

/// Time that requests in progress get to end when the node stops.
pub const STOP_WAIT_MS_MAX: u64 = 5_000;

/// Time between two looks of a shard for questions of the admin plane.
pub const METRICS_POLL_MS: u64 = 50;

/// Questions of the admin plane that wait for one shard. More are refused: it stands still.
pub const METRICS_QUERIES_MAX: usize = 8;

/// Clients whose telemetry a shard remembers; Kafka's limit for a broker.
pub const TELEMETRY_CLIENTS_MAX: usize = 16_384;

/// Milliseconds for which a silent client is remembered at least, as in Kafka.
pub const TELEMETRY_MEMORY_MS_MIN: u64 = 60_000;

/// Pushes of clients that wait for the admin plane. More are refused, and come again.
pub const TELEMETRY_PUSHES_MAX: usize = 64;

/// Attributes of a resource, and of a point, in a push. Values with more are left out.
pub const TELEMETRY_ATTRIBUTES_MAX: usize = 32;

/// Bytes of a name or a label in a push. Values with a longer name are left out, and a longer label is cut.
pub const TELEMETRY_TEXT_BYTES_MAX: usize = 256;

/// Memory that the values of one client may take. It also bounds the work on one push.
pub const TELEMETRY_CLIENT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Memory that the last values of clients' metrics may take. Their page is smaller.
pub const TELEMETRY_VALUES_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Longest name or version of a client's software that a connection remembers.
pub const SOFTWARE_NAME_BYTES_MAX: usize = 255;

/// Time between two questions of the admin plane how a shard is.
pub const HEALTH_INTERVAL_MS: u64 = 250;

/// Time after which a shard that does not answer counts as stuck, and the process as one that had better be restarted.
pub const SHARD_ANSWER_MS_MAX: u64 = 10_000;

/// Connections to the admin plane; one more waits until another has ended.
pub const ADMIN_CONNECTIONS_MAX: usize = 64;

/// Time that a client of the admin plane has for the next request,
pub const ADMIN_REQUEST_MS_MAX: u64 = 10_000;

/// and time after which its connection ends with the response that is being sent.
pub const ADMIN_CONNECTION_MS_MAX: u64 = 60_000;

/// Bytes of large responses that wait to be sent. The admin plane, the console and the registry each have this budget.
pub const ADMIN_RESPONSES_BYTES_MAX: u32 = 128 * 1024 * 1024;

/// Bytes of a response that needs no room in that budget.
pub const ADMIN_SMALL_RESPONSE_BYTES_MAX: usize = 128 * 1024;

/// Threads that each of the three may have for long computations and for resolving names.
pub const ADMIN_BLOCKING_THREADS_MAX: usize = 4;

/// Stack of their threads. An overflow ends the process, so this is four times what the deepest schema is tested with.
pub const ADMIN_STACK_BYTES: usize = 8 * 1024 * 1024;

/// Characters of a panic's message that these threads log.
pub const PANIC_MESSAGE_CHARACTERS_MAX: usize = 400;

/// Time that a scrape of metrics waits for the shards.
pub const SCRAPE_MS_MAX: u64 = 8_000;

/// Age up to which what the shards said serves another scrape too.
pub const REPORT_AGE_MS_MAX: u64 = 500;

/// Partitions of a broker that have series of their own among the metrics, about twenty each.
pub const METRICS_PARTITIONS_MAX: usize = 1_000;

/// Topics that have series of their own, about ten each.
pub const METRICS_TOPICS_MAX: usize = 1_000;

/// Bytes of the name of a consumer group that has series of its own. Each series repeats it.
pub const METRICS_GROUP_NAME_BYTES_MAX: usize = 512;

/// Pairs of a consumer group and a partition that have series of their own, two each.
pub const METRICS_GROUP_PARTITIONS_MAX: usize = 5_000;

/// Partitions of a shard in which a scrape looks up how old the first record is that a group has not read.
pub const LAGGING_PARTITIONS_MAX: usize = 1_000;

/// Time that a task may hold a shard before it yields, in microseconds.
pub const TASK_BUDGET_US: u64 = 300;

/// Questions of one connection in a row that all went to one other shard, after which the connection moves there.
pub const MOVE_AFTER_REQUESTS: u32 = 16;

/// Time over which a shard looks how busy it is.
pub const LOAD_WINDOW_MS: u64 = 1_000;

/// Share of its time, in thousandths, from which on a shard takes no connections over.
pub const BUSY_PERMILLE: u64 = 500;

/// Share of its time, in thousandths, from which on a shard gives connections away to one that is not busy.
pub const OVERLOADED_PERMILLE: u64 = 900;
const _: () = assert!(BUSY_PERMILLE < OVERLOADED_PERMILLE && OVERLOADED_PERMILLE <= 1_000);

/// Connections of one shard.
pub const CONNECTIONS_MAX: usize = 16 * 1024;

/// Groups of one coordinator, which is one partition of `__consumer_offsets`.
pub const GROUPS_MAX: usize = 64 * 1024;

/// Members of one group, whatever `group.max.size` allows.
pub const GROUP_MEMBERS_MAX: usize = 16 * 1024;

/// Different patterns that the members of one group subscribe to. One heartbeat may wait for all of them.
pub const GROUP_PATTERNS_MAX: usize = 64;

/// Names that one step matches against a pattern. Each may take milliseconds.
pub const PATTERN_MATCHES_AT_ONCE_MAX: usize = 8;

/// Microseconds for which one job of a helper thread should run such steps.
pub const PATTERN_JOB_US: u64 = 2_000;

/// Milliseconds that a heartbeat waits for the patterns of its group, unless it brings a new one. Its session runs meanwhile.
pub const PATTERN_WAIT_MS_MAX: u64 = 1_000;

/// Committed offsets of one coordinator, those of open transactions and of commits on their way included.
pub const GROUP_OFFSETS_MAX: usize = 256 * 1024;

/// Bytes of groups, members, subscriptions, assignments and offsets that one coordinator holds.
pub const GROUP_STATE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How many times as much state as it may add to a coordinator loads from its log before it gives up: the log holds what
/// was admitted within [`GROUP_STATE_BYTES_MAX`], by this or an earlier release, or by Kafka, which has no such bound.
pub const GROUP_LOAD_FACTOR: usize = 4;

/// Longest part of a client's name or address that a group keeps, in bytes. What is kept must fit into a record and into
/// the answers to others.
pub const CLIENT_NAME_BYTES_MAX: usize = 16 * 1024;

/// What a pattern of clients may take when it is compiled, in bytes.
pub const CLIENT_PATTERN_BYTES_MAX: usize = 1024 * 1024;

/// Length of a pattern of topics or of transactional ids in a request, in bytes.
pub const REQUEST_PATTERN_BYTES_MAX: usize = 4 * 1024;

/// What such a pattern may take when it is compiled, in bytes. The time of a match grows with it. A class of Unicode, as
/// `\pL`, takes some 45 KiB.
pub const REQUEST_PATTERN_COMPILED_BYTES_MAX: usize = 256 * 1024;

/// Large classes of characters in such a pattern. Each takes memory before the compiled size is known.
pub const REQUEST_PATTERN_CLASSES_MAX: usize = 32;

/// The same in a pattern that ignores case. Folding the case of one takes up to 10 ms.
pub const REQUEST_PATTERN_FOLDED_CLASSES_MAX: usize = 2;

/// Changes of topics that a coordinator remembers for its groups. One that has not looked for longer matches its patterns
/// against all topics.
pub const GROUP_TOPIC_CHANGES_MAX: usize = 1024;

/// Appends of one coordinator that are on their way; commits are put off while there are so many.
pub const GROUP_APPENDS_MAX: usize = 4 * 1024;

/// Transactional ids of one coordinator, which is one partition of `__transaction_state`.
pub const TRANSACTIONAL_IDS_MAX: usize = 64 * 1024;

/// Bytes of transactional ids and the partitions of their transactions that one coordinator holds.
pub const TRANSACTION_STATE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// As [`GROUP_LOAD_FACTOR`], for [`TRANSACTION_STATE_BYTES_MAX`].
pub const TRANSACTION_LOAD_FACTOR: usize = 4;

/// Changes of transactional ids of one coordinator that are on their way; more are put off while there are so many.
pub const TRANSACTION_APPENDS_MAX: usize = 4 * 1024;

/// Partitions that wait at one coordinator until their transactions can begin; more are told to come again.
pub const TRANSACTION_VERIFICATIONS_MAX: usize = 16 * 1024;

/// Bytes of a batch of `__transaction_state` where nothing is said of it (Kafka's default of `max.message.bytes`).
pub const TRANSACTION_BATCH_BYTES_MAX: usize = OFFSETS_BATCH_BYTES_MAX;

/// Time after which a marker that a partition could not take, or a record that could not be written, is tried again.
pub const TRANSACTION_RETRY_MS: u64 = 100;

/// Bytes of one batch of `__consumer_offsets` where nothing is said of it (Kafka's default of `max.message.bytes`). The topic's
/// own setting may allow more, up to what a coordinator holds ([`GROUP_STATE_BYTES_MAX`]).
pub const OFFSETS_BATCH_BYTES_MAX: usize = 1024 * 1024 + 12;

/// Groups and offsets that one look for expired offsets takes before others get their turn; the last group is looked at
/// whole.
pub const EXPIRY_LOOK_MAX: usize = 4_096;

/// Time after which a new member that waits in JoinGroup is given up: it has no id yet and cannot send heartbeats.
pub const NEW_MEMBER_JOIN_MS_MAX: u64 = 300_000;

const _: () = assert!(EXACT_RECEIVE_BYTES_MIN <= READ_AHEAD_BYTES);
const _: () = assert!(QUICK_PROOF_BYTES <= EXACT_RECEIVE_BYTES_MIN);
/// Bytes of records that one partition may have in the wrong place: what a coordinator would load of them.
pub const RELOCATION_BYTES_MAX: usize = GROUP_STATE_BYTES_MAX * GROUP_LOAD_FACTOR;

/// Bytes at which a batch of moved records is closed.
pub const RELOCATION_BATCH_BYTES: usize = 256 * 1024;

/// Bytes of a compressed payload that are opened at once.
pub const OPENED_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of a compressed record that must be in memory whole, because a client of format 0 or 1 wants it.
pub const OPENED_RECORD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of a compressed record's key in a compacted topic, or in a message of format 0 or 1. It must be in memory whole.
pub const OPENED_KEY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes that one payload may open to. No batch without compression is longer, because its length is an `i32`: more is an
/// attempt to keep a helper thread busy.
pub const OPENED_BYTES_MAX: usize = i32::MAX as usize;

/// Bytes of an opened payload that are kept in memory, so that the usual batch is opened once.
pub const OPENED_KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes of records that are compressed at once.
pub const COMPRESSED_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of messages in an old format that are compressed at once.
pub const LEGACY_PIECE_BYTES: usize = 64 * 1024;

/// Bytes of one block of snappy. It must be in memory whole, because its elements may refer to any byte before them.
pub const SNAPPY_BLOCK_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Tries of DeleteRecords to write down where the logs begin,
pub const DELETE_RECORDS_TRIES_MAX: u32 = 30;

/// and the wait between two of them.
pub const DELETE_RECORDS_RETRY_MS: u64 = 100;

/// Room on the disk that the metadata log keeps for changes that give room again: some thousand deletions of topics.
pub const METADATA_RESERVE_BYTES: u64 = 256 * 1024;

/// Time between two looks whether the records of coordinators are where they belong, at the one start that moves them.
pub const RELOCATION_LOOK_MS: u64 = 1;

/// Logs of ended segments that are not on the device yet, of all shards together.
pub const ENDED_LOGS_MAX: usize = 2048;

/// Such logs that each of many shards may have, at least.
pub const ENDED_LOGS_OF_A_SHARD_MIN: usize = 64;

/// Segments of a shard that end at the same time, and syncs that open files.
pub const FILES_AT_ONCE_MAX: usize = 32;

/// Segments whose files were opened for a while, of all shards together.
pub const OPENED_SEGMENTS_MAX: usize = 256;

/// Such segments that each of many shards may have, at least.
pub const OPENED_SEGMENTS_OF_A_SHARD_MIN: usize = 16;

/// Longest wait between two tries to open a file while the process has no descriptor left. The first waits are shorter.
pub const OPEN_RETRY_MS_MAX: u64 = 100;

/// Time after which a file that cannot be opened for lack of descriptors is an error.
pub const OPEN_WAIT_MS_MAX: u64 = 5_000;

/// Refusals of the authorizer that a shard logs in a second. A client that is refused again and again must not fill the log,
/// nor have the shard wait for it.
pub const LOGGED_REFUSALS_MAX: u32 = 100;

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

/// Refused connections that are kept for a while, so that their clients do not come back at once. Further ones are closed.
pub const HELD_CONNECTIONS_MAX: usize = 1024;

/// The log names one refused connection in so many milliseconds.
pub const LOGGED_CONNECTIONS_MS: u64 = 1_000;

const _: () = assert!(ZEROED_BYTES.is_multiple_of(BLOCK_BYTES as u64));
const _: () = assert!(ZEROED_AHEAD_BYTES_MIN.is_multiple_of(BLOCK_BYTES as u64));
const _: () = assert!(ZEROED_AHEAD_BYTES_MIN <= ZEROED_AHEAD_BYTES_MAX);
const _: () = assert!(SHARDS_MAX <= u16::MAX as usize);
const _: () = assert!(METADATA_BATCH_BYTES_MAX <= METADATA_QUEUE_BYTES_MAX);
const _: () = assert!(MAILBOX_MESSAGES_MAX.is_power_of_two());
const _: () = assert!(GROUP_LOAD_FACTOR >= 1);
const _: () = assert!(OFFSETS_BATCH_BYTES_MAX <= GROUP_STATE_BYTES_MAX);
const _: () = assert!(OPENED_RECORD_BYTES_MAX < LEGACY_CONVERTED_BYTES_MAX);
