import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The Java workers. workers.py has the commands. */
public final class Workers {
    private static final Duration POLL = Duration.ofMillis(100);

    private final List<List<Long>> jobs = Collections.synchronizedList(new ArrayList<>());
    private final List<Thread> threads = new ArrayList<>();
    private volatile boolean isLeaving;

    public static void main(String[] none) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        Workers pool = null;
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            switch (input.next()) {
                case "share" -> {
                    pool = new Workers(input.next(), input.next(), input.nextInt(), input.nextInt());
                    System.out.println(0);
                }
                case "count" -> System.out.println(pool.jobs.size());
                case "leave" -> System.out.println(pool.leave());
                default -> throw new IllegalArgumentException("unknown command");
            }
        }
        System.exit(0);
    }

    private Workers(String broker, String name, int workers, int workMs) {
        for (int index = 0; index < workers; index++) {
            long worker = index;
            threads.add(new Thread(() -> run(broker, name, worker, workMs)));
        }
        threads.forEach(Thread::start);
    }

    private List<List<Long>> leave() throws InterruptedException {
        isLeaving = true;
        for (Thread thread : threads) {
            thread.join();
        }
        return jobs;
    }

    private void run(String broker, String name, long worker, int workMs) {
        Map<String, Object> settings = Map.of("bootstrap.servers", broker, "group.id", name);
        var bytes = new ByteArrayDeserializer();
        try (var consumer = new KafkaShareConsumer<>(settings, bytes, bytes)) {
            consumer.subscribe(List.of(name));
            while (!isLeaving) {
                for (var record : consumer.poll(POLL)) {
                    long begun = System.nanoTime() / 1000;
                    Thread.sleep(workMs);
                    jobs.add(List.of(record.offset(), worker, begun, System.nanoTime() / 1000));
                }
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }
}
