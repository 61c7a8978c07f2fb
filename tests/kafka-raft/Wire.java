// The messages of one process as bytes. Kafka's classes encode and decode them, in the latest versions.

package org.apache.kafka.raft;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;

import org.apache.kafka.common.Node;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.network.Send;
import org.apache.kafka.common.network.TransferableChannel;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.protocol.SendBuilder;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.utils.Utils;

final class Wire implements NetworkChannel {
    static final ListenerName LISTENER = ListenerName.normalised("CONTROLLER");

    /** No fault of the network or of a machine explains these. */
    private static final List<Errors> FORBIDDEN = List.of(Errors.INVALID_REQUEST, Errors.UNKNOWN_SERVER_ERROR,
        Errors.INCONSISTENT_CLUSTER_ID, Errors.UNKNOWN_TOPIC_OR_PARTITION, Errors.UNKNOWN_TOPIC_ID);

    /** It tells the requests of Kafka's nodes from Corelane's. */
    private static final String CLIENT_ID = "kafka-judge";

    private record Pending(RaftRequest.Outbound outbound, RequestHeader header) { }

    private final Map<Integer, Pending> pending = new HashMap<>();
    private final PrintStream out;
    private final VirtualTime time;
    private final Map<Integer, String> kafkaAddresses;
    private int nextCorrelationId = 0;

    Wire(VirtualTime time, Map<Integer, String> kafkaAddresses, PrintStream out) {
        this.time = time;
        this.kafkaAddresses = kafkaAddresses;
        this.out = out;
    }

    boolean isKafka(int node) {
        return kafkaAddresses.containsKey(node);
    }

    /** The id of a bootstrap server is not that of its node. */
    boolean isKafka(Node peer) {
        return kafkaAddresses.containsValue(peer.host() + ":" + peer.port());
    }

    @Override
    public int newCorrelationId() {
        return nextCorrelationId++;
    }

    @Override
    public ListenerName listenerName() {
        return LISTENER;
    }

    @Override
    public void send(RaftRequest.Outbound outbound) {
        AbstractRequest request = KafkaNetworkChannel.buildRequest(outbound.data()).build();
        int id = outbound.correlationId();
        RequestHeader header = new RequestHeader(request.apiKey(), request.version(), CLIENT_ID, id);
        pending.put(id, new Pending(outbound, header));
        Node peer = outbound.destination();
        String frame = HexFormat.of().formatHex(bytesOf(request.toSend(header)));
        out.println("send " + id + " " + peer.id() + " " + peer.host() + ":" + peer.port() + " " + frame);
    }

    void responded(int id, ByteBuffer frame) {
        Pending request = pending.remove(id);
        AbstractResponse response = AbstractResponse.parseResponse(frame, request.header);
        checkErrors(response, "Kafka gets", request.outbound.data(), isKafka(request.outbound.destination()));
        if (response.errorCounts().containsKey(Errors.NOT_LEADER_OR_FOLLOWER)) {
            time.failAfter(KafkaFaults.NOT_LEADER_DELAY_MS)
                .whenComplete((none, timeout) -> complete(request.outbound, response.data()));
        } else {
            complete(request.outbound, response.data());
        }
    }

    /** Reports a lost connection as KafkaNetworkChannel does. */
    void disconnected(int id) {
        Pending request = pending.remove(id);
        complete(request.outbound, RaftUtil.errorResponse(request.header.apiKey(), Errors.BROKER_NOT_AVAILABLE));
    }

    void answer(long id, RequestHeader header, ApiMessage request, ApiMessage response) {
        byte[] frame = bytesOf(SendBuilder.buildResponseSend(header.toResponseHeader(), response, header.apiVersion()));
        ByteBuffer withoutSize = ByteBuffer.wrap(frame).position(Integer.BYTES);
        boolean isPeerKafka = CLIENT_ID.equals(header.clientId());
        checkErrors(AbstractResponse.parseResponse(withoutSize, header), "Kafka answers", request, isPeerKafka);
        out.println("answer " + id + " " + HexFormat.of().formatHex(frame));
    }

    private static void complete(RaftRequest.Outbound outbound, ApiMessage response) {
        var inbound = new RaftResponse.Inbound(outbound.correlationId(), response, outbound.destination());
        outbound.completion.complete(inbound);
    }

    private static void checkErrors(AbstractResponse response, String action, ApiMessage request, boolean isPeerKafka) {
        for (Errors error : FORBIDDEN) {
            boolean isKnown = error == Errors.INVALID_REQUEST && isPeerKafka && KafkaFaults.isVoteInDecidedEpoch(request);
            if (response.errorCounts().containsKey(error) && !isKnown) {
                throw new IllegalStateException(action + " " + error + " for " + request + ": " + response.data());
            }
        }
    }

    private static byte[] bytesOf(Send send) {
        Collector collector = new Collector();
        try {
            while (!send.completed()) {
                send.writeTo(collector);
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        return collector.bytes.toByteArray();
    }

    /** A socket that keeps its bytes. Records in a file can be encoded in no other way. */
    private static final class Collector implements TransferableChannel {
        final ByteArrayOutputStream bytes = new ByteArrayOutputStream();

        @Override
        public int write(ByteBuffer source) {
            byte[] array = Utils.toArray(source);
            source.position(source.limit());
            bytes.writeBytes(array);
            return array.length;
        }

        @Override
        public long write(ByteBuffer[] sources, int offset, int length) {
            long written = 0;
            for (int index = offset; index < offset + length; index++) {
                written += write(sources[index]);
            }
            return written;
        }

        @Override
        public long write(ByteBuffer[] sources) {
            return write(sources, 0, sources.length);
        }

        @Override
        public long transferFrom(FileChannel file, long position, long count) throws IOException {
            return file.transferTo(position, count, this);
        }

        @Override
        public boolean hasPendingWrites() {
            return false;
        }

        @Override
        public boolean isOpen() {
            return true;
        }

        @Override
        public void close() { }
    }
}
