"""Debian's Prometheus with the files for users: panels have data, and alerts come when they should and only then."""

import json
import subprocess
import time

import pytest
from confluent_kafka import Consumer, TopicPartition

from clients.test_command_line import Ours
from harness.batch import Batch
from harness.broker import free_port
from harness.monitoring import FILES, PROGRAMS, Prometheus
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_queue import PATIENT_QUEUES, Queue
from harness.streams_group import StreamsGroup, subtopology
from harness.topics import create_topic

RECORDS = [(b"key", b"value")] * 10
# Long enough for every rule to fire that is ever going to.
CALM_SECONDS = 6

# Conditions that rules of others have, Strimzi's among them, on metrics of Kafka and kafka_exporter.
OTHERS = {
    "UnderReplicated": "kafka_server_replicamanager_underreplicatedpartitions > 0",
    "NotOneController": "sum(kafka_controller_kafkacontroller_activecontrollercount) != 1",
    "Offline": "sum(kafka_controller_kafkacontroller_offlinepartitionscount) > 0",
    "UnderMinIsr": "kafka_server_replicamanager_underminisrpartitioncount > 0",
    "OfflineDirectory": "kafka_log_logmanager_offlinelogdirectorycount > 0",
    "PartitionUnderReplicated": "kafka_topic_partition_under_replicated_partition > 0",
    "TooMuchLag": "kafka_consumergroup_lag > 1000",
    "NoScrape": 'up{kubernetes_pod_name=~"corelane-.+"} == 0',
    "Silent": 'changes(kafka_topic_partition_current_offset{topic="orders"}[10s]) == 0',
}


def rules() -> str:
    """Ours and those of others. Records are late here after seconds, not minutes."""
    ours = (FILES / "alerts.yml").read_text().replace("> 300", "> 5")
    others = [f"      - {{alert: {name}, expr: '{condition}', for: 1s}}\n" for name, condition in OTHERS.items()]
    return f"{ours}\n  - name: others\n    rules:\n{''.join(others)}"


def expressions() -> list[str]:
    panels = json.loads((FILES / "dashboard.json").read_text())["panels"]
    found = [target["expr"].replace("$__range", "1h") for panel in panels for target in panel["targets"]]
    return [expression.replace("$cluster", "corelane").replace("$__rate_interval", "10s") for expression in found]


def hold_up_a_dead_letter(broker, scripts) -> None:
    group = ("--bootstrap-server", broker.address, "--group", "workers")
    settings = "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.missing"
    assert scripts.run("kafka-configs", *group, "--alter", "--add-config", settings)[0] == 0
    rejecting = ("--topic", "orders", "--reject", "--max-messages", 1)
    assert scripts.run("kafka-console-share-consumer", *group, *rejecting)[0] == 0


def test_the_rules_are_well_formed():
    subprocess.run([PROGRAMS / "promtool", "check", "config", FILES / "prometheus.yml"], check=True, timeout=60)


def test_panels_by_topic_show_ten_series(brokers, tmp_path):
    port = free_port()
    broker = brokers.create("corelane-2", **{"corelane.admin.address": f"localhost:{port}"}).start()
    topics = [f"topic-{number}" for number in range(14)]
    panels = [expression for expression in expressions() if "topic) (" in expression]
    assert len(panels) == 5
    prometheus, start = Prometheus(tmp_path / "prometheus", port, rules()), time.time()

    def drawn(expression: str) -> set[str]:
        found = prometheus.get("query_range", query=expression, start=str(start), end=str(time.time()), step="0.5")
        return {series["metric"]["topic"] for series in found["result"]}

    try:
        with Session(broker.address) as session:
            for topic in topics:
                create_topic(broker, topic)
                assert StreamsGroup(session, "billing").commit(topic, offset=0) == 0
            # Other topics take the lead. A plain topk would then draw the former leaders too.
            for largest, batches in ((topics[:10], 100), (topics[4:], 1000)):
                for topic in largest:
                    session.produce(topic, Batch(RECORDS * batches))
                prometheus.wait("the largest logs", lambda largest=largest: drawn(panels[-1]) == set(largest))
            prometheus.wait("ten series each", lambda: all(len(drawn(panel)) == 10 for panel in panels))
    finally:
        prometheus.end()


