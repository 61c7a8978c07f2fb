"""The group of loads on three brokers, with three replicas and acks=all. The controller is Apache Kafka's.

Two clusters would disturb each other, so one kind of broker has all its rounds before the other starts.
"""

import os
import shutil
import time
from functools import partial

from harness.broker import Corelane
from harness.cluster import Cluster
from harness.connection import Connection
from harness.links import NoLinks
from harness.nodes import CorelaneBroker, KafkaBroker
from harness.toolbox import Toolbox
from harness.waiting import until

from . import cases, clients, process
from .cases import CLIENTS, IDLE_PARTITIONS, KAFKA, OWN
from .clients import Figures, Topic
from .session import SETTINGS, STEADY_COMPILERS, Session, Turn, warm_small_requests
from .single import RATE, RECORD_BYTES

# Broker 1 leads every partition. That is the worst case for idle ones: they share each fetch with the busy one.
REPLICAS = [1, 2, 3]
IDLE_TOPIC_PARTITIONS = 500
QUIET_SECONDS_MAX = 15
# The harness shortens these times for tests. The first three are Kafka's defaults. The session is longer than its
# default, because a broker that creates thousands of logs on a shared core must not be fenced.
TIMES = {
    "broker.heartbeat.interval.ms": 2000,
    "metadata.log.max.snapshot.interval.ms": 3_600_000,
    "replica.lag.time.max.ms": 30_000,
    "broker.session.timeout.ms": 60_000,
}
# What `kafka-server-start.sh` gives a broker.
JAVA_OPTIONS = (
    "-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:-UsePerfData", STEADY_COMPILERS,
)


def configure(cluster: Cluster) -> None:
    cores = sorted(os.sched_getaffinity(0))
    cluster.controller.settings |= TIMES
    for number, broker in cluster.brokers.items():
        broker.settings |= TIMES | SETTINGS
        if isinstance(broker, CorelaneBroker):
            broker.binary, broker.cores = Corelane.binary, [cores[(number - 1) % len(cores)]]
        elif isinstance(broker, KafkaBroker):
            broker.java_options = JAVA_OPTIONS


def pids(cluster: Cluster) -> list[int]:
    return [broker.process.pid for broker in cluster.brokers.values() if broker.process]


def busy_topic(cluster: Cluster, name: str, partitions: int) -> Topic:
    """It takes no record unless all three replicas are in sync."""
    cluster.create_topic(name, *[REPLICAS] * partitions, min_insync_replicas=len(REPLICAS))
    return Topic(name, partitions, cluster.brokers[1].address, pids(cluster)[0])


def add_idle_partitions(cluster: Cluster) -> None:
    assignments = [{"index": index, "broker_ids": REPLICAS} for index in range(IDLE_TOPIC_PARTITIONS)]

    def have_logs(count: int) -> bool:
        return all(len(list(broker.directory.glob("idle-*"))) >= count for broker in cluster.brokers.values())

    for number in range(1, IDLE_PARTITIONS // IDLE_TOPIC_PARTITIONS + 1):
        topic = {"name": f"idle-{number}", "assignments": assignments}
        created = cluster.change("CreateTopics", 7, topics=[topic]).topics[0]
        assert created.error == 0, created
        until("all brokers have the idle partitions", partial(have_logs, number * IDLE_TOPIC_PARTITIONS))
    os.sync()
    process.await_quiet(pids(cluster), QUIET_SECONDS_MAX)


def check_replicas(cluster: Cluster) -> None:
    """A partition that lost its leader or a follower would cost the leader less."""
    with Connection(cluster.brokers[1].address) as connection:
        topics = connection.call("Metadata", 1, topics=None).topics
    for topic in topics:
        for partition in topic.partitions if not topic.name.startswith("__") else ():
            assert partition.leader_id == 1 and sorted(partition.isr) == REPLICAS, f"{topic.name}: {partition}"


def at_a_rate(session: Session, cluster: Cluster, kind: str, topic: Topic, idle_partitions: int) -> None:
    def measure(client: str) -> Figures:
        method = session.method
        figures = clients.paced(client, topic, RATE, RECORD_BYTES, method.lead_in_seconds, method.seconds)
        check_replicas(cluster)
        return figures

    loads = {cases.replicated(client, idle_partitions): client for client in CLIENTS}
    wanted = [case for case in loads if kind in session.kinds(case)]
    session.rounds([Turn(case, kind, partial(measure, loads[case])) for case in wanted])


def as_fast_as_it_goes(session: Session, cluster: Cluster, kind: str) -> None:
    def measure() -> Figures:
        os.sync()
        return clients.produce(OWN, topic, session.method.gib / 8, ("acks=all",), pids(cluster))

    topic = busy_topic(cluster, "bulk", 6)
    session.rounds([Turn(cases.REPLICATED_BULK, kind, measure)])
    cluster.delete_topic(topic.name)
    os.sync()
    process.await_quiet(pids(cluster), QUIET_SECONDS_MAX)


def warm_kafka(cluster: Cluster, topic: Topic, seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        warm_small_requests(topic)
        clients.produce(OWN, topic, 0.03, ("acks=all",), pids(cluster))


def measure_cluster(session: Session, cluster: Cluster, kind: str) -> None:
    configure(cluster)
    topic = busy_topic(cluster.start(), "busy", 1)
    if kind == KAFKA:
        warm_kafka(cluster, topic, session.method.kafka_warm_seconds)
    if kind in session.kinds(cases.REPLICATED_BULK):
        as_fast_as_it_goes(session, cluster, kind)
    at_a_rate(session, cluster, kind, topic, 0)
    if any(kind in session.kinds(cases.replicated(client, IDLE_PARTITIONS)) for client in CLIENTS):
        session.say(f"adding {IDLE_PARTITIONS} idle partitions")
        add_idle_partitions(cluster)
        at_a_rate(session, cluster, kind, topic, IDLE_PARTITIONS)


def measure(session: Session) -> None:
    session.end()
    loads = [(case, kind) for case, kind in session.pending if case.startswith("replicas:")]
    for kind in sorted({kind for _, kind in loads}):
        directory = session.work / f"cluster-{kind}"
        with session.guarded(*(load for load in loads if load[1] == kind)):
            toolbox = Toolbox()
            cluster = Cluster(directory, ["kafka" if kind == KAFKA else "corelane"] * 3, toolbox, links=NoLinks)
            try:
                measure_cluster(session, cluster, kind)
            finally:
                cluster.end()
                toolbox.close()
                for node in (cluster.controller, *cluster.brokers.values()):
                    shutil.rmtree(node.directory, ignore_errors=True)
