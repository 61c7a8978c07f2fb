// The clock of one process, with the timers and background tasks that Kafka would give to other threads.

package org.apache.kafka.raft;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Delayed;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.util.Scheduler;

final class VirtualTime implements Time, ExpirationService, Scheduler {
    private final TreeMap<Long, List<CompletableFuture<?>>> expirations = new TreeMap<>();
    private final Queue<Runnable> tasks = new ArrayDeque<>();
    private long now;

    VirtualTime(long now) {
        this.now = now;
    }

    void advanceTo(long later) {
        now = later;
        while (!tasks.isEmpty()) {
            tasks.remove().run();
        }
        while (!expirations.isEmpty() && expirations.firstKey() <= now) {
            expirations.pollFirstEntry().getValue().forEach(it -> it.completeExceptionally(new TimeoutException()));
        }
    }

    long nextExpirationInMs() {
        expirations.values().removeIf(futures -> futures.stream().allMatch(CompletableFuture::isDone));
        return expirations.isEmpty() ? Long.MAX_VALUE : expirations.firstKey() - now;
    }

    @Override
    public long milliseconds() {
        return now;
    }

    @Override
    public long nanoseconds() {
        return now * 1_000_000;
    }

    @Override
    public void sleep(long ms) {
        throw new UnsupportedOperationException();
    }

    @Override
    public void waitObject(Object object, Supplier<Boolean> condition, long deadline) {
        throw new UnsupportedOperationException();
    }

    @Override
    public <T> CompletableFuture<T> failAfter(long timeoutMs) {
        CompletableFuture<T> future = new CompletableFuture<>();
        expirations.computeIfAbsent(now + timeoutMs, deadline -> new ArrayList<>()).add(future);
        return future;
    }

    /** The log's only periodic task expires producers, and the metadata log has none. */
    @Override
    public ScheduledFuture<?> schedule(String name, Runnable task, long delayMs, long periodMs) {
        if (periodMs < 0) {
            tasks.add(task);
        }
        return new Scheduled();
    }

    @Override
    public void startup() { }

    @Override
    public void shutdown() { }

    @Override
    public void resizeThreadPool(int size) { }

    private static final class Scheduled extends CompletableFuture<Void> implements ScheduledFuture<Void> {
        @Override
        public long getDelay(TimeUnit unit) {
            return 0;
        }

        @Override
        public int compareTo(Delayed other) {
            return 0;
        }
    }
}
