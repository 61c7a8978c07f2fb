// The faults of Kafka 4.3.1 that runs meet, and how the judge gets past each. No check of the simulation knows of them,
// and a run that meets one must still reach its end. CORELANE_SIMULATION_KAFKA_LOG=ERROR prints the ends and the repairs.

package org.apache.kafka.raft;

import java.lang.reflect.Field;
import java.util.Optional;

import org.apache.kafka.common.message.EndQuorumEpochRequestData;
import org.apache.kafka.common.message.FetchSnapshotResponseData;
import org.apache.kafka.common.message.VoteRequestData;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.raft.internals.KRaftControlRecordStateMachine;
import org.apache.kafka.raft.internals.KafkaRaftLog;
import org.apache.kafka.server.common.OffsetAndEpoch;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

final class KafkaFaults {
    /** Kafka asks again at once while it knows no leader. A fast network would carry 10,000 such Fetches a second. */
    static final long NOT_LEADER_DELAY_MS = 50;

    private static final Logger LOGGER = LoggerFactory.getLogger(KafkaFaults.class);
    private static final Field CONTROL_RECORDS = field(KafkaRaftClient.class, "partitionState");
    private static final Field NEXT_OFFSET = field(KRaftControlRecordStateMachine.class, "nextOffset");
    /** With this next offset, Kafka reads the latest snapshot and the log as at a start. */
    private static final long UNREAD = -1;

    private final KafkaRaftClient<?> client;
    private final KafkaRaftLog log;
    private final Wire wire;
    private final LeaderAndEpoch leaderAtStart;
    private final boolean startedUnattached;
    private long removedAt = Long.MAX_VALUE;

    KafkaFaults(KafkaRaftClient<?> client, KafkaRaftLog log, Wire wire) {
        this.client = client;
        this.log = log;
        this.wire = wire;
        leaderAtStart = client.leaderAndEpoch();
        startedUnattached = client.quorum().isUnattached();
    }

    /** Whether a known fault explains an exception. It ends Kafka's process, which a supervisor then starts again. */
    boolean explains(RuntimeException error, RaftMessage lastRead) {
        String text = String.valueOf(error.getMessage());
        boolean isKnown = hasLostItsEpochs(text) || hearsResignationWithoutAddress(text, lastRead)
            || lastRead instanceof RaftResponse.Inbound response
                && (isToldThatItLeads(text, response) || hearsRemovedVoter(text, response) || hearsLeaderWithoutAddress(text));
        if (isKnown) {
            LOGGER.error("Node {} ends with a known fault: {}", client.nodeId().getAsInt(), text);
        }
        return isKnown;
    }

    /**
     * A restart moves the log's start back to its first segment, but the epochs before the snapshot stay forgotten. A
     * truncation to the snapshot's end then leaves no epoch. The next start empties the log.
     */
    private boolean hasLostItsEpochs(String text) {
        long end = log.endOffset().offset();
        return text.startsWith("Log doesn't have a last fetch epoch") && log.startOffset() < end
            && log.latestSnapshotId().filter(snapshot -> snapshot.offset() == end).isPresent();
    }

    /** Kafka's EndQuorumEpoch lacks the address of the leader, which may no longer be a voter. Corelane's has it. */
    private boolean hearsResignationWithoutAddress(String text, RaftMessage message) {
        return text.startsWith("Unknown leader endpoints") && message != null
            && message.data() instanceof EndQuorumEpochRequestData request
            && wire.isKafka(request.topics().get(0).partitions().get(0).leaderId());
    }

    /** A leader returns with an empty disk, and a follower still names it. Corelane never names a node to itself. */
    private boolean isToldThatItLeads(String text, RaftResponse.Inbound response) {
        return text.startsWith("Received request or response with leader " + client.nodeId() + " ")
            && wire.isKafka(response.source());
    }

    /** The leader removes a voter while its BeginQuorumEpoch to that voter is in flight. The voter cannot know. */
    private static boolean hearsRemovedVoter(String text, RaftResponse.Inbound response) {
        return text.equals("Unexpected acknowledgement from non-voter " + response.source().id());
    }

    /**
     * A node starts unattached if its leader is not among the voters in its log. It fails on any successful Fetch until
     * another message names the leader's address. The leader cannot tell that Fetch from a follower's.
     */
    private boolean hearsLeaderWithoutAddress(String text) {
        return text.startsWith("Expected to be Follower, but the current state is ") && startedUnattached
            && leaderAtStart.leaderId().isPresent() && leaderAtStart.equals(client.leaderAndEpoch());
    }

    /**
     * A candidate that has lost, and has followed the winner, restarts as a candidate of the same epoch. Kafka answers its
     * request with INVALID_REQUEST. Corelane must neither send such a request nor give that answer.
     */
    static boolean isVoteInDecidedEpoch(ApiMessage request) {
        return request instanceof VoteRequestData vote && vote.topics().get(0).partitions().stream()
            .anyMatch(it -> !it.preVote() && it.lastOffsetEpoch() == it.replicaEpoch());
    }

    /**
     * Kafka's reader of control records keeps its offset when the log is truncated, or replaced by a snapshot. It misses
     * each change of the voters below the old end, and the node then elects, commits and writes snapshots with the wrong
     * voters. That breaks Raft's safety, so the judge moves the offset back.
     */
    void pollAndRewindVoters() {
        long endBefore = log.endOffset().offset();
        Optional<OffsetAndEpoch> snapshotBefore = log.latestSnapshotId();
        client.poll();
        long end = log.endOffset().offset();
        if (!log.latestSnapshotId().equals(snapshotBefore) && end <= endBefore) {
            rewindVoters(UNREAD);
        } else if (end < endBefore) {
            rewindVoters(end);
        }
    }

    private void rewindVoters(long offset) {
        LOGGER.error("Node {} must read its voters again from offset {}", client.nodeId().getAsInt(), offset);
        try {
            var reader = (KRaftControlRecordStateMachine) CONTROL_RECORDS.get(client);
            NEXT_OFFSET.setLong(reader, offset);
            reader.updateState();
        } catch (IllegalAccessException error) {
            throw new IllegalStateException(error);
        }
    }

    /** A partition with an error has null records, which Kafka's encoder does not take. */
    static ApiMessage encodable(FetchSnapshotResponseData response) {
        response.topics().stream().flatMap(topic -> topic.partitions().stream())
            .filter(partition -> partition.unalignedRecords() == null)
            .forEach(partition -> partition.setUnalignedRecords(MemoryRecords.EMPTY));
        return response;
    }

    /** Kafka's leader resigns for its own removal only if that is committed before the request times out. */
    void resignIfRemoved() {
        if (!client.quorum().isLeader() || client.quorum().isVoter()) {
            removedAt = Long.MAX_VALUE;
            return;
        }
        removedAt = Math.min(removedAt, client.logEndOffset());
        if (client.highWatermark().orElse(-1) >= removedAt) {
            client.resign(client.quorum().epoch());
        }
    }

    private static Field field(Class<?> owner, String name) {
        try {
            Field field = owner.getDeclaredField(name);
            field.setAccessible(true);
            return field;
        } catch (NoSuchFieldException error) {
            throw new IllegalStateException(error);
        }
    }
}
