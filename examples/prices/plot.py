"""Plots the prices in the topic data-stream as they arrive: in a window, or in prices.png if there is no display."""

import argparse
import json
import os
import signal
import sys
import threading
import time
from collections import defaultdict, deque
from contextlib import closing, suppress

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, TopicPartition
from matplotlib import pyplot
from matplotlib.axes import Axes

TOPIC = "data-stream"
PICTURE = "prices.png"
POINTS_MAX = 300

# The latest times and prices of each share.
History = dict[str, deque[tuple[float, float]]]


def assign(consumer: Consumer) -> None:
    """Every plot wants all records, so it takes all partitions and does not share them with a group."""
    try:
        while not (partitions := consumer.list_topics(TOPIC, timeout=15).topics[TOPIC].partitions):
            print(f"Waiting for the topic {TOPIC}. Start feed.py.", file=sys.stderr)
            time.sleep(1)
    except KafkaException as error:
        raise SystemExit(f"{error.args[0].str()}. Is the broker running?") from None
    consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in partitions])


def read(consumer: Consumer, history: History) -> None:
    for record in consumer.consume(100_000, timeout=0.2):
        if error := record.error():
            raise SystemExit(error.str())
        try:
            quote = json.loads(record.value() or b"")
            symbol, price = str(quote["symbol"]), float(quote["price"])
        except (ValueError, KeyError, TypeError):
            print(f"Skipped offset {record.offset()}: it is not a price.", file=sys.stderr)
        else:
            history[symbol].append((record.timestamp()[1] / 1000, price))


def draw(axes: Axes, history: History) -> None:
    now = time.time()
    axes.clear()
    axes.set(title=TOPIC, xlabel="seconds from now", ylabel="price")
    for symbol, points in sorted(history.items()):
        axes.plot([at - now for at, _ in points], [price for _, price in points], label=symbol)
    if history:
        axes.legend(loc="upper left")
        print("  ".join(f"{symbol} {points[-1][1]:.2f}" for symbol, points in sorted(history.items())), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bootstrap-server", default="localhost:9092")
    arguments = parser.parse_args()

    pyplot.rcParams.update({"text.parse_math": False, "figure.raise_window": False})
    figure, axes = pyplot.subplots(num=TOPIC, figsize=(8, 4))
    has_window = figure.canvas.required_interactive_framework is not None
    if not has_window:
        print(f"No window can be opened, so the plot goes to {PICTURE}.", file=sys.stderr)
    history: History = defaultdict(lambda: deque(maxlen=POINTS_MAX))
    settings = {"bootstrap.servers": arguments.bootstrap_server, "group.id": "plot", "enable.auto.commit": False}
    with closing(Consumer(settings)) as consumer, suppress(KeyboardInterrupt):
        assign(consumer)
        # A KeyboardInterrupt gets lost if it is raised in one of matplotlib's finalizers.
        interrupted = threading.Event()
        signal.signal(signal.SIGINT, lambda *_: interrupted.set())
        while pyplot.fignum_exists(TOPIC) and not interrupted.is_set():
            read(consumer, history)
            draw(axes, history)
            if has_window:
                pyplot.pause(0.1)
            else:
                # A viewer never sees half a picture.
                figure.savefig(f".{PICTURE}")
                os.replace(f".{PICTURE}", PICTURE)


if __name__ == "__main__":
    main()
