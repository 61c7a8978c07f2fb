import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.KafkaContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Each Kafka class of Testcontainers starts the image. ContainerTest comes from the manual. */
class KafkaModules {
    public static void main(String[] arguments) {
        var image = DockerImageName.parse("corelane:latest").asCompatibleSubstituteFor("confluentinc/cp-kafka");
        echo("manual", ContainerTest.kafka, it -> it.getBootstrapServers());
        echo("confluent", new ConfluentKafkaContainer(image), it -> it.getBootstrapServers());
        echo("deprecated", new KafkaContainer(image), it -> it.getBootstrapServers());
        echo("kraft", new KafkaContainer(image.withTag("7.6.0")).withKraft(), it -> it.getBootstrapServers());
    }

    /** Writes the value in a transaction, reads it in a group, and prints it. */
    static <C extends GenericContainer<?>> void echo(String value, C container, Function<C, String> servers) {
        try (container) {
            container.start();
            Map<String, Object> settings = Map.of(
                "bootstrap.servers", servers.apply(container), "transactional.id", "writer", "group.id", "readers",
                "auto.offset.reset", "earliest", "isolation.level", "read_committed");
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                 var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                producer.initTransactions();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("orders", value));
                producer.commitTransaction();
                consumer.subscribe(List.of("orders"));
                consumer.poll(Duration.ofMinutes(1)).forEach(record -> System.out.println(record.value()));
            }
        }
    }
}
