// One process: Kafka's Raft client with Kafka's log, snapshot files and quorum-state file.
//
// Kafka syncs each write before its poll returns. A crash between two commands therefore loses nothing on the disk.

package org.apache.kafka.raft;

import java.io.IOException;
import java.io.PrintStream;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.Queue;
import java.util.Random;
import java.util.concurrent.CompletableFuture;

import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.memory.MemoryPool;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.message.FetchSnapshotResponseData;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.FetchResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.utils.LogContext;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.raft.internals.BatchMemoryPool;
import org.apache.kafka.raft.internals.KafkaRaftLog;
import org.apache.kafka.server.common.ApiMessageAndVersion;
import org.apache.kafka.server.common.Feature;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.server.common.OffsetAndEpoch;
import org.apache.kafka.snapshot.FileRawSnapshotWriter;
import org.apache.kafka.snapshot.RecordsSnapshotWriter;
import org.apache.kafka.snapshot.Snapshots;

final class Replica {
    private static final int FETCH_WAIT_MS = 500;
    private static final int SHUTDOWN_TIMEOUT_MS = 5000;
    /** Kafka polls without a pause in some states. The clock must move all the same. */
    private static final int POLLS_PER_COMMAND_MAX = 20;
    /** All processes share it, because a buffer has 8 MiB. */
    private static final MemoryPool BUFFERS = new BatchMemoryPool(5, KafkaRaftClient.MAX_BATCH_SIZE_BYTES);

    record Identity(String clusterId, int node, Uuid directory, String address) { }

    final VirtualTime time;
    final Wire wire;
    private final Path directory;
    private final PrintStream out;
    private final Inbox inbox = new Inbox();
    private final KafkaRaftLog log;
    private final KafkaRaftClient<ApiMessageAndVersion> client;
    private final Controller controller;
    private final KafkaFaults faults;
    private CompletableFuture<Void> stopped = new CompletableFuture<>();
    /** An exception in the callback of a future, which would hide it. */
    private Throwable failure;

    // The state at the last report.
    private OffsetAndEpoch reportedEnd;
    private int reportedEpoch;
    private OffsetAndEpoch reportedSnapshot = Snapshots.BOOTSTRAP_SNAPSHOT_ID;

    /** Writes the same snapshot as `kafka-storage format --initial-controllers`. */
    static void format(Path directory, VirtualTime time, Optional<DynamicVoters> voters) throws IOException {
        Utils.delete(directory.toFile());
        Files.createDirectories(directory);
        if (voters.isPresent()) {
            var builder = new RecordsSnapshotWriter.Builder().setTime(time).setMemoryPool(BUFFERS)
                .setMaxBatchSizeBytes(KafkaRaftClient.MAX_BATCH_SIZE_BYTES)
                .setRawSnapshotWriter(FileRawSnapshotWriter.create(directory, Snapshots.BOOTSTRAP_SNAPSHOT_ID))
                .setKraftVersion(KRaftVersion.KRAFT_VERSION_1)
                .setVoterSet(voters.map(it -> it.toVoterSet(Wire.LISTENER.value())));
            try (var writer = builder.build(MetadataRecordSerde.INSTANCE)) {
                writer.freeze();
            }
        }
    }

    Replica(Identity identity, Path directory, Map<String, String> settings, long seed, VirtualTime time, Wire wire,
        PrintStream out) throws IOException {
        this.directory = directory;
        this.time = time;
        this.out = out;
        this.wire = wire;

        // Kafka's follower refuses a response that is larger than a segment.
        Map<String, String> logSettings = new HashMap<>(settings);
        logSettings.remove(MetadataLogConfig.INTERNAL_METADATA_LOG_SEGMENT_BYTES_CONFIG);
        var logConfig = new AbstractConfig(MetadataLogConfig.CONFIG_DEF, logSettings, false);
        log = KafkaRaftLog.createLog(Topic.CLUSTER_METADATA_TOPIC_PARTITION, Uuid.METADATA_TOPIC_ID, directory.toFile(),
            time, time, new MetadataLogConfig(logConfig), identity.node);

        var config = new QuorumConfig(new AbstractConfig(QuorumConfig.CONFIG_DEF, settings, false));
        var address = InetSocketAddress.createUnresolved(Utils.getHost(identity.address), Utils.getPort(identity.address));
        client = new KafkaRaftClient<>(OptionalInt.of(identity.node), identity.directory, MetadataRecordSerde.INSTANCE,
            wire, inbox, log, BUFFERS, time, time, FETCH_WAIT_MS, true, identity.clusterId,
            QuorumConfig.parseBootstrapServers(config.bootstrapServers()),
            Endpoints.fromInetSocketAddresses(Map.of(Wire.LISTENER, address)), Feature.KRAFT_VERSION.supportedVersionRange(),
            new LogContext("[node " + identity.node + "] "), new Random(seed), config);
        client.initialize(QuorumConfig.parseVoterConnections(config.voters()),
            new FileQuorumStateStore(directory.resolve(FileQuorumStateStore.DEFAULT_FILE_NAME).toFile()),
            new Metrics(time), ignored -> { });
        long snapshotBytes = logConfig.getLong(MetadataLogConfig.METADATA_SNAPSHOT_MAX_NEW_RECORD_BYTES_CONFIG);
        controller = new Controller(client, snapshotBytes, this::reportCommitted);
        client.register(controller);
        faults = new KafkaFaults(client, log, wire);
    }