@pytest.mark.full_only
def test_a_queue_is_watched(brokers, tmp_path, request):
    port = free_port()
    broker = brokers.create("corelane-2", **PATIENT_QUEUES, **{"corelane.admin.address": f"localhost:{port}"}).start()
    with Queue(broker, "jobs", message_timestamp_type="LogAppendTime") as queue:
        assert ShareGroup(broker.address, "jobs").reset("jobs", {0: 0}).error == 0
        queue.configure(partition_max_record_locks=100, delivery_delay_ms=1)
        queue.produce(100, 5)
        queue.member().hold(100)
        prometheus = Prometheus(tmp_path / "prometheus", port, rules())
        request.addfinalizer(prometheus.end)
        prometheus.wait("alerts of the wait", lambda: {"QueueWindowIsFull", "QueueIsOverdue"} <= prometheus.firing())
        assert not {"GroupIsLate", "QueueLosesRecords"} & prometheus.firing()
        queue.delete_before(105)
        prometheus.wait("the alert of the loss", lambda: "QueueLosesRecords" in prometheus.firing())


@pytest.mark.alone
def test_a_broker_is_watched(brokers, tmp_path):
    port = free_port()
    broker = brokers.create("corelane-2", **{"corelane.admin.address": f"localhost:{port}"}).start()
    create_topic(broker, "orders", flush_ms=100)
    consumer = Consumer({"bootstrap.servers": broker.address, "group.id": "billing"})
    prometheus = Prometheus(tmp_path / "prometheus", port, rules())
    try:
        with Session(broker.address) as session:

            def at_work() -> None:
                end = session.produce("orders", Batch(RECORDS)).base_offset + 10
                session.fetch("orders", end - 10)
                consumer.commit(offsets=[TopicPartition("orders", 0, end)], asynchronous=False)

            def has_data() -> bool:
                at_work()
                return all(prometheus.has_number(expression) for expression in expressions())

            prometheus.wait("data for every panel", has_data)
            calm_until = time.monotonic() + CALM_SECONDS
            while time.monotonic() < calm_until:
                at_work()
                assert prometheus.firing() == set(), "all is well"
                time.sleep(0.1)
            # The group stops.
            for _ in range(101):
                session.produce("orders", Batch(RECORDS))
            prometheus.wait("alerts of the group", lambda: {"TooMuchLag", "GroupIsLate"} <= prometheus.firing())
            assert prometheus.firing() <= {"TooMuchLag", "GroupIsLate", "Silent"}
            StreamsGroup(session, "counter", subtopology("missing")).join("only")
            prometheus.wait("the alert of a streams group", lambda: "StreamsGroupIsNotReady" in prometheus.firing())
            scripts = Ours(tmp_path)
            hold_up_a_dead_letter(broker, scripts)
            prometheus.wait("the alert of a waiting letter", lambda: "DeadLettersWait" in prometheus.firing())
            unnamed = ("--group", "workers", "--alter", "--delete-config", "errors.deadletterqueue.topic.name")
            assert scripts.run("kafka-configs", "--bootstrap-server", broker.address, *unnamed)[0] == 0
            prometheus.wait("the alert of a share group", lambda: "DeadLettersAreLost" in prometheus.firing())
            throttle = ("--broker", 1, "--alter", "--add-config", "leader.replication.throttled.rate=1000")
            assert scripts.run("kafka-configs", "--bootstrap-server", broker.address, *throttle)[0] == 0
            prometheus.wait("the alert of a finding", lambda: "HealthFinding" in prometheus.firing())
        consumer.close()
        broker.kill()
        prometheus.wait("alerts of the broker", lambda: {"BrokerDown", "NoScrape"} <= prometheus.firing())
    finally:
        prometheus.end()
