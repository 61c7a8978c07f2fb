"""Quotas of clients: who is over which, how long it waits, and that the broker reads nothing from it meanwhile.

Rates are small, so that a few requests reach them. A window is ten seconds: a client with 10,000 bytes a second that
has sent 105,000 waits for half a second.
"""

import json
import subprocess
import threading
import time
from contextlib import contextmanager

import pytest

from harness.barrier import settle
from harness.batch import small
from harness.broker import Corelane
from harness.errors import THROTTLING_QUOTA_EXCEEDED
from harness.session import Session
from harness.topics import create_topic

TOPIC = "quotas"
RATE = 10_000
# The headers of a request or response, and the time that a broker takes until it looks at its clock.
TOLERANCE_MS = 150


@pytest.fixture(scope="module")
def broker(module_brokers, broker_kind):
    is_new = broker_kind not in module_brokers.shared
    shared = module_brokers.share(broker_kind)
    if is_new:
        create_topic(shared, TOPIC, partitions=4)
    return shared


def alter(broker, entity: dict, **quotas: float | None) -> None:
    """Sets quotas, or removes those that are none. Returns when they hold."""
    parts = [{"type": kind.replace("_", "-"), "name": name} for kind, name in entity.items()]
    ops = [{"key": key, "value": value or 0.0, "remove": value is None} for key, value in quotas.items()]
    with Session(broker.address, client_id="admin") as session:
        altered = session.call("AlterClientQuotas", 1, entries=[{"entity": parts, "ops": ops}]).entries[0]
        assert altered.error == 0, altered
    settle(broker)


@contextmanager
def quotas(broker, entity: dict, **values: float):
    alter(broker, entity, **values)
    try:
        yield
    finally:
        alter(broker, entity, **dict.fromkeys(values))


def produce(session: Session, size: int, partition: int = 0) -> int:
    """Sends records of so many bytes, and gives the time for which the client is told to wait."""
    records = small(b"x" * size)
    asked = {"acks": 1, "topics": [{"name": TOPIC, "partitions": [{"index": partition, "records": records.encode()}]}]}
    answer = session.call("Produce", 9, **asked)
    assert answer.topics[0].partitions[0].error == 0, answer
    return answer.throttle_time_ms


def seconds_until_answered(session: Session) -> float:
    begun = time.monotonic()
    session.call("ApiVersions", 3, client_software_name="test", client_software_version="1")
    return time.monotonic() - begun


@pytest.mark.alone
def test_a_producer_over_its_rate_waits(broker):
    with quotas(broker, {"client_id": "writer"}, producer_byte_rate=RATE), \
            Session(broker.address, client_id="writer") as session, \
            Session(broker.address, client_id="other") as other:
        assert produce(session, 60_000) == 0
        told = produce(session, 44_800)
        assert told == pytest.approx(500, abs=TOLERANCE_MS)
        # The client does not do as it is told, and is not heard.
        assert produce(other, 200_000) == 0
        assert seconds_until_answered(session) == pytest.approx(told / 1_000, abs=0.25)
        assert seconds_until_answered(session) < 0.25


@pytest.mark.alone
def test_connections_of_a_user_share_its_account_on_every_shard(broker):
    """Each asks for another partition, so that they end up on all shards."""
    with quotas(broker, {"user": None}, producer_byte_rate=RATE):
        sessions = [Session(broker.address, client_id=f"part {index}") for index in range(4)]
        told = [produce(session, 26_150, partition) for partition, session in enumerate(sessions)]
        assert told[:3] == [0, 0, 0]
        assert told[3] == pytest.approx(500, abs=TOLERANCE_MS)
        for session in sessions:
            session.socket.close()


@pytest.mark.alone
def test_a_consumer_over_its_rate_gets_no_records_until_it_has_waited(broker):
    with Session(broker.address) as writer:
        first = writer.end_offset(TOPIC, 3)
        for size in (30_000, 30_000, 30_000, 15_000):
            assert writer.produce(TOPIC, small(b"x" * size), partition=3).error == 0

    def fetch(offset: int, most: int = 1 << 20):
        partition = {"index": 3, "fetch_offset": offset, "max_bytes": most}
        asked = {"topics": [{"name": TOPIC, "partitions": [partition]}], "max_bytes": 1 << 25, "session_epoch": -1}
        answer = session.call("Fetch", 12, max_wait_ms=0, min_bytes=1, **asked)
        assert answer.error == 0
        return answer
    with quotas(broker, {"client_id": "reader"}, consumer_byte_rate=RATE), \
            Session(broker.address, client_id="reader") as session:
        answer = fetch(first, 91_000)
        assert answer.throttle_time_ms == 0
        assert 90_000 <= len(answer.topics[0].partitions[0].records) <= 91_000
        answer = fetch(first + 3)
        assert (answer.topics, answer.session_id) == ([], 0)
        assert answer.throttle_time_ms == pytest.approx(500, abs=TOLERANCE_MS)
        begun = time.monotonic()
        while not answer.topics:
            answer = fetch(first + 3)
        assert time.monotonic() - begun == pytest.approx(0.5, abs=0.4)


@pytest.mark.alone
def test_a_client_that_takes_too_much_time_waits_a_second_at_most(broker):
    with quotas(broker, {"client_id": "busy"}, request_percentage=0.01), \
            Session(broker.address, client_id="busy") as session:
        for _ in range(1_000):
            told = session.call("Metadata", 12, topics=None).throttle_time_ms
            if told:
                break
        assert 0 < told <= 1_000
        assert seconds_until_answered(session) == pytest.approx(told / 1_000, abs=0.25)