    void serve(long id, ByteBuffer frame) {
        RequestHeader header = RequestHeader.parse(frame);
        var body = new ByteBufferAccessor(frame);
        AbstractRequest request = AbstractRequest.parseRequest(header.apiKey(), header.apiVersion(), body).request;
        CompletableFuture<ApiMessage> response = switch (header.apiKey()) {
            case FETCH -> handle(header, request).thenApply(data -> FetchResponse.of((FetchResponseData) data).data());
            case FETCH_SNAPSHOT -> handle(header, request)
                .thenApply(data -> KafkaFaults.encodable((FetchSnapshotResponseData) data));
            case VOTE, BEGIN_QUORUM_EPOCH, END_QUORUM_EPOCH, DESCRIBE_QUORUM, ADD_RAFT_VOTER,
                REMOVE_RAFT_VOTER, UPDATE_RAFT_VOTER -> handle(header, request);
            default -> controller.serve(request);
        };
        response.thenAccept(data -> wire.answer(id, header, request.data(), data)).exceptionally(error -> {
            failure = error.getCause();
            return null;
        });
    }

    private CompletableFuture<ApiMessage> handle(RequestHeader header, AbstractRequest request) {
        var inbound = new RaftRequest.Inbound(Wire.LISTENER, header.correlationId(), header.apiVersion(), request.data(),
            time.milliseconds());
        client.handle(inbound);
        return inbound.completion.thenApply(RaftResponse.Outbound::data);
    }

    void stop() {
        stopped = client.shutdown(SHUTDOWN_TIMEOUT_MS);
    }

    void close() {
        log.close();
    }

    /** Polls until the client would wait, and returns the closing line. */
    String run() throws IOException {
        try {
            return pollAndReport();
        } catch (RuntimeException error) {
            if (failure == null && faults.explains(error, inbox.lastRead)) {
                return "stopped";
            }
            throw error;
        }
    }

    private String pollAndReport() throws IOException {
        faults.resignIfRemoved();
        int polls = 0;
        do {
            faults.pollAndRewindVoters();
        } while (!stopped.isDone() && inbox.waitMs() == 0 && ++polls < POLLS_PER_COMMAND_MAX);
        if (failure != null) {
            throw new IllegalStateException("a request has failed", failure);
        }
        reportSnapshot();
        if (controller.maybeSnapshot()) {
            reportSnapshot();
            // Kafka would wait for up to a minute, which is longer than most runs.
            log.maybeClean();
        }
        reportWrites();
        return stopped.isDone() ? "stopped" : "idle " + Math.max(1, Math.min(inbox.waitMs(), time.nextExpirationInMs()));
    }

    private void reportCommitted(Batch<?> batch) {
        out.println("committed " + (batch.lastOffset() + 1) + " " + read(batch.baseOffset(), 1));
    }

    private void reportSnapshot() throws IOException {
        OffsetAndEpoch id = log.latestSnapshotId().orElse(reportedSnapshot);
        if (!id.equals(reportedSnapshot)) {
            reportedSnapshot = id;
            byte[] bytes = Files.readAllBytes(Snapshots.snapshotPath(directory, id));
            out.println("snapshot " + id.offset() + " " + id.epoch() + " " + HexFormat.of().formatHex(bytes));
        }
    }

    private void reportWrites() {
        var end = new OffsetAndEpoch(log.endOffset().offset(), log.lastFetchedEpoch());
        if (!end.equals(reportedEnd)) {
            out.println("tail " + read(log.highWatermark().offset(), Integer.MAX_VALUE));
        }
        if (!end.equals(reportedEnd) || client.quorum().epoch() != reportedEpoch) {
            out.println("synced");
        }
        reportedEnd = end;
        reportedEpoch = client.quorum().epoch();
    }

    /** Whole batches in hexadecimal, and at least one if the log has any from that offset. */
    private String read(long offset, int bytesMax) {
        StringBuilder hex = new StringBuilder();
        for (RecordBatch batch : log.read(offset, Isolation.UNCOMMITTED, bytesMax).records.batches()) {
            ByteBuffer buffer = ByteBuffer.allocate(batch.sizeInBytes());
            batch.writeTo(buffer);
            HexFormat.of().formatHex(hex, buffer.array());
        }
        return hex.toString();
    }

    /** A queue that never blocks. It notes how long the client wanted to wait. */
    private static final class Inbox implements RaftMessageQueue {
        private final Queue<RaftMessage> messages = new ArrayDeque<>();
        private boolean isWoken;
        private long timeoutMs;
        private RaftMessage lastRead;

        long waitMs() {
            return isWoken || !messages.isEmpty() ? 0 : timeoutMs;
        }

        @Override
        public RaftMessage poll(long wantedMs) {
            timeoutMs = isWoken || !messages.isEmpty() ? 0 : wantedMs;
            isWoken = false;
            lastRead = messages.poll();
            return lastRead;
        }

        @Override
        public void add(RaftMessage message) {
            messages.add(message);
        }

        @Override
        public boolean isEmpty() {
            return messages.isEmpty();
        }

        @Override
        public void wakeup() {
            isWoken = true;
        }
    }
}
