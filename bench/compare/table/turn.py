"""One turn: Java's clients put the loads of a part on one subject."""

import os
import sys
import time
from array import array
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import loads
import machine
import process
import watch
from brokers import Cluster
from results import Figures

from . import rows

LEAD_IN_SECONDS = 1
WARM_TRIAL_SECONDS = 10
CORELANE_WARM_SECONDS = 2
# Shares of a core. The warm-up ends below the limit of a round, since another round costs more than another trial.
WARM_COMPILERS_MAX = 0.035
BUSY_MAX = 0.9


class Load:
    """A row on a subject. Its topic serves all turns, and its group continues where the last turn ended."""

    def __init__(self, row: rows.Row, cluster: Cluster, driver: loads.Driver):
        self.row = row
        self.cluster = cluster
        self.driver = driver
        self.topic = loads.create_topic(cluster, row.partitions, dict(row.topic_config))
        self.output = cluster.directory / f"{self.topic}.latencies"
        self.ends: dict[Path, int] = {}
        self.rate = row.rate
        self.records = 0

    def prepare(self, seconds: int, is_warming: bool = False) -> None:
        self.rate = self.row.rate * (self.row.warm_speedup if is_warming else 1)
        self.records = self.rate * (LEAD_IN_SECONDS + seconds)
        addresses = ",".join(node.address for node in self.cluster.nodes)
        shape = ("producers", "groups", "keys", "record_bytes", "transaction_records")
        self.driver.send({
            **{name: getattr(self.row, name) for name in shape}, **self.row.clients,
            "topic": self.topic, "rate": self.rate, "records": self.records, "consumers": 1, "output": self.output,
            "producer.bootstrap.servers": addresses, "consumer.bootstrap.servers": addresses,
            "consumer.auto.offset.reset": "earliest", "gate": True,
        })
        answer = self.driver.answer()
        assert answer == "ready", answer

    def begin(self) -> None:
        self.driver.send({})

    def await_end(self) -> None:
        _, duplicates = self.driver.answer().split()
        assert duplicates == "0", f"{duplicates} records arrived twice"

    def latencies_us(self) -> array[int]:
        return array("i", self.output.read_bytes())

    def result(self) -> tuple[Figures, list[str]]:
        """Checks that each record was acknowledged, stored once and delivered."""
        trial = loads.summary(self.latencies_us(), self.records, self.rate * LEAD_IN_SECONDS, self.rate)
        batches = [count for _, count in loads.stored_batches(self.cluster.nodes[0].directory, self.topic, self.ends)]
        assert sum(batches) == self.records, f"{self.records} records were sent, and {sum(batches)} are stored"
        latency = trial["end_to_end"] or trial["publish"]
        figures = {
            rows.SECONDS: self.records / self.rate - LEAD_IN_SECONDS,
            rows.RECORDS: sum(batches),
            rows.RATE: trial["published_rate"],
            rows.BATCH: sum(batches) / len(batches),
            rows.P50: latency["p50_ms"],
            rows.P99: latency["p99_ms"],
            rows.P999: latency["p999_ms"],
        }
        return figures, [] if trial["kept_up"] else [rows.NOT_HELD]


def schedule_compilers(pids: list[int], policy: int) -> None:
    for pid in pids:
        for thread in process.compilers(pid):
            os.sched_setscheduler(int(thread.name), policy, os.sched_param(0))


@contextmanager
def compilers_last(pids: list[int]) -> Iterator[None]:
    """Java's compilers get only idle time, so that a late compilation delays no record."""
    schedule_compilers(pids, os.SCHED_IDLE)
    yield
    schedule_compilers(pids, os.SCHED_OTHER)


class Turn:
    """The cluster is frozen outside of these calls."""

    def __init__(self, cluster: Cluster, part: list[tuple[rows.Row, loads.Driver]]):
        self.cluster = cluster
        with cluster.thawed():
            self.loads = [Load(row, cluster, driver) for row, driver in part]

    def warm(self, seconds_max: int) -> None:
        is_kafka = self.cluster.subject.is_kafka
        seconds = min(WARM_TRIAL_SECONDS if is_kafka else CORELANE_WARM_SECONDS, seconds_max)
        deadline = time.monotonic() + seconds_max
        trials = 0
        with self.cluster.thawed(), self.cluster.warming():
            while time.monotonic() < deadline:
                compiling = self._run(seconds, is_warming=is_kafka)["compilers"]
                self._collect()
                trials += 1
                print(f"  {self.cluster.subject.name} warms up: compilers {compiling:.1%}", file=sys.stderr)
                if not is_kafka or (trials >= self.loads[0].row.warm_trials_min and compiling < WARM_COMPILERS_MAX):
                    break

    def measure(self, seconds: int) -> list[tuple[Figures, list[str]]]:
        """The figures and notes of each load."""
        written = sum(load.row.rate * load.row.record_bytes for load in self.loads) * (LEAD_IN_SECONDS + seconds)
        pids = [*self.cluster.pids, *(load.driver.process.pid for load in self.loads)]
        with self.cluster.thawed():
            with machine.warm_pages(128 + (written >> 20)), compilers_last(pids):
                used = self._run(seconds)
            measured = self._collect()
        figures, notes = measured[0]
        figures |= {
            rows.CPU: used["broker"] / sum(load.rate for load in self.loads) * 1e6,
            rows.COMPILERS: 100 * used["compilers"],
            rows.BROKER_BUSY: 100 * used["broker_core"],
            rows.LOAD_BUSY: 100 * used["load_core"],
            rows.MEMORY: used["memory_mb"],
        }
        notes += watch.doubts(used)
        notes += [f"the {core}'s core was full" for core in ("broker", "load") if used[f"{core}_core"] > BUSY_MAX]
        return measured

    def _run(self, seconds: int, is_warming: bool = False) -> watch.Sample:
        probe = watch.Probe(self.cluster.pids, [])
        for load in self.loads:
            load.prepare(seconds, is_warming)
        for load in self.loads:
            load.begin()
        time.sleep(LEAD_IN_SECONDS)
        first = probe()
        time.sleep(seconds)
        last = probe()
        for load in self.loads:
            load.await_end()
        return watch.usage([first, last], 0, last["time"])

    def _collect(self) -> list[tuple[Figures, list[str]]]:
        """Leaves no writeback for the next turn, and does not let the page cache fill."""
        measured = [load.result() for load in self.loads]
        os.sync()
        for load in self.loads:
            for partition in self.cluster.directory.glob(f"*/{load.topic}-*"):
                machine.forget(partition)
        return measured
