// One record at a time goes to a second thread and back. Each side has a producer and a consumer.

#include "load.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

enum { THERE = 0, BACK = 1 };

struct side {
    const struct load *load;
    struct deliveries deliveries;
    rd_kafka_t *producer, *consumer;
    rd_kafka_topic_t *topic;
    int sends_to;
};

static void open_side(struct side *side, const struct load *load, int sends_to, int reads) {
    *side = (struct side){.load = load, .sends_to = sends_to};
    side->producer = producer(load, &side->deliveries);
    side->topic = rd_kafka_topic_new(side->producer, load->topic, NULL);
    side->consumer = consumer(load, reads, 1);
}

static void close_side(struct side *side) {
    flush_all(side->producer, "the last records were");
    rd_kafka_topic_destroy(side->topic);
    rd_kafka_destroy(side->producer);
    rd_kafka_consumer_close(side->consumer);
    rd_kafka_destroy(side->consumer);
}

static void send_one(void *argument, void *payload) {
    struct side *side = argument;
    send_record(side->producer, side->topic, side->sends_to, payload, side->load->bytes);
    rd_kafka_poll(side->producer, 0);
}

static uint64_t receive_one(void *argument) {
    struct side *side = argument;
    rd_kafka_message_t *message = rd_kafka_consumer_poll(side->consumer, GIVE_UP_SECONDS * 1000);
    if (!message) fail("a record did not arrive in time");
    if (message->err) fail("consume: %s", rd_kafka_message_errstr(message));
    uint64_t number = check_payload(side->load, message->payload, message->len, NULL);
    rd_kafka_message_destroy(message);
    return number;
}

void round_trip(const struct load *load, int64_t warm_up, int64_t records) {
    struct side near, far;
    open_side(&near, load, THERE, BACK);
    open_side(&far, load, BACK, THERE);
    time_round_trips(&(struct round_trips){load, warm_up, records, &near, &far, send_one, receive_one});
    close_side(&near);
    close_side(&far);
}

static void expect(const struct round_trips *trips, void *side, int64_t number) {
    uint64_t came = trips->receive(side);
    if ((int64_t)came != number) fail("record %" PRIu64 " came where %" PRId64 " was next", came, number);
}

static void *echo(void *argument) {
    const struct round_trips *trips = argument;
    unsigned char *payload = calloc(1, trips->load->bytes);
    for (int64_t i = 0; i < trips->warm_up + trips->records; i++) {
        write_payload(trips->load, payload, (uint64_t)i, 0);
        expect(trips, trips->far, i);
        trips->send(trips->far, payload);
    }
    free(payload);
    return NULL;
}

void time_round_trips(struct round_trips *trips) {
    pthread_t thread;
    if (pthread_create(&thread, NULL, echo, trips)) fail("no thread for the far side");
    unsigned char *payload = calloc(1, trips->load->bytes);
    struct latencies latencies = {0};
    int64_t start = now_ns(), all = trips->warm_up + trips->records;
    for (int64_t i = 0; i < all; i++) {
        write_payload(trips->load, payload, (uint64_t)i, 0);
        int64_t sent = now_ns();
        trips->send(trips->near, payload);
        expect(trips, trips->near, i);
        if (i >= trips->warm_up) add_latency(&latencies, now_ns() - sent);
    }
    pthread_join(thread, NULL);
    printf("{\"records\": %" PRId64 ", \"bytes\": %" PRId64 ", \"seconds\": %.6f", all, all * (int64_t)trips->load->bytes,
           seconds_since(start));
    print_latencies(&latencies);
    printf("}\n");
    free(latencies.ns);
    free(payload);
}
