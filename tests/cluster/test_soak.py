"""Do three nodes run for an hour with every feature on, and a fault every few minutes?

Nothing is lost or doubled, and memory, descriptors and latency do not drift. A restart would hide a leak, so node 1
only stands still now and then. `CORELANE_SOAK_MINUTES` sets the time under load. Elections, sessions of brokers and
the ISR have their default timers.
"""

import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import count, cycle
from statistics import median
from threading import Event

import pytest
from confluent_kafka import Producer

from crash.check import assert_copied_once, assert_nothing_lost, consume_all, read_acknowledged
from crash.queue_work import PARTITIONS, TOPIC, QueueWork
from crash.supervised_work import SupervisedWork
from harness.broker import free_port
from harness.drivers import Confluent
from harness.formed_cluster import FormedCluster
from harness.large_cluster import LargeMachines
from harness.newest_kafka import QUICK_GROUPS
from harness.waiting import until
from security.certificates import Authority

pytestmark = [pytest.mark.full_only, pytest.mark.alone]

# With the checks at the end, the default fits into the hour of a part.
SECONDS = 60 * float(os.environ.get("CORELANE_SOAK_MINUTES", "50"))
ROUNDS = 20
RECORDS_PER_SECOND = 250
KEYS = 100
PROBE_SECONDS = 0.02
TIERED = "remote.storage.enable=true,local.retention.bytes=4000000"
COMPACTED = {"cleanup_policy": "compact", "segment_ms": 10_000, "min_insync_replicas": 2}
# A figure of the last quarter may exceed that of the second by this factor and this amount. Caches fill in the first.
DRIFT_MAX = {"heap KiB": (1.2, 8_192), "descriptors": (1.1, 20), "latency in ms": (2, 1)}


class SoakCluster(FormedCluster):
    """The nodes use mTLS. The producers, the copier and the probe use TLS, and the queues a plain listener."""

    def __init__(self, machines, directory):
        self.store = directory / "store"
        authority = Authority(directory / "certificates")
        secure_addresses = []
        for _ in range(3):
            node = machines.add({"remote.log.storage.system.enable": "true", "rsm.config.storage.root": self.store})
            secure_addresses.append(f"{node.host}:{free_port()}")
            node.cores = ["--shards", "2"]
            node.settings |= QUICK_GROUPS | {
                "listeners": f"PLAINTEXT://{node.address},SSL://{secure_addresses[-1]}",
                "ssl.keystore.location": authority.issue(node.host, hosts=f"IP:{node.host}").pem,
                "log.retention.check.interval.ms": 30_000,
            }
        self.store.mkdir()
        first, *others = machines.all
        first.found()
        for node in others:
            node.join(first)
        first.await_voters(3)
        super().__init__(machines.all)
        secure = {"bootstrap.servers": ",".join(secure_addresses), "security.protocol": "SSL"}
        self.client_settings = secure | {"ssl.ca.location": str(authority.certificate)}
        java = secure | {"ssl.truststore.type": "PEM", "ssl.truststore.location": authority.certificate}
        self.client_properties = directory / "client.properties"
        self.client_properties.write_text("".join(f"{name}={value}\n" for name, value in java.items()))

    def recover(self):
        for number in list(self.paused):
            self.resume(number)
        dead = [node for node in self.brokers.values() if not node.is_alive()]
        for node in dead:
            node.spawn()
        for node in dead:
            node.wait_until_ready()
        until("all brokers are unfenced", lambda: self.unfenced() == set(self.brokers))
        for topic in ("orders", "copies", "latest", TOPIC):
            for index in range(self.partitions(topic)):
                self.await_isr(topic, *self.brokers, index=index)
        # That needs the replicas of the internal topics too.
        elect = partial(subprocess.run, self.line("cluster", "elect"), capture_output=True, timeout=300, check=False)
        until("the preferred replicas lead", lambda: elect().returncode == 0)


def kill(cluster, *numbers):
    for number in numbers:
        cluster.kill(number)


def pause(cluster, number):
    cluster.pause(number)
    until(f"{number} is fenced", lambda: number not in cluster.unfenced())


def restart(cluster, number):
    cluster.brokers[number].stop()


def lose_store(cluster, number):
    """A node dies meanwhile."""
    away = cluster.store.rename(cluster.store.with_name("store-away"))
    kill(cluster, number)
    until(f"{number} is fenced", lambda: number not in cluster.unfenced())
    away.rename(cluster.store)


