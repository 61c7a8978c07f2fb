"""What one client of each row does. The figures of a row's clients are added up."""

import argparse
import itertools
import os
import signal
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

import machine
import process
from brokers import Cluster
from cost.load import Link, Load
from cost.shapes import KEYS, LARGE, MEDIUM, SHAPES, Shape
from results import Figures

from harness.connection import Connection

from . import device

RATE = "MB/s"
FIRST_RATE = "MB/s just after the readers fell back"
DEVICE_RATE = "the device's direct reads, MB/s"
CPU = "CPU for a MB, µs"
SHARE = "share of the device's rate"
CLIENTS = 4
# Corelane reads a segment through the page cache while it is being written.
OLD_SECONDS = 2
CATCH_UP_SECONDS_MAX = 600
FOLLOWER_LOOK_SECONDS = 0.02


@dataclass
class Client:
    cluster: Cluster
    load: Load
    options: argparse.Namespace

    def mb_per_second(self, steps: int, begun: float) -> float:
        return float(steps * self.load.step_bytes / 1e6 / (time.monotonic() - begun))

    def repeat(self, step: Callable[[], object], seconds: float, mb_per_second: float | None = None) -> Figures:
        """Takes steps for that time, as fast as it can or at a rate."""
        interval = self.load.step_bytes / 1e6 / mb_per_second if mb_per_second else 0
        begun = time.monotonic()
        for steps in itertools.count(1):
            step()
            if interval:
                time.sleep(max(begun + steps * interval - time.monotonic(), 0))
            if time.monotonic() >= begun + seconds:
                break
        return {RATE: self.mb_per_second(steps, begun)}

    def produce(self, mb: float) -> None:
        for _ in range(int(mb * 1e6 / self.load.step_bytes)):
            self.load.produce()

    def read(self, reader: Link, first: int, end: int) -> int:
        """Reads from one step up to another at least, and returns the step that comes next."""
        while first < end:
            first = self.load.read_old(reader, first)
        return first

    def read_all(self) -> Figures:
        begun = time.monotonic()
        self.read(self.load.links[1], 0, self.load.steps)
        return {RATE: self.mb_per_second(self.load.steps, begun)}


def at_the_end(client: Client) -> Figures:
    return client.repeat(client.load.step, client.options.seconds)


def lagging(client: Client) -> Figures:
    load = client.load
    client.repeat(load.step, client.options.lag_seconds)
    lag = load.steps
    places = dict.fromkeys(load.links[1:], 0)

    def step() -> None:
        load.produce()
        for reader, place in places.items():
            places[reader] = client.read(reader, place, load.steps - lag)

    first = client.repeat(step, client.options.seconds)
    while min(places.values()) < lag:
        step()
    return client.repeat(step, client.options.seconds) | {FIRST_RATE: first[RATE]}


def burst(client: Client) -> Figures:
    begun = time.monotonic()
    client.produce(client.options.mb / CLIENTS)
    return {RATE: client.mb_per_second(client.load.steps, begun)}


def produce_then_consume(client: Client) -> Figures:
    begun = time.monotonic()
    client.produce(2 * client.options.mb / CLIENTS)
    client.read_all()
    return {RATE: client.mb_per_second(client.load.steps, begun)}


def replay(client: Client) -> Figures:
    client.produce(client.options.mb)
    os.sync()
    time.sleep(OLD_SECONDS)
    segments = list(client.cluster.directory.glob(f"*/{client.load.topic}-*/*.log"))
    machine.forget_files(segments)
    if not client.options.warm_pages:
        machine.let_free_pages_cool()
    pid = client.cluster.nodes[0].process.pid
    cpu_before = process.serving_cpu_seconds(pid)
    figures = client.read_all()
    figures[CPU] = (process.serving_cpu_seconds(pid) - cpu_before) * 1e6 / client.options.mb
    limit = device.direct_mb_per_second(segments)
    return figures | {DEVICE_RATE: limit, SHARE: figures[RATE] / limit}


def consumer_catch_up(client: Client) -> Figures:
    client.repeat(client.load.produce, client.options.paced_seconds, client.options.backlog_rate)
    return client.read_all()


def follower_catch_up(client: Client) -> Figures:
    load, cluster = client.load, client.cluster
    load.acks = 1
    follower = cluster.nodes[-1]
    os.kill(follower.process.pid, signal.SIGSTOP)
    try:
        client.repeat(load.produce, client.options.paced_seconds, client.options.backlog_rate / len(cluster.nodes))
    finally:
        os.kill(follower.process.pid, signal.SIGCONT)
    begun = time.monotonic()
    await_follower(cluster, load)
    return {RATE: client.mb_per_second(load.steps, begun)}


def await_follower(cluster: Cluster, load: Load, place: int = -1) -> None:
    deadline = time.monotonic() + CATCH_UP_SECONDS_MAX
    with Connection(cluster.nodes[place].address, CATCH_UP_SECONDS_MAX) as connection:
        while stored_bytes(connection, load.topic) < load.steps * load.step_bytes:
            assert time.monotonic() < deadline, "the follower does not catch up"
            time.sleep(FOLLOWER_LOOK_SECONDS)


def stored_bytes(connection: Connection, name: str) -> int:
    directories = connection.call("DescribeLogDirs", 4, topics=None).results
    topics = [topic for directory in directories for topic in directory.topics if topic.name == name]
    return sum(partition.size for topic in topics for partition in topic.partitions)


def paced(mb_per_second: float | None, client: Client) -> Figures:
    """Without a rate, it takes one step a second."""
    load = client.load
    return client.repeat(load.step, client.options.paced_seconds, mb_per_second or load.step_bytes / 1e6)


@dataclass(frozen=True)
class Row:
    shape: Shape
    run: Callable[[Client], Figures] = at_the_end
    # Each has its own topic. Four keep the broker busy while they check their responses.
    clients: int = CLIENTS
    corelane_settings: Mapping[str, object] = field(default_factory=dict)

    @property
    def reads_at_the_end(self) -> bool:
        """Whether retention may delete records right away."""
        return self.run is at_the_end


VARIANTS = ("keys-100B", "16KiB-tls", "16KiB-lz4", "16KiB-zstd", "keys-3-replicas", "16KiB-3-replicas")
FIVE_READERS = replace(MEDIUM, readers=5)
ROWS = {
    "1MB": Row(LARGE),
    "16KiB": Row(MEDIUM),
    "keys": Row(KEYS),
    **{name: Row(SHAPES[name]) for name in VARIANTS},
    # The tail buffers would still have the last quarter of the records.
    "replay": Row(MEDIUM, replay, clients=1, corelane_settings={"corelane.write.behind.bytes": 0}),
    "5-readers": Row(FIVE_READERS),
    "5-lagging": Row(FIVE_READERS, lagging),
    "produce-consume": Row(MEDIUM, produce_then_consume),
    "burst": Row(MEDIUM, burst),
    "consumer-catch-up": Row(MEDIUM, consumer_catch_up, clients=1),
    "follower-catch-up": Row(replace(MEDIUM, nodes=3), follower_catch_up, clients=1),
    "1MBps": Row(replace(MEDIUM, partitions=1), partial(paced, 1), clients=1),
    "10MBps": Row(replace(MEDIUM, partitions=1), partial(paced, 10), clients=1),
    "trickle": Row(Shape(partitions=5_000, batch_records=1, record_bytes=100), partial(paced, None), clients=1),
}
DEFAULT_ROWS = ["1MB", "16KiB", "keys", "replay"]
