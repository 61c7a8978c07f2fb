// Runs workloads with librdkafka. ../loads.py describes the input and the output.

#if !__has_include(<librdkafka/rdkafka.h>)
#error "the rows with librdkafka need its headers; on Debian, install librdkafka-dev"
#endif

#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { KEYS = 10000, KEY_BYTES = 10, VALUES = 1024, PAIRS_MAX = 128, WAIT_SECONDS = 120, SECOND_NS = 1000000000 };

static struct { char *name, *value; } job[PAIRS_MAX];
static int pairs, records;
static double interval_ns;
static atomic_llong start_ns;
static atomic_int *latencies, missing, duplicates, assigned_consumers, is_over;

static void require(int holds, const char *failure) {
    if (holds) return;
    fprintf(stderr, "librdkafka: %s\n", failure);
    exit(1);
}

static void check(rd_kafka_resp_err_t error) {
    if (error) require(0, rd_kafka_err2str(error));
}

static const char *text(const char *name) {
    int index = 0;
    while (strcmp(job[index].name, name)) require(++index < pairs, name);
    return job[index].value;
}

static int number(const char *name) { return atoi(text(name)); }

static long long now_ns(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return (long long)time.tv_sec * SECOND_NS + time.tv_nsec;
}

static long long due_ns(int record) { return start_ns + (long long)(record * interval_ns); }

static void arrived(int row, const rd_kafka_message_t *message) {
    check(message->err);
    int record = -1;
    if (message->len >= sizeof record) memcpy(&record, message->payload, sizeof record);
    require(record >= 0 && record < records, "a wrong record");
    int unset = -1;
    int latency_us = (now_ns(CLOCK_MONOTONIC) - due_ns(record)) / 1000;
    if (atomic_compare_exchange_strong(&latencies[row * records + record], &unset, latency_us)) missing--;
    else duplicates++;
}

static void on_event(rd_kafka_t *producer, rd_kafka_event_t *event, void *opaque) {
    (void)producer, (void)opaque;
    for (const rd_kafka_message_t *message; (message = rd_kafka_event_message_next(event));) arrived(0, message);
    rd_kafka_event_destroy(event);
}

static void on_rebalance(rd_kafka_t *consumer, rd_kafka_resp_err_t kind, rd_kafka_topic_partition_list_t *partitions,
                         void *opaque) {
    (void)opaque;
    int is_assigned = kind == RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS;
    rd_kafka_assign(consumer, is_assigned ? partitions : NULL);
    assigned_consumers += is_assigned ? 1 : -1;
}

static rd_kafka_t *client(rd_kafka_type_t type, rd_kafka_conf_t *settings) {
    char error[512];
    const char *prefix = type == RD_KAFKA_PRODUCER ? "producer." : "consumer.";
    for (int index = 0; index < pairs; index++) {
        if (strncmp(job[index].name, prefix, strlen(prefix))) continue;
        const char *name = job[index].name + strlen(prefix);
        require(!rd_kafka_conf_set(settings, name, job[index].value, error, sizeof error), error);
    }
    rd_kafka_t *created = rd_kafka_new(type, settings, error, sizeof error);
    require(created != NULL, error);
    return created;
}

static void *consume(void *argument) {
    int group = (intptr_t)argument;
    char id[300];
    snprintf(id, sizeof id, "%s-%d", text("topic"), group);
    rd_kafka_conf_t *settings = rd_kafka_conf_new();
    rd_kafka_conf_set(settings, "group.id", id, NULL, 0);
    rd_kafka_conf_set_rebalance_cb(settings, on_rebalance);
    rd_kafka_t *consumer = client(RD_KAFKA_CONSUMER, settings);
    rd_kafka_poll_set_consumer(consumer);
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, text("topic"), RD_KAFKA_PARTITION_UA);
    check(rd_kafka_subscribe(consumer, topics));
    rd_kafka_topic_partition_list_destroy(topics);
    while (!is_over) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(consumer, 100);
        if (!message) continue;
        arrived(1 + group, message);
        rd_kafka_message_destroy(message);
    }
    rd_kafka_consumer_close(consumer);
    rd_kafka_destroy(consumer);
    return NULL;
}

