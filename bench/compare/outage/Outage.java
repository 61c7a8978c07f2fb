// The Java clients of the failover benchmark. clients.py describes the arguments and the output.

import java.io.BufferedOutputStream;
import java.io.PrintStream;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class Outage implements Runnable {
    private static final int VALUE_BYTES = 100;
    private static final String TIMED = "eager ";
    private static final PrintStream OUTPUT = new PrintStream(new BufferedOutputStream(System.out, 1 << 16));

    private final String name, role, topic;
    private final int partitions;
    private final long rate, startUs, tickUs;
    private final Map<String, Object> settings = new HashMap<>();

    public static void main(String[] arguments) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        for (int index = 3; index < arguments.length; index++) {
            new Thread(new Outage(arguments, arguments[index].split(" "))).start();
        }
        while (true) {
            Thread.sleep(50);
            OUTPUT.flush();
        }
    }

    private Outage(String[] arguments, String[] words) {
        startUs = Long.parseLong(arguments[1]);
        tickUs = Long.parseLong(arguments[2]);
        name = words[0];
        role = words[1];
        topic = words[2];
        partitions = Integer.parseInt(words[3]);
        rate = Long.parseLong(words[4]);
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("client.id", name);
        for (int index = 5; index < words.length; index++) {
            String[] setting = words[index].split("=");
            settings.put(setting[0], setting[1]);
        }
    }

    @Override
    public void run() {
        switch (role) {
            case "producer" -> produce();
            case "consumer" -> consume();
            case "transactions" -> transact();
            case "commits" -> commit();
            default -> throw new IllegalArgumentException(role);
        }
    }

    private void produce() {
        var producer = producer();
        for (long next = 0; ; next++) {
            long sequence = next;
            awaitDue(sequence);
            producer.send(record(sequence), (place, error) -> {
                if (error != null) System.err.println(name + " " + error);
                report(error == null ? "done" : "failed", sequence);
            });
        }
    }

    private void consume() {
        var consumer = consumer();
        consumer.assign(IntStream.range(0, partitions).mapToObj(index -> new TopicPartition(topic, index)).toList());
        consumer.seekToBeginning(consumer.assignment());
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                if (record.value().startsWith(TIMED)) {
                    report("done", Long.parseLong(record.value().substring(TIMED.length()).trim()));
                }
            }
        }
    }

    /** A transaction has all records that are due. After an error, a new producer repeats it. */
    private void transact() {
        for (long first = 0; ; ) {
            var producer = producer();
            try {
                producer.initTransactions();
                while (true) {
                    long end = awaitDue(first);
                    producer.beginTransaction();
                    LongStream.range(first, end).forEach(sequence -> producer.send(record(sequence)));
                    producer.commitTransaction();
                    while (first < end) report("done", first++);
                }
            } catch (KafkaException error) {
                error.printStackTrace();
                report("repeated", first);
                producer.close(Duration.ZERO);
            }
        }
    }

    private void commit() {
        var consumer = consumer();
        for (long first = 0; ; ) {
            long end = awaitDue(first);
            try {
                consumer.commitSync(Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(end)));
                while (first < end) report("done", first++);
            } catch (KafkaException error) {
                error.printStackTrace();
                report("repeated", first);
            }
        }
    }

    private KafkaProducer<String, String> producer() {
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer() {
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    private ProducerRecord<String, String> record(long sequence) {
        String text = name + " " + sequence;
        return new ProducerRecord<>(topic, (int) (sequence % partitions), null, text + " ".repeat(VALUE_BYTES - text.length()));
    }

    /** Waits until this record is due. Returns the first one that is not. */
    private long awaitDue(long sequence) {
        long now;
        while ((now = nowUs()) < dueUs(sequence)) LockSupport.parkNanos(1_000 * (dueUs(sequence) - now));
        while (dueUs(sequence) <= now) sequence++;
        return sequence;
    }

    private long dueUs(long sequence) {
        return startUs + sequence * 1_000_000 / rate / tickUs * tickUs;
    }

    private static long nowUs() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    private void report(String event, long sequence) {
        OUTPUT.println(name + " " + event + " " + sequence + " " + nowUs());
    }
}
