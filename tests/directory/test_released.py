"""What a release stored opens whole in every later one. `released/` has a directory that the release build of each data
format wrote. All but that of format 4 were stopped cleanly.

Format 1 (commit 6f66891) kept groups and transactional ids with a negative hash in other partitions than Kafka does, so the
first start of a later release moves them.
"""

import json
import random
import re
import subprocess
import tarfile
import time
import zlib
from pathlib import Path

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from harness.batch import decode_all
from harness.broker import ApacheKafka, Corelane, free_port
from harness.session import Session
from harness.waiting import NotYet, until
from harness.web import registry_for

pytestmark = pytest.mark.in_turn

RELEASED = Path(__file__).parent / "released"
# A client had named the internal topics before there was a group: they were made like ordinary ones, with one partition and
# without compaction.
ORDINARY = "6f66891-ordinary-internal-topics"
# Offset that each group committed in partition 0 of `events`.
GROUPS = {
    "audit_2": 18, "billing": 10, "console-consumer": 11, "hello": 14, "ledger-7": 15, "my-group": 12,
    "polygenelubricants": 13, "search.indexer": 17, "x": 19, "α-readers": 16,
}  # fmt: skip
TRANSACTIONAL_IDS = {"copier-1": 5, "copier-2": 6, "etl.nightly": 9, "payments": 7, "t": 8, "zz-top": 10}
# Number of records in each partition, and a checksum over all that a reader sees of them.
RECORDS = {
    ("events", 0): (335, 199180483), ("events", 1): (347, 662555812), ("events", 2): (330, 2207391044),
    ("state", 0): (125, 1597372926), ("state", 1): (125, 70763551), ("strict", 0): (250, 4182335163),
}  # fmt: skip
# The same of format 2 (commit f55f2ce), as that release read them.
TRANSACTIONAL_IDS_2 = {"copier-1": 5, "copier-2": 1000, "etl.nightly": 7, "payments": 1001, "t": 6, "zz-top": 8}
RECORDS_2 = {
    ("events", 0): (335, 1363728443), ("events", 1): (347, 4246748544), ("events", 2): (330, 1840997806),
    ("state", 0): (125, 2790011472), ("state", 1): (125, 1619736874), ("strict", 0): (250, 1306634320),
}  # fmt: skip
SCHEMAS_2 = {1: ("orders-value", 1), 2: ("orders-value", 2), 3: ("people-value", 1), 4: ("clicks-value", 1)}


def groups(address):
    admin = AdminClient({"bootstrap.servers": address})

    def whole_list():
        # After a start, the response has an error until each coordinator has read its log.
        result = admin.list_consumer_groups().result()
        if result.errors:
            raise NotYet(result.errors)
        return result

    listed = [group.group_id for group in until("the groups are loaded", whole_list).valid]
    assert len(listed) == len(set(listed)), "each group is coordinated by one partition"
    found = {}
    for group in listed:
        offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result()
        found[group] = {(each.topic, each.partition): each.offset for each in offsets.topic_partitions}
    return found


def transactional_ids(address):
    listed = subprocess.run(
        [Corelane.binary, "transactions", "list", "--json", "--bootstrap-server", address],
        capture_output=True, text=True, check=True,
    )  # fmt: skip
    rows = [json.loads(line) for line in listed.stdout.splitlines()]
    assert len(rows) == len({row["transactional_id"] for row in rows})
    return {row["transactional_id"]: row["producer_id"] for row in rows}


def records(address):
    consumer = Consumer({"bootstrap.servers": address, "group.id": "none", "enable.auto.commit": False,
                         "enable.partition.eof": True, "isolation.level": "read_uncommitted"})  # fmt: skip
    found = {}
    for name, partition in RECORDS:
        consumer.assign([TopicPartition(name, partition, 0)])
        count, checksum = 0, 0
        while not (message := consumer.poll(30)).error():
            seen = (message.offset(), message.timestamp(), message.key(), message.value(), message.headers())
            count, checksum = count + 1, zlib.crc32(repr(seen).encode(), checksum)
        found[name, partition] = (count, checksum)
    consumer.close()
    return found


def assert_whole(address):
    assert groups(address) == {group: {("events", 0): offset} for group, offset in GROUPS.items()}
    assert transactional_ids(address) == TRANSACTIONAL_IDS


