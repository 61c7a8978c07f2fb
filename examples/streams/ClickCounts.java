import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;

/** Counts the clicks on each page in windows of five seconds. A click is a record whose value is the page. */
public class ClickCounts {
    static final String CLICKS = "clicks";
    static final String COUNTS = "clicks-per-page";
    static final Duration WINDOW = Duration.ofSeconds(5);
    static final List<String> PAGES = List.of("/home", "/docs", "/pricing");

    static Topology topology() {
        var text = Serdes.String();
        var builder = new StreamsBuilder();
        builder.stream(CLICKS, Consumed.with(text, text))
            .groupBy((key, page) -> page, Grouped.with("pages", text, text))
            .windowedBy(TimeWindows.ofSizeWithNoGrace(WINDOW))
            .count(Materialized.as("counts"))
            // Without this step, Streams also sends the intermediate counts of a window.
            .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.maxBytes(10_000_000).shutDownWhenFull())
                .withName("open-windows"))
            .toStream()
            .map((page, count) -> KeyValue.pair(page.key(), page.window().startTime() + " " + page.key() + " " + count))
            .peek((page, line) -> System.out.println(line.replaceAll("\\p{Cc}", "?")))
            .to(COUNTS, Produced.with(text, text));
        return builder.build();
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> connection = Map.of(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, arguments[0]);
        createTopics(connection);

        var settings = new Properties();
        settings.putAll(connection);
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "click-counts");
        settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        settings.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, System.getenv().getOrDefault("GROUP_PROTOCOL", "classic"));
        settings.put(StreamsConfig.STATE_DIR_CONFIG, "state");
        var streams = new KafkaStreams(topology(), settings);
        // The local state may belong to another broker. Streams restores it from its changelog topics.
        streams.cleanUp();
        // By default the application stays in its group, and the next start waits for that session to end.
        var leave = CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP)
            .withTimeout(Duration.ofSeconds(20));
        Runtime.getRuntime().addShutdownHook(new Thread(() -> streams.close(leave)));
        streams.start();

        System.err.println("Counting clicks. The first window closes in a few seconds. Ctrl-C stops.");
        try {
            sendClicks(connection, streams);
        } catch (ExecutionException failure) {
            System.err.println("A click could not be sent: " + failure.getCause().getMessage());
            System.exit(1);
        }
        if (List.of(KafkaStreams.State.PENDING_ERROR, KafkaStreams.State.ERROR).contains(streams.state())) {
            System.exit(1);
        }
    }

    /** Streams creates its internal topics, but not its input and output. */
    static void createTopics(Map<String, Object> connection) throws Exception {
        try (var admin = Admin.create(connection)) {
            // The broker sets the time of each click, so a slow sender cannot miss its window.
            var clicks = new NewTopic(CLICKS, Optional.of(1), Optional.empty())
                .configs(Map.of("message.timestamp.type", "LogAppendTime"));
            for (var topic : List.of(clicks, new NewTopic(COUNTS, Optional.of(1), Optional.empty()))) {
                try {
                    admin.createTopics(List.of(topic)).all().get();
                } catch (ExecutionException failure) {
                    if (!(failure.getCause() instanceof TopicExistsException)) {
                        throw failure;
                    }
                }
            }
        }
    }

    /** Stands in for a web site, with ten random clicks a second. */
    static void sendClicks(Map<String, Object> connection, KafkaStreams streams) throws Exception {
        var random = new Random();
        try (var producer = new KafkaProducer<>(connection, new StringSerializer(), new StringSerializer())) {
            while (streams.state().isRunningOrRebalancing()) {
                producer.send(new ProducerRecord<>(CLICKS, PAGES.get(random.nextInt(PAGES.size())))).get();
                Thread.sleep(100);
            }
        }
    }
}
