import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A KafkaShareConsumer that takes the steps of harness/share_consumers.py. */
final class ShareSteps {
    private static final Map<Integer, ShareSteps> OPEN = new HashMap<>();

    private final KafkaShareConsumer<String, String> consumer;
    private final List<ConsumerRecord<String, String>> polled = new ArrayList<>();
    private final ArrayNode callbacks = JsonNodeFactory.instance.arrayNode();

    static ObjectNode perform(JsonNode asked, Map<String, Object> settings) {
        int id = asked.get("consumer").asInt();
        ShareSteps steps = OPEN.get(id);
        ObjectNode answer = JsonNodeFactory.instance.objectNode();
        ArrayNode rows = answer.putArray("rows");
        switch (asked.get("step").asText()) {
            case "open" -> OPEN.put(id, new ShareSteps(asked, settings));
            case "poll" -> steps.poll(Duration.ofMillis(asked.get("wait_ms").asLong()), rows);
            case "acknowledge" -> steps.acknowledge(asked.get("types"));
            case "commit_sync" -> steps.consumer.commitSync(Duration.ofMillis(asked.get("wait_ms").asLong()))
                    .forEach((partition, error) -> addOutcome(rows, partition, error.orElse(null)));
            case "commit_async" -> steps.consumer.commitAsync();
            case "callbacks" -> rows.addAll(steps.callbacks);
            case "close" -> OPEN.remove(id).consumer.close();
            default -> throw new IllegalArgumentException("unknown step: " + asked);
        }
        return answer;
    }

    private ShareSteps(JsonNode asked, Map<String, Object> settings) {
        settings.put("group.id", asked.get("group").asText());
        settings.put("share.acknowledgement.mode", asked.get("mode").asText());
        settings.put("share.acquire.mode", asked.get("record_limit").asBoolean() ? "record_limit" : "batch_optimized");
        settings.put("max.poll.records", asked.get("records_max").asInt());
        settings.put("fetch.max.wait.ms", asked.get("wait_ms").asInt());
        consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.setAcknowledgementCommitCallback(
                (offsets, error) -> offsets.keySet().forEach(partition -> addOutcome(callbacks, partition, error)));
        List<String> topics = new ArrayList<>();
        asked.get("topics").forEach(topic -> topics.add(topic.asText()));
        consumer.subscribe(topics);
    }

    private void poll(Duration wait, ArrayNode rows) {
        polled.clear();
        for (ConsumerRecord<String, String> record : consumer.poll(wait)) {
            polled.add(record);
            rows.addArray().add(record.topic()).add(record.partition()).add(record.offset()).add(record.value())
                    .add(record.deliveryCount().orElseThrow());
        }
    }

    private void acknowledge(JsonNode types) {
        for (int index = 0; index < types.size(); index++) {
            consumer.acknowledge(polled.get(index), AcknowledgeType.forId((byte) types.get(index).asInt()));
        }
    }

    private static void addOutcome(ArrayNode rows, TopicIdPartition partition, Exception error) {
        int code = error == null ? 0 : Errors.forException(error).code();
        rows.addArray().add(partition.topic()).add(partition.partition()).add(code);
    }
}
