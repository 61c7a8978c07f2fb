"""Sends simulated prices of three invented shares to the topic data-stream, until Ctrl-C."""

import argparse
import json
import random
import time
from contextlib import suppress

from confluent_kafka import KafkaError, Message, Producer

TOPIC = "data-stream"


def report(error: KafkaError | None, record: Message) -> None:
    if error:
        raise SystemExit(f"A price was not delivered: {error.str()}. Is the broker running?")
    print(f"offset {record.offset()}: {(record.value() or b'').decode()}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap-server", default="localhost:9092")
    arguments = parser.parse_args()

    producer = Producer(
        {"bootstrap.servers": arguments.bootstrap_server, "enable.idempotence": True, "delivery.timeout.ms": 15_000}
    )
    prices = {"ACME": 100.0, "BOLT": 95.0, "CRUX": 105.0}
    with suppress(KeyboardInterrupt):
        while True:
            prices = {symbol: price * random.lognormvariate(0, 0.003) for symbol, price in prices.items()}
            for symbol, price in prices.items():
                # The key keeps the prices of one share in one partition, and so in order.
                value = json.dumps({"symbol": symbol, "price": round(price, 2)})
                producer.produce(TOPIC, key=symbol, value=value, on_delivery=report)
            time.sleep(0.2)
            producer.poll(0)
    producer.flush()


if __name__ == "__main__":
    main()
