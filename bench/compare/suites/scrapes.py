"""What a scrape of /metrics each second costs a broker under load, and how long a scrape of many partitions takes."""

import time
from collections.abc import Iterator

from brokers import Life
from loads import Figures, Loads, repeated

from harness.broker import free_port
from harness.monitoring import ask

from . import latency

ADDRESS = "corelane.admin.address"
RATE = 10_000
ALONE = f"{RATE:,}/s, not scraped"
SCRAPED = f"{RATE:,}/s, scraped each second"
TOPIC_PARTITIONS = 10
# Scrapes within half a second share one copy of the counters.
SCRAPE_PAUSE_SECONDS = 0.6


def prepare(life: Life) -> None:
    life.broker.settings[ADDRESS] = f"localhost:{free_port()}"


def scrape(loads: Loads) -> Figures:
    begun = time.monotonic()
    status, text = ask(int(loads.life.broker.settings[ADDRESS].split(":")[1]), "/metrics")
    if status != 200 or 'topic="row-1"' not in text:
        raise SystemExit(f"/metrics answered {status} without the first topic: {text[:200]}")
    return {"scrape": (time.monotonic() - begun) * 1000, "page": len(text) / 1e6}


def measure(loads: Loads) -> Iterator[tuple[str, Figures]]:
    partitions = 0
    for count in loads.sizes.scraped_partitions:
        is_first = partitions == 0
        while partitions < count:
            loads.fresh_topic(TOPIC_PARTITIONS)
            partitions += TOPIC_PARTITIONS
        loads.life.settle()
        for _ in range(loads.rounds):
            time.sleep(SCRAPE_PAUSE_SECONDS)
            yield f"{count:,} partitions", scrape(loads)
            if is_first:
                yield ALONE, latency.own_client(loads, loads.fresh_topic(1), RATE)
                with repeated(lambda: scrape(loads), 1):
                    figures = latency.own_client(loads, loads.fresh_topic(1), RATE)
                yield SCRAPED, figures
