// The round trips of round_trip.c through an MQTT broker, with libmosquitto and QoS 0.

#include "load.h"

#include <mosquitto.h>
#include <stdio.h>

enum { KEEP_ALIVE_SECONDS = 60 };

struct side {
    const struct load *load;
    struct mosquitto *client;
    const char *sends_to;
    int has_news;
    uint64_t number;
};

static void check(int result, const char *what) {
    if (result != MOSQ_ERR_SUCCESS) fail("%s: %s", what, mosquitto_strerror(result));
}

static void on_message(struct mosquitto *client, void *argument, const struct mosquitto_message *message) {
    (void)client;
    struct side *side = argument;
    side->number = check_payload(side->load, message->payload, (size_t)message->payloadlen, NULL);
    side->has_news = 1;
}

static void on_subscribe(struct mosquitto *client, void *argument, int id, int count, const int *granted) {
    (void)client, (void)id, (void)count, (void)granted;
    ((struct side *)argument)->has_news = 1;
}

static void await_news(struct side *side) {
    for (int64_t begun = now_ns(); !side->has_news;) {
        check(mosquitto_loop(side->client, FETCH_TIMEOUT_MS, 1), "receive");
        if (seconds_since(begun) > GIVE_UP_SECONDS) fail("a message did not arrive in time");
    }
    side->has_news = 0;
}

static void open_side(struct side *side, const struct load *load, const char *sends_to, const char *reads) {
    char host[256];
    int port;
    if (sscanf(load->broker, "%255[^:]:%d", host, &port) != 2) fail("%s is not host:port", load->broker);
    *side = (struct side){.load = load, .sends_to = sends_to, .client = mosquitto_new(NULL, true, side)};
    if (!side->client) fail("no MQTT client");
    mosquitto_message_callback_set(side->client, on_message);
    mosquitto_subscribe_callback_set(side->client, on_subscribe);
    check(mosquitto_int_option(side->client, MOSQ_OPT_TCP_NODELAY, 1), "TCP_NODELAY");
    check(mosquitto_connect(side->client, host, port, KEEP_ALIVE_SECONDS), "connect");
    check(mosquitto_subscribe(side->client, NULL, reads, 0), "subscribe");
    await_news(side);
}

static void send_one(void *argument, void *payload) {
    struct side *side = argument;
    check(mosquitto_publish(side->client, NULL, side->sends_to, (int)side->load->bytes, payload, 0, false), "publish");
}

static uint64_t receive_one(void *argument) {
    struct side *side = argument;
    await_news(side);
    return side->number;
}

void mqtt_round_trip(const struct load *load, int64_t warm_up, int64_t records) {
    struct side near, far;
    check(mosquitto_lib_init(), "libmosquitto");
    open_side(&near, load, "there", "back");
    open_side(&far, load, "back", "there");
    time_round_trips(&(struct round_trips){load, warm_up, records, &near, &far, send_one, receive_one});
    mosquitto_destroy(near.client);
    mosquitto_destroy(far.client);
}
