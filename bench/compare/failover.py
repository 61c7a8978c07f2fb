"""The time from kill -9 of a leader to the next acknowledgement, without the timers of a client library.

The gaps that cluster.py measures with librdkafka differ by whole seconds. This program sends one record with acks=all
to each remaining broker in turn, until one of them acknowledges it. Needs what cluster.py needs.
"""

import random
import statistics
import tempfile
import time
from pathlib import Path

from brokers import one_record

from harness.cluster import Cluster
from harness.connection import Connection
from harness.links import NoLinks
from harness.paths import WORK
from harness.toolbox import Toolbox

KINDS = ("kafka", "corelane")
REPLICAS = ([1, 2, 3], [2, 3, 1], [3, 1, 2])
ROUNDS = 5
SECONDS_MAX = 60
TOPIC = "failover"


def await_acknowledgement(cluster: Cluster) -> None:
    topics = [{"name": TOPIC, "partitions": [{"index": 0, "records": one_record()}]}]
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        for broker in cluster.running():
            with Connection(broker.address) as connection:
                answer = connection.call("Produce", 9, acks=-1, timeout_ms=5000, topics=topics)
            if answer.topics[0].partitions[0].error == 0:
                return
        time.sleep(0.01)
    raise SystemExit(f"no broker acknowledged a record within {SECONDS_MAX} s")


def gap_seconds(cluster: Cluster) -> float:
    cluster.elect_preferred_leaders()
    cluster.await_leader(TOPIC, 1)
    await_acknowledgement(cluster)
    # The kill must not keep step with the heartbeats.
    time.sleep(random.uniform(0.5, 1))
    killed = time.monotonic()
    cluster.kill(1)
    await_acknowledgement(cluster)
    gap = time.monotonic() - killed
    cluster.start_broker(1)
    for index in range(len(REPLICAS)):
        cluster.await_isr(TOPIC, 1, 2, 3, index=index)
    return gap


def measure(kind: str, toolbox: Toolbox) -> list[float]:
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        cluster = Cluster(Path(directory), [kind] * 3, toolbox, links=NoLinks)
        try:
            cluster.start().create_topic(TOPIC, *REPLICAS, min_insync_replicas=2)
            return [gap_seconds(cluster) for _ in range(ROUNDS)]
        finally:
            cluster.end()


def main() -> None:
    toolbox = Toolbox()
    try:
        for kind in KINDS:
            gaps = measure(kind, toolbox)
            print(f"{kind}: median {statistics.median(gaps):.2f} s ({min(gaps):.2f} to {max(gaps):.2f})", flush=True)
    finally:
        toolbox.close()


if __name__ == "__main__":
    main()
