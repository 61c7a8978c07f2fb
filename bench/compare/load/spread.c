// End to end over many partitions: records go to them in turn, and one consumer follows them all.

#include "load.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

// Record number N goes to partition N mod partitions. The first record of each partition does not count: it gives the
// offset at which the consumer begins, so the topic may have records of earlier runs.
struct spread {
    const struct load *load;
    int partitions;
    int64_t warm_up, all, acknowledged;
    int64_t *first_offsets;
    struct latencies latencies;
    int is_following;
};

static void delivered(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client;
    struct spread *spread = opaque;
    if (message->err) fail("a record was not acknowledged: %s", rd_kafka_err2str(message->err));
    if (spread->acknowledged++ < spread->partitions) spread->first_offsets[message->partition] = message->offset;
}

static rd_kafka_t *consumer_of_all(const struct spread *spread) {
    rd_kafka_conf_t *conf = configuration(spread->load);
    set(conf, "group.id", "load");
    set(conf, "enable.auto.commit", "false");
    rd_kafka_t *client = handle(RD_KAFKA_CONSUMER, conf);
    rd_kafka_poll_set_consumer(client);
    rd_kafka_topic_partition_list_t *assignment = rd_kafka_topic_partition_list_new(spread->partitions);
    for (int i = 0; i < spread->partitions; i++)
        rd_kafka_topic_partition_list_add(assignment, spread->load->topic, i)->offset = spread->first_offsets[i];
    rd_kafka_resp_err_t error = rd_kafka_assign(client, assignment);
    if (error) fail("assign: %s", rd_kafka_err2str(error));
    rd_kafka_topic_partition_list_destroy(assignment);
    return client;
}

static void *follow_all(void *argument) {
    struct spread *spread = argument;
    rd_kafka_t *client = consumer_of_all(spread);
    int64_t last = now_ns();
    for (int64_t received = 0; received < spread->all;) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(client, FETCH_TIMEOUT_MS);
        if (!message) {
            if (seconds_since(last) > GIVE_UP_SECONDS) fail("the records did not come back in time");
            continue;
        }
        last = now_ns();
        if (message->err) fail("consume: %s", rd_kafka_message_errstr(message));
        int64_t due, number = (int64_t)check_payload(spread->load, message->payload, message->len, &due);
        int64_t expected = (message->offset - spread->first_offsets[message->partition]) * spread->partitions + message->partition;
        if (number != expected) fail("record %" PRId64 " came in the place of %" PRId64, number, expected);
        if (number >= spread->partitions + spread->warm_up) add_latency(&spread->latencies, last - due);
        rd_kafka_message_destroy(message);
        if (++received == spread->partitions) __atomic_store_n(&spread->is_following, 1, __ATOMIC_RELEASE);
    }
    rd_kafka_consumer_close(client);
    rd_kafka_destroy(client);
    return NULL;
}

void end_to_end_spread(const struct load *load, int64_t rate, int64_t records) {
    int partitions = load->extras.partitions;
    struct spread spread = {.load = load, .partitions = partitions, .warm_up = load->extras.warm_up};
    spread.all = partitions + spread.warm_up + records;
    spread.first_offsets = calloc((size_t)partitions, sizeof *spread.first_offsets);
    rd_kafka_conf_t *conf = configuration(load);
    rd_kafka_conf_set_dr_msg_cb(conf, delivered);
    rd_kafka_conf_set_opaque(conf, &spread);
    rd_kafka_t *client = handle(RD_KAFKA_PRODUCER, conf);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, load->topic, NULL);
    unsigned char *payload = calloc(1, load->bytes);
    for (int i = 0; i < partitions; i++) {
        write_payload(load, payload, (uint64_t)i, 0);
        send_record(client, topic, i, payload, load->bytes);
    }
    flush_all(client, "the first records were");
    pthread_t thread;
    if (pthread_create(&thread, NULL, follow_all, &spread)) fail("no thread for the reader");
    while (!__atomic_load_n(&spread.is_following, __ATOMIC_ACQUIRE)) rd_kafka_poll(client, 1);

    int64_t start = now_ns();
    for (int64_t number = partitions; number < spread.all; number++) {
        int64_t due = start + (number - partitions) * 1000000000 / rate;
        struct timespec until = {.tv_sec = due / 1000000000, .tv_nsec = due % 1000000000};
        while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL) == EINTR) {}
        write_payload(load, payload, (uint64_t)number, due);
        send_record(client, topic, (int)(number % partitions), payload, load->bytes);
        rd_kafka_poll(client, 0);
    }
    flush_all(client, "the last records were");
    pthread_join(thread, NULL);
    if (spread.latencies.count != records) fail("%" PRId64 " deliveries instead of %" PRId64, spread.latencies.count, records);
    printf("{\"records\": %" PRId64, records);
    print_latencies(&spread.latencies);
    printf("}\n");
    free(payload);
    free(spread.latencies.ns);
    free(spread.first_offsets);
    rd_kafka_topic_destroy(topic);
    rd_kafka_destroy(client);
}
