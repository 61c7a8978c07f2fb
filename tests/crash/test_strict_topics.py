"""A strict topic on plain nodes keeps its deletions and transactions through a loss of power."""

import json

import pytest

from cluster.test_forming import corelane
from crash.power import Rack
from harness.batch import small
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session, until_ready
from harness.transactor import END_KEEPING, PRODUCE_ADDED, Transactor
from harness.waiting import until, until_equal

STATE_TOPIC = "__transaction_state"
EARLIEST, LATEST = -2, -1
TRANSACTION_KEY, READ_COMMITTED = 1, 1


@pytest.fixture
def rack(tmp_path):
    with Rack(tmp_path, "ext4") as rack:
        yield rack


def begin(address, name, topic):
    """Returns a producer with one record in an open transaction. The broker is its coordinator and the leader."""
    with Session(address) as session:
        until_ready(lambda: session.call("FindCoordinator", 3, key_type=TRANSACTION_KEY, key=name))
        producer = Transactor(address, name)
        producer.add(topic)
        answer = session.call("Produce", PRODUCE_ADDED, **producer.produce_request(topic) | {"acks": -1})
    assert answer.topics[0].partitions[0].error == 0
    return producer


def state(address, name):
    with Session(address) as session:
        asked = {"transactional_ids": [name]}
        return until_ready(lambda: session.call("DescribeTransactions", 0, **asked).transactions[0]).state


def offset(address, topic, timestamp):
    with Session(address) as session:
        return session.list_offset(topic, timestamp, isolation_level=READ_COMMITTED).offset


def test_the_coordinator_remembers_an_open_transaction_and_its_commit(rack):
    rack.start_single(QUICK_GROUPS | {"transaction.state.log.num.partitions": 1})
    rack.create_topic("ledger", 1, flush_messages=1)
    producer = begin(rack.address, "payer", "ledger")
    rack.lose_power()
    rack.start()
    assert state(rack.address, "payer") == "Ongoing"
    producer.end(END_KEEPING, committed=True)
    rack.lose_power()
    rack.start()
    until_equal(lambda: state(rack.address, "payer"), "CompleteCommit")
    assert offset(rack.address, "ledger", LATEST) >= 2


def test_a_transaction_without_a_strict_topic_is_not_synced(rack):
    rack.start_single(QUICK_GROUPS | {"transaction.state.log.num.partitions": 1})
    rack.create_topic("ledger", 1, flush_messages=1)
    rack.create_topic("clicks", 1)

    def is_forgotten(name):
        begin(rack.address, name, "clicks")
        rack.lose_power()
        rack.start()
        return state(rack.address, name) != "Ongoing"

    # The kernel's writeback can spoil an attempt.
    assert any(is_forgotten(f"counter-{attempt}") for attempt in range(5))


def advice(address):
    """The finding for partitions that wait for broker 1."""
    found = json.loads(corelane("cluster", "status", "--json", "-b", address).stdout or "{}").get("findings", [])
    is_fenced = any(it["kind"] == "broker_down" for it in found)
    return next((it for it in found if is_fenced and (it["kind"], it["brokers"]) == ("partitions_offline", [1])), None)


@pytest.mark.cluster
def test_followers_have_everything_when_the_leader_stays_dead(rack, toolbox):
    rack.start_cluster({}, toolbox)
    cluster = rack.cluster
    cluster.create_topic(STATE_TOPIC, [1, 2, 3], cleanup_policy="compact")
    cluster.create_topic("people", [1, 2, 3], flush_messages=1)
    with Session(rack.address) as session:
        assert session.produce("people", small(*[b"name"] * 10)).error == 0
        producer = begin(rack.address, "payer", "people")
        asked = [{"name": "people", "partitions": [{"index": 0, "offset": 7}]}]
        assert session.call("DeleteRecords", 2, topics=asked).topics[0].partitions[0].low_watermark == 7
    rack.lose_power()

    survivors = rack.nodes[1:]
    for node in survivors:
        cluster.spawn(node)
    for node in survivors:
        node.wait_until_ready()
    finding = until("the status names the election", lambda: advice(survivors[0].address))
    elected = corelane(*finding["command"].split()[1:], "-b", survivors[0].address)
    assert elected.returncode == 0, elected

    leader = cluster.await_leader("people", 2, 3).address
    producer.coordinator = cluster.await_leader(STATE_TOPIC, 2, 3).address
    assert (offset(leader, "people", EARLIEST), state(producer.coordinator, "payer")) == (7, "Ongoing")
    producer.end(END_KEEPING, committed=True)
    until("the commit is visible", lambda: offset(leader, "people", LATEST) >= 12)
    assert all(it in finding["remedy"] for it in ("loses no record", "acks=all", "flush.messages=1", "min.insync"))