FAULTS = [(kill, 2), (pause, 1), (restart, 3), (kill, 2, 3), (lose_store, 3), (pause, 2)]


class Probe:
    """Writes one record at a time to a compacted topic, and notes the time until its acknowledgement."""

    def __init__(self, cluster):
        self.producer = Producer(cluster.client_settings | {"enable.idempotence": True, "linger.ms": 0, "log_level": 0})
        self.latencies_ms = []
        self.latest = {}
        self.stop = Event()

    def run(self):
        for number in count():
            errors = []
            key = str(number % KEYS).encode()
            begun = time.monotonic()
            self.producer.produce("latest", str(number), key, on_delivery=lambda error, _, to=errors: to.append(error))
            assert self.producer.flush(300) == 0 and errors == [None], errors
            self.latencies_ms.append(1_000 * (time.monotonic() - begun))
            self.latest[key] = str(number).encode()
            if self.stop.wait(PROBE_SECONDS):
                return


def drifts(samples):
    quarter = len(samples) // 4
    found = {}
    for name, (factor, amount) in DRIFT_MAX.items():
        early = median(sample[name] for sample in samples[quarter : 2 * quarter])
        late = median(sample[name] for sample in samples[-quarter:])
        if late > factor * early + amount:
            found[name] = (early, late)
    return found


def test_a_steady_rise_is_a_drift_and_a_filling_cache_is_none():
    def samples(heap_kib):
        return [{"heap KiB": heap_kib(number), "descriptors": 100, "latency in ms": 1} for number in range(ROUNDS)]

    assert list(drifts(samples(lambda number: 100_000 + 4_000 * number))) == ["heap KiB"]
    assert not drifts(samples(lambda number: 100_000 + 30_000 * min(number, 4)))


def go_through_faults(cluster, work, queues, probe):
    """Returns the figures of node 1 at the end of each round, which has one fault and then calm."""

    def suffer(fault, *numbers):
        fault(cluster, *numbers)
        cluster.recover()

    node = cluster.brokers[1]
    begun = time.monotonic()
    samples = []
    for number, fault in zip(range(1, ROUNDS + 1), cycle(FAULTS)):
        queues.go_through(partial(suffer, *fault))
        work.await_progress()
        calm_since = len(probe.latencies_ms)
        time.sleep(max(begun + number * SECONDS / ROUNDS - time.monotonic(), 1))
        samples.append({
            "heap KiB": node.counter("status", "RssAnon"),
            "descriptors": node.descriptors(),
            "latency in ms": round(median(probe.latencies_ms[calm_since:]), 2),
        })
        print(f"{time.monotonic() - begun:.0f} s", fault[0].__name__, *fault[1:], samples[-1], flush=True)
    return samples


def test_nothing_is_lost_or_doubled_and_nothing_drifts(tmp_path):
    with LargeMachines(tmp_path) as machines, ExitStack() as ends:
        cluster = SoakCluster(machines, tmp_path)
        cluster.create_topic("latest", [1, 2, 3], **COMPACTED)
        cluster.create_topic(TOPIC, *[[1, 2, 3]] * PARTITIONS, min_insync_replicas=2)
        work = SupervisedWork(cluster, tmp_path, RECORDS_PER_SECOND)
        ends.callback(work.end)
        for topic in work.topics:
            cluster.run("configs", "alter", "--topic", topic, "--add-config", TIERED)
        work.await_progress()
        queues = ends.enter_context(QueueWork(cluster.address, 1, ["franz-go", "librdkafka"]))
        probe = Probe(cluster)
        probing = ends.enter_context(ThreadPoolExecutor(1)).submit(probe.run)
        ends.callback(probe.stop.set)

        samples = go_through_faults(cluster, work, queues, probe)

        probe.stop.set()
        probing.result()
        queues.finish()
        work.load.stop()
        orders = consume_all(cluster.address, {"orders": 3})
        assert_nothing_lost(read_acknowledged(work.load.path), orders)
        work.copier.finish(sum(map(len, orders.values())))
        assert_copied_once(cluster, *work.topics)
        latest = Confluent().consume(cluster.address, "latest", 0)
        assert {record.key: record.value for record in latest} == probe.latest
        assert len(latest) < len(probe.latencies_ms) / 2, "the topic is compacted"
        assert not (cluster.brokers[1].directory / "orders-0" / f"{0:020}.log").exists(), "old records are remote"
        print(sum(map(len, orders.values())), "records,", len(queues.produced), "jobs")
        assert not drifts(samples)
