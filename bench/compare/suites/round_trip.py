"""One small message at a time, from a producer to a consumer and back. Mosquitto takes part with its own client."""

from collections.abc import Iterator

from loads import Figures, Loads

ROW = "64 B there and back"
RECORD_BYTES = 64
# A row makes this many trips for each of its `--seconds`.
TRIPS_PER_SECOND = 500
# Kafka's code for this load must be compiled first.
KAFKA_WARM_UP_TRIPS_PER_SECOND = 500


def measure(loads: Loads) -> Iterator[tuple[str, Figures]]:
    life, trips = loads.life, loads.sizes.seconds * TRIPS_PER_SECOND
    warm_up = int(loads.sizes.warm_seconds * KAFKA_WARM_UP_TRIPS_PER_SECOND) if life.kind == "kafka" else trips // 5
    if life.kind == "mosquitto":
        yield ROW, loads.measured(lambda: loads.load("mqtt-round-trip", "-", warm_up, trips, RECORD_BYTES))
        return
    topic = loads.fresh_topic(2)
    settings = ("linger.ms=0", "socket.nagle.disable=true")
    figures = loads.measured(lambda: loads.load("round-trip", topic, warm_up, trips, RECORD_BYTES, *settings))
    if life.is_ours:
        life.broker.kill()
        life.start()
    records = 2 * (warm_up + trips)
    loads.check_count(topic, 2, records)
    loads.load("consume", topic, 2, records, RECORD_BYTES)
    yield ROW, figures