// Its delivery reports go to a thread of the library, so that they do not wait for the next record.
static rd_kafka_t *new_producer(rd_kafka_topic_t **topic) {
    rd_kafka_conf_t *settings = rd_kafka_conf_new();
    rd_kafka_conf_set_events(settings, RD_KAFKA_EVENT_DR);
    rd_kafka_conf_set_background_event_cb(settings, on_event);
    rd_kafka_t *producer = client(RD_KAFKA_PRODUCER, settings);
    rd_kafka_queue_t *reports = rd_kafka_queue_get_main(producer);
    rd_kafka_queue_t *background = rd_kafka_queue_get_background(producer);
    rd_kafka_queue_forward(reports, background);
    rd_kafka_queue_destroy(reports);
    rd_kafka_queue_destroy(background);
    *topic = rd_kafka_topic_new(producer, text("topic"), NULL);
    const struct rd_kafka_metadata *metadata;
    check(rd_kafka_metadata(producer, 0, *topic, &metadata, WAIT_SECONDS * 1000));
    rd_kafka_metadata_destroy(metadata);
    return producer;
}

static char *random_bytes(size_t count) {
    char *bytes = malloc(count);
    require(bytes != NULL, "no memory");
    while (count) bytes[--count] = random();
    return bytes;
}

static double produce(rd_kafka_topic_t **topics, int count) {
    size_t bytes = number("record_bytes");
    char *keys = random_bytes(KEYS * KEY_BYTES);
    char *values = random_bytes(VALUES * bytes);
    int key_bytes = strcmp(text("keys"), "NO_KEY") ? KEY_BYTES : 0;
    int is_random = !strcmp(text("keys"), "RANDOM_NANO");
    start_ns = now_ns(CLOCK_MONOTONIC);
    double start = now_ns(CLOCK_REALTIME) / 1e9;
    for (int record = 0; record < records; record++) {
        struct timespec due = {due_ns(record) / SECOND_NS, due_ns(record) % SECOND_NS};
        while (now_ns(CLOCK_MONOTONIC) < due_ns(record)) clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);
        char *key = key_bytes ? keys + (is_random ? random() : record) % KEYS * KEY_BYTES : NULL;
        char *value = memcpy(values + record % VALUES * bytes, &record, sizeof record);
        int flags = RD_KAFKA_MSG_F_COPY | RD_KAFKA_MSG_F_BLOCK;
        if (rd_kafka_produce(topics[record % count], RD_KAFKA_PARTITION_UA, flags, value, bytes, key, key_bytes, NULL))
            check(rd_kafka_last_error());
    }
    free(keys);
    free(values);
    return start;
}

static void await(atomic_int *counter, int wanted) {
    for (int tenths = 0; *counter != wanted && tenths < WAIT_SECONDS * 10; tenths++) usleep(100000);
}

static void run(void) {
    int consumer_count = number("groups") * number("consumers");
    int producer_count = number("producers");
    records = number("records");
    interval_ns = 1e9 / atof(text("rate"));
    missing = records * (1 + number("groups"));
    duplicates = assigned_consumers = is_over = 0;
    size_t table_bytes = missing * sizeof *latencies;
    latencies = realloc(latencies, table_bytes);
    require(latencies != NULL, "no memory");
    memset(latencies, -1, table_bytes);
    pthread_t threads[consumer_count + 1];
    rd_kafka_t *producers[producer_count];
    rd_kafka_topic_t *topics[producer_count];
    for (intptr_t index = 0; index < consumer_count; index++)
        require(!pthread_create(&threads[index], NULL, consume, (void *)(index % number("groups"))), "no thread");
    for (int index = 0; index < producer_count; index++) producers[index] = new_producer(&topics[index]);
    await(&assigned_consumers, consumer_count);
    require(assigned_consumers == consumer_count, "the groups are not stable");
    double start = produce(topics, producer_count);
    await(&missing, 0);
    is_over = 1;
    for (int index = 0; index < consumer_count; index++) pthread_join(threads[index], NULL);
    for (int index = 0; index < producer_count; index++) {
        rd_kafka_topic_destroy(topics[index]);
        rd_kafka_destroy(producers[index]);
    }
    FILE *output = fopen(text("output"), "w");
    require(output && fwrite(latencies, table_bytes, 1, output) && !fclose(output), "the output was not written");
    printf("%.6f %d\n", start, duplicates);
}

int main(void) {
    setlinebuf(stdout);
    printf("librdkafka %s\n", rd_kafka_version_str());
    for (char line[16384]; fgets(line, sizeof line, stdin); run()) {
        pairs = 0;
        for (char *pair = strtok(line, "\t\n"); pair; pair = strtok(NULL, "\t\n")) {
            require(pairs < PAIRS_MAX, "too many settings");
            job[pairs].name = strsep(&pair, "=");
            job[pairs++].value = pair;
        }
    }
}
