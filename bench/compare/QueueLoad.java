import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicLongArray;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * The load of queues.py: share consumers that accept every record of one partition. One VM serves all rounds.
 *
 * <p>Each line of input is a command, and is answered with the number of records that each consumer has got.
 * A repeated record or a refused acknowledgement ends the program.
 */
public final class QueueLoad {
    private static final int CONSUMERS = 10;
    private static final String IDLE_TOPIC = "idle";
    private static final Duration POLL = Duration.ofMillis(100);
    private static final long JOIN_MS_MAX = 60_000;

    private final String broker, group, topic;
    private final int fetchRecords, fetchBytes, idlePartitions;
    private final boolean[] seen;
    private final AtomicLongArray counts = new AtomicLongArray(CONSUMERS);
    private final List<Thread> threads = new ArrayList<>();
    private volatile boolean isAssigned, isLeaving;

    public static void main(String[] none) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        QueueLoad load = null;
        for (Scanner input = new Scanner(System.in); input.hasNext(); System.out.println(load.counts)) {
            switch (input.next()) {
                case "join" -> (load = new QueueLoad(input)).join();
                case "leave" -> load.leave();
                case "count" -> { }
                default -> throw new IllegalArgumentException("unknown command");
            }
        }
        System.exit(0);
    }

    private QueueLoad(Scanner input) {
        broker = input.next();
        group = input.next();
        topic = input.next();
        seen = new boolean[input.nextInt()];
        fetchRecords = input.nextInt();
        fetchBytes = input.nextInt();
        idlePartitions = input.nextInt();
    }

    private void join() throws InterruptedException {
        for (int index = 0; index < CONSUMERS; index++) {
            int number = index;
            threads.add(new Thread(() -> consume(number)));
        }
        threads.forEach(Thread::start);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            for (long deadline = System.currentTimeMillis() + JOIN_MS_MAX; !hasAssignments(admin); Thread.sleep(50)) {
                if (System.currentTimeMillis() > deadline) {
                    throw new IllegalStateException("some consumers did not get their partitions");
                }
            }
        }
        isAssigned = true;
    }

    private boolean hasAssignments(Admin admin) throws InterruptedException {
        try {
            List<String> assigned = admin.describeShareGroups(List.of(group)).all().get().get(group).members().stream()
                    .flatMap(member -> member.assignment().topicPartitions().stream())
                    .map(TopicPartition::topic).toList();
            return Collections.frequency(assigned, topic) == CONSUMERS && assigned.size() == CONSUMERS + idlePartitions;
        } catch (ExecutionException noGroupYet) {
            return false;
        }
    }

    private void leave() throws InterruptedException {
        isLeaving = true;
        for (Thread thread : threads) {
            thread.join();
        }
    }

    private void consume(int number) {
        Map<String, Object> settings = Map.of("bootstrap.servers", broker, "group.id", group,
                "max.poll.records", fetchRecords, "fetch.max.bytes", fetchBytes);
        var bytes = new ByteArrayDeserializer();
        try (var consumer = new KafkaShareConsumer<>(settings, bytes, bytes)) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                if (error != null && !isLeaving) {
                    fail(error);
                }
            });
            // If all had the same subscription, the assignor would give the busy partition to one of them.
            consumer.subscribe(idlePartitions > 0 && number > 0 ? List.of(topic, IDLE_TOPIC) : List.of(topic));
            for (var records = consumer.poll(POLL); !isLeaving; records = consumer.poll(POLL)) {
                for (var record : records) {
                    if (seen[(int) record.offset()]) {
                        throw new IllegalStateException("offset " + record.offset() + " came twice");
                    }
                    seen[(int) record.offset()] = true;
                }
                counts.addAndGet(number, records.count());
                if (!isAssigned) {
                    // The first consumers must leave the records for the measurement.
                    Thread.sleep(POLL.toMillis());
                }
            }
        } catch (InterruptedException error) {
            fail(error);
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        System.exit(1);
    }
}