def released(brokers, kind, name="6f66891"):
    """A broker of this kind, on the data of the release."""
    broker = brokers.create(kind)
    broker.directory.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(RELEASED / f"{name}.tar.gz") as archive:
        archive.extractall(broker.directory.parent, filter="data")
    assert broker.directory.name == "data"
    return broker


def test_a_released_directory_opens_whole(brokers, broker_kind, tmp_path, request):
    if broker_kind == "kafka":
        pytest.skip("the release kept groups where Kafka does not look for them")
    broker = released(brokers, broker_kind).start()
    assert_whole(broker.address)
    assert records(broker.address) == RECORDS
    broker.stop()
    broker.start()
    assert_whole(broker.address)
    broker.stop()
    if request.config.option.reference:
        kafka = ApacheKafka.on_copy_of(broker, tmp_path / "copy")
        kafka.start()
        try:
            # Kafka lists no group of a partition that it is still loading.
            until("Kafka has loaded all groups", lambda: len(groups(kafka.address)) == len(GROUPS))
            assert_whole(kafka.address)
        finally:
            kafka.end()


def test_a_directory_of_format_2_opens_whole(brokers, broker_kind):
    """It also has a SCRAM user with a right and a quota, and schemas."""
    if broker_kind == "kafka":
        pytest.skip("the directory is one of Corelane's")
    broker = released(brokers, broker_kind, "f55f2ce")
    secured = f"127.0.0.1:{free_port()}"
    broker.settings |= {
        "listeners": f"PLAINTEXT://{broker.address},SASL_PLAINTEXT://{secured}",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    ann = {"bootstrap.servers": secured, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512",
           "sasl.username": "ann", "sasl.password": "example-password", "log_level": 0}  # fmt: skip
    for end in (broker.kill, broker.stop):
        broker.start()
        assert groups(broker.address) == {group: {("events", 0): offset} for group, offset in GROUPS.items()}
        assert transactional_ids(broker.address) == TRANSACTIONAL_IDS_2
        assert records(broker.address) == RECORDS_2
        assert set(AdminClient(ann).list_topics(timeout=60).topics) == {"events"}
        quotas = subprocess.check_output([Corelane.binary, "quotas", "list", "-b", broker.address], text=True)
        assert re.search(r"ann .*producer_byte_rate\W+1234567", quotas), quotas
        with registry_for(broker.address, "_schemas") as registry:
            assert {each["id"]: (each["subject"], each["version"]) for each in registry.call("GET /schemas")} == SCHEMAS_2
        end()


@pytest.mark.not_on("kafka", reason="it replays no journal")
def test_the_journals_of_format_4_are_replayed(brokers, broker_kind):
    """Commit fd7462c5 was killed. Its segments have lost all but their first batch."""
    broker = released(brokers, broker_kind, "fd7462c5-journal")
    broker.settings["log.retention.ms"] = -1
    describe = [Corelane.binary, "configs", "describe", "--entity-type", "groups", "-b", broker.address]
    for end in (broker.kill, broker.stop, broker.stop):
        with Session(broker.start().address) as session:
            logs = [decode_all(session.fetch("ledger", 0, index).records) for index in range(4)]
        values = [[int(value) for batch in log for value in batch.values] for log in logs]
        assert values == [list(range(index, 400, 4)) for index in range(4)]
        assert re.search(r"workers.*order=key", subprocess.check_output(describe, text=True), re.DOTALL)
        end()


def test_a_kill_in_the_middle_loses_nothing(brokers, broker_kind, full):
    if broker_kind == "kafka":
        pytest.skip("the release kept groups where Kafka does not look for them")
    broker = released(brokers, broker_kind)
    choice = random.Random(1)
    for _ in range(40 if full else 8):
        broker.spawn()
        time.sleep(choice.uniform(0.01, 0.3))
        broker.kill()
    broker.start()
    assert_whole(broker.address)


def swap_partitions(directory):
    """Puts the state of every id where the first format had that of ids with a negative hash: into the partition at the
    other end. Then all of it has to be moved."""
    for topic in ("__consumer_offsets", "__transaction_state"):
        for index in range(50):
            other = (2**31 - index) % 50
            if index < other:
                one, two, aside = (directory / f"{topic}-{name}" for name in (index, other, "aside"))
                one.rename(aside), two.rename(one), aside.rename(two)
    run = directory / ".corelane_run"
    run.write_text(run.read_text().splitlines()[0])


def test_an_open_transaction_goes_on(brokers, broker_kind):
    """A transaction with offsets is open while its broker is killed and its directory upgraded."""
    if broker_kind == "kafka":
        pytest.skip("there is nothing to upgrade")
    broker = brokers.create(broker_kind).start()
    AdminClient({"bootstrap.servers": broker.address}).list_topics("source", timeout=30)
    ends = {"committed": True, "aborted": False}
    producers = {}
    for group in ends:
        source = TopicPartition("source", 0, 5)
        consumer = Consumer({"bootstrap.servers": broker.address, "group.id": group, "log_level": 0})
        consumer.commit(offsets=[source], asynchronous=False)
        transactional = {"transactional.id": f"copier of {group}", "log_level": 0}
        producer = Producer({"bootstrap.servers": broker.address, **transactional})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("copies", group)
        producer.flush()
        source.offset = 7
        producer.send_offsets_to_transaction([source], consumer.consumer_group_metadata())
        consumer.close()
        producers[group] = producer
    broker.kill()
    swap_partitions(broker.directory)
    broker.start()
    for group, committed in ends.items():
        producer = producers[group]
        producer.commit_transaction() if committed else producer.abort_transaction()
    expected = {group: {("source", 0): 7 if committed else 5} for group, committed in ends.items()}
    until("the markers are written", lambda: groups(broker.address) == expected)
    broker.stop()
    broker.start()
    assert groups(broker.address) == expected
    assert "ERROR" not in broker.output_tail(), broker.output_tail()


def test_state_is_in_the_partition_that_both_brokers_use(brokers, broker_kind):
    """Java's hash code of these names is negative."""
    broker = brokers.create(broker_kind).start()
    admin = AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([NewTopic("t", 1)])["t"].result()
    consumer = Consumer({"bootstrap.servers": broker.address, "group.id": "console-consumer", "log_level": 0})
    deadline = time.monotonic() + 60
    while True:
        try:
            consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
            break
        except KafkaException as error:
            # Kafka makes the topic of the offsets in the background.
            assert error.args[0].retriable() or "coordinator" in str(error), error
            assert time.monotonic() < deadline, error
            time.sleep(0.1)
    consumer.close()
    producer = Producer({"bootstrap.servers": broker.address, "transactional.id": "my-group", "log_level": 0})
    producer.init_transactions()
    broker.stop()
    used = {path.parent.name for path in broker.directory.glob("__*_*-*/*.log") if path.stat().st_size}
    assert used - {"__cluster_metadata-0"} == {"__consumer_offsets-40", "__transaction_state-12"}


def internal_topic(address, name):
    """Number of partitions, and the settings that were chosen for it."""
    admin = AdminClient({"bootstrap.servers": address})
    deadline = time.monotonic() + 30
    while name not in (topics := admin.list_topics(timeout=10).topics):
        assert time.monotonic() < deadline, topics
    resource = ConfigResource(ConfigResource.Type.TOPIC, name)
    configs = admin.describe_configs([resource])[resource].result()
    return len(topics[name].partitions), configs["cleanup.policy"].value, configs["segment.bytes"].value


INTERNAL = ["__consumer_offsets", "__transaction_state"]


@pytest.mark.parametrize("topic", INTERNAL)
def test_internal_topics_get_their_own_settings(broker, topic):
    """Whoever names them first: here a monitor that asks for their metadata."""
    command = ["kcat", "-b", broker.address, "-L", "-t", topic, "-X", "allow.auto.create.topics=true"]
    subprocess.run(command, check=True, capture_output=True, timeout=60)
    assert internal_topic(broker.address, topic) == (50, "compact", "104857600")


def test_ordinary_internal_topics_are_mended(brokers, broker_kind):
    if broker_kind == "kafka":
        pytest.skip("the directory is one of Corelane's")
    broker = released(brokers, broker_kind, ORDINARY).start()
    for _ in range(2):
        for topic in INTERNAL:
            assert internal_topic(broker.address, topic) == (50, "compact", "104857600")
        offsets = {"audit_2": 1, "billing": 2, "console-consumer": 3, "my-group": 4, "of copier-1": 9, "of payments": 9}
        assert groups(broker.address) == {group: {("events", 0): offset} for group, offset in offsets.items()}
        assert transactional_ids(broker.address) == {"copier-1": 0, "payments": 1}
        broker.stop()
        broker.start()
