// Prints core/src/remote/format_tests/vectors.json: what Kafka's classes and Aiven's plugin write for one small segment.
//
//   java -cp 'tests/.work/kafka/libs/*:tests/.work/kafka-tiered/libs/*' tests/kafka-vectors/RemoteVectors.java EMPTY_FOLDER

import com.fasterxml.jackson.databind.ObjectMapper;
import io.aiven.kafka.tieredstorage.RemoteStorageManager;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.util.*;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.server.log.remote.metadata.storage.RemoteLogMetadataTopicPartitioner;
import org.apache.kafka.server.log.remote.metadata.storage.serialization.RemoteLogMetadataSerde;
import org.apache.kafka.server.log.remote.storage.*;

public class RemoteVectors {
    static final HexFormat HEX = HexFormat.of();
    static final TopicIdPartition PARTITION = new TopicIdPartition(Uuid.fromString("3q2-7wEjRWeJq83vAP8QIA"), 3, "orders");
    static final RemoteLogSegmentId ID = new RemoteLogSegmentId(PARTITION, Uuid.fromString("ABEiM0RVZneImaq7zN3u_w"));

    public static void main(String[] arguments) throws Exception {
        Path folder = Path.of(arguments[0]);
        Map<String, Object> vectors = new TreeMap<>();
        vectors.put("plain", upload(folder, 150, false, Map.of("chunk.size", "4194304")));
        vectors.put("aborts", upload(folder, 150, true, Map.of("chunk.size", "4194304", "key.prefix", "old/",
                "custom.metadata.fields.include", "REMOTE_SIZE,OBJECT_PREFIX,OBJECT_KEY")));
        vectors.put("compressed", upload(folder, 150, false, Map.of("chunk.size", "64", "compression.enabled", "true")));
        vectors.put("one chunk", upload(folder, 150, false, Map.of("chunk.size", "4194304", "compression.enabled", "true")));
        vectors.put("partition deletion", HEX.formatHex(new RemoteLogMetadataSerde().serialize(
                new RemotePartitionDeleteMetadata(PARTITION, RemotePartitionDeleteState.DELETE_PARTITION_MARKED, 1, 2))));
        List<String> partitions = new ArrayList<>();
        Random random = new Random(1);
        for (int count : new int[] {1, 3, 50, 50, 50, 50, 1000, Integer.MAX_VALUE}) {
            var partition = new TopicIdPartition(new Uuid(random.nextLong(), random.nextLong()), random.nextInt(500), "any");
            int chosen = new RemoteLogMetadataTopicPartitioner(count).metadataPartition(partition);
            partitions.add(partition.topicId() + " " + partition.partition() + " " + count + " " + chosen);
        }
        vectors.put("topic, index, count, metadata partition", partitions);
        System.out.println(new ObjectMapper().writerWithDefaultPrettyPrinter().writeValueAsString(vectors));
        System.exit(0);
    }

    static Map<String, Object> upload(Path folder, int size, boolean hasAborts, Map<String, String> more) throws Exception {
        Path root = Files.createTempDirectory(folder, "store");
        Map<String, String> settings = new HashMap<>(more);
        settings.put("storage.backend.class", "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage");
        settings.put("storage.root", root.toString());
        var plugin = new RemoteStorageManager();
        plugin.configure(settings);
        byte[] log = new byte[size];
        for (int at = 0; at < size; at++) {
            log[at] = (byte) (at < 64 ? 7 : at);
        }
        var segment = new RemoteLogSegmentMetadata(
                ID, 100, 199, 1700000000123L, 2, 1700000005000L, size, Map.of(4, 100L, 6, 150L), !hasAborts);
        var custom = plugin.copyLogSegmentData(segment, new LogSegmentData(
                Files.write(folder.resolve("log"), log), file(folder, ""), file(folder, "times"),
                hasAborts ? Optional.of(file(folder, "aborts")) : Optional.empty(), file(folder, "snapshot"),
                ByteBuffer.wrap("epochs".getBytes())));
        var finished = new RemoteLogSegmentMetadataUpdate(ID, 1700000006000L, custom, RemoteLogSegmentState.COPY_SEGMENT_FINISHED, 2);
        Map<String, Object> written = new TreeMap<>();
        written.put("started", HEX.formatHex(new RemoteLogMetadataSerde().serialize(segment)));
        written.put("finished", HEX.formatHex(new RemoteLogMetadataSerde().serialize(finished)));
        for (Path object : Files.walk(root).filter(Files::isRegularFile).toList()) {
            boolean isText = !object.toString().endsWith(".log");
            written.put(root.relativize(object).toString(), isText ? Files.readString(object) : HEX.formatHex(Files.readAllBytes(object)));
        }
        return written;
    }

    static Path file(Path folder, String content) throws Exception {
        return Files.writeString(folder.resolve("index-" + content), content);
    }
}
