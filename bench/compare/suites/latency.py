"""From the producer to the consumer, at rates that no broker here should mind, without linger."""

from collections.abc import Iterator

from loads import Figures, Loads

RECORD_BYTES = 1024
RATES = (1_000, 2_000, 10_000)


def row(client: str, rate: int) -> str:
    return f"{client}, {rate:,}/s"


def own_client(loads: Loads, topic: str, rate: int, seconds: int | None = None) -> Figures:
    records = ("--num-records", rate * ((seconds or loads.sizes.seconds) + 1), "--warmup-records", rate)
    shape = ("--record-size", RECORD_BYTES, "--throughput", rate, "--linger-ms", 0)
    return loads.measured(lambda: loads.own("end-to-end", topic, *records, *shape))


def librdkafka(loads: Loads, topic: str, rate: int) -> Figures:
    return loads.measured(lambda: loads.load("end-to-end", topic, rate, loads.sizes.seconds, RECORD_BYTES, "linger.ms=0"))


CLIENTS = {"own client": own_client, "librdkafka": librdkafka}


def measure(loads: Loads) -> Iterator[tuple[str, Figures]]:
    for rate in RATES:
        for client, run in CLIENTS.items():
            if not loads.wants(row(client, rate)):
                continue
            loads.life.settle()
            topic = loads.fresh_topic(1)
            yield row(client, rate), run(loads, topic, rate)
            loads.life.delete_topic(topic)