def test_changes_of_partitions_are_refused_or_granted_by_version(broker):
    """The account holds the changes of eleven seconds, here 1.1. A client that takes two waits for nine seconds."""
    def create(version: int, name: str, partitions: int):
        topics = [{"name": name, "num_partitions": partitions, "replication_factor": 1}]
        answer = session.call("CreateTopics", version, topics=topics)
        return answer.topics[0].error, answer.throttle_time_ms
    with quotas(broker, {"client_id": "maker"}, controller_mutation_rate=0.1), \
            Session(broker.address, client_id="maker") as session:
        begun = time.monotonic()
        assert create(7, "many", 2) == (0, 0)
        error, told = create(7, "more", 1)
        assert error == THROTTLING_QUOTA_EXCEEDED
        assert 9_000 - (time.monotonic() - begun) * 1_000 - TOLERANCE_MS <= told <= 9_000
        error, told = create(5, "more", 2)
        assert (error, told > 0) == (0, True)
        # Nothing was made but what was granted.
        with Session(broker.address, client_id="other") as other:
            deleted = other.call("DeleteTopics", 5, topic_names=["many", "more"]).topics
            assert [topic.error for topic in deleted] == [0, 0]


def test_a_waiting_client_neither_keeps_others_waiting_nor_the_broker_from_stopping(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    create_topic(broker, TOPIC)
    alter(broker, {"client_id": "writer"}, producer_byte_rate=10)
    with Session(broker.address, client_id="writer") as session:
        assert produce(session, 100_000) > 1_000_000
        waiting = threading.Thread(target=lambda: session.send("ApiVersions", 0), daemon=True)
        waiting.start()
        with Session(broker.address) as other:
            assert other.call("ApiVersions", 0).error == 0
        # The writer has to wait for over 1,000 s, far longer than the harness waits for an answer or a stop.
        broker.stop()


MISTAKES = {
    "no entity": ([], {"producer_byte_rate": 1.0}),
    "an empty name": ([("user", "")], {"producer_byte_rate": 1.0}),
    "an unknown type": ([("planet", "mars")], {"producer_byte_rate": 1.0}),
    "an address and a user": ([("user", "ann"), ("ip", "10.0.0.1")], {"producer_byte_rate": 1.0}),
    "no address": ([("ip", "no such host.invalid")], {"connection_creation_rate": 1.0}),
    "a quota of addresses": ([("user", "ann")], {"connection_creation_rate": 1.0}),
    "a quota of users": ([("ip", "10.0.0.1")], {"producer_byte_rate": 1.0}),
    "nothing": ([("user", "ann")], {"producer_byte_rate": 0.0}),
    "half a byte": ([("user", "ann")], {"producer_byte_rate": 1.5}),
    "too much": ([("ip", "10.0.0.1")], {"connection_creation_rate": 3e9}),
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_wrong_change_is_refused(broker, mistake):
    entity, values = MISTAKES[mistake]
    wrong = {
        "entity": [{"type": kind, "name": name} for kind, name in entity],
        "ops": [{"key": key, "value": value} for key, value in values.items()],
    }
    good = {"entity": [{"type": "user", "name": mistake}], "ops": [{"key": "request_percentage", "value": 50.0}]}
    with Session(broker.address) as session:
        answers = session.call("AlterClientQuotas", 1, entries=[wrong, good], validate_only=True).entries
        errors = {tuple((part.type, part.name) for part in answer.entity): answer.error for answer in answers}
        assert errors == {tuple(entity): 42, (("user", mistake),): 0}
        exact = [{"entity_type": "user", "match_type": 0, "match": mistake}]
        assert session.call("DescribeClientQuotas", 1, components=exact).entries == []


def test_the_command_sets_lists_and_removes_quotas(broker):
    def quotas(action: str, *arguments: str, status: int = 0) -> str:
        command = [Corelane.binary, "quotas", action, "-b", broker.address, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == status, done
        return done.stdout or done.stderr

    def listed() -> set[str]:
        settle(broker)
        return {" ".join(line.split()) for line in quotas("list").splitlines()[1:]}
    quotas("set", "--user", "eve", "--default-client", "producer_byte_rate=1000000", "request_percentage=2.5")
    quotas("set", "--ip", "10.0.0.1", "connection_creation_rate=5")
    ours = {
        "eve (default) - producer_byte_rate 1000000", "eve (default) - request_percentage 2.5",
        "- - 10.0.0.1 connection_creation_rate 5",
    }
    assert listed() == ours
    rows = [json.loads(line) for line in quotas("list", "--user", "eve", "--json").splitlines()]
    entity = [{"type": "client-id", "name": None}, {"type": "user", "name": "eve"}]
    assert [sorted(row["entity"], key=lambda part: part["type"]) for row in rows] == [entity, entity]
    quotas("remove", "--ip", "10.0.0.1")
    quotas("remove", "--user", "eve", "--default-client", "request_percentage")
    assert listed() == {"eve (default) - producer_byte_rate 1000000"}
    quotas("remove", "--user", "eve", "--default-client")
    assert listed() == set()
    assert "say whose quotas" in quotas("set", "request_percentage=1", status=1)
    assert "must be greater than 0" in quotas("set", "--user", "eve", "request_percentage=0", status=1)
