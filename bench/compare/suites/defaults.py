"""Producing with the defaults of Kafka's Java producer, which most applications keep."""

from collections.abc import Iterator

from loads import Figures, Loads

RECORD_BYTES = 1024
SETTINGS = (
    "batch.size=16384", "linger.ms=5", "enable.idempotence=true", "max.in.flight.requests.per.connection=5", "acks=all",
)
ROWS = {
    "librdkafka, 1 partition": 1,
    "librdkafka, 8 partitions": 8,
    "own client, 1 partition": 1,
    "own client, 8 partitions": 8,
}


def measure(loads: Loads) -> Iterator[tuple[str, Figures]]:
    for row, partitions in ROWS.items():
        if not loads.wants(row):
            continue
        loads.life.settle()
        topic = loads.fresh_topic(partitions)
        shape = (topic, partitions, loads.sizes.gib, RECORD_BYTES)
        if row.startswith("librdkafka"):
            # Like Java's producer, it sends without Nagle's delay.
            yield row, loads.produce(*shape, *SETTINGS, "socket.nagle.disable=true")
        else:
            yield row, loads.produce_own(*shape, "--command-property", *SETTINGS)
        loads.life.delete_topic(topic)
