"""Does the health report name a limit before it is reached, and does its setting raise it?"""

import json
from contextlib import ExitStack

import pytest

from cluster.test_forming import corelane
from harness.batch import small
from harness.errors import POLICY_VIOLATION
from harness.session import Session, until_ready
from harness.topics import create_topic
from harness.waiting import until


def near_limits(broker):
    findings = json.loads(corelane("cluster", "status", "--json", "-b", broker.address).stdout)["findings"]
    return [finding for finding in findings if finding["kind"] == "limit_near"]


def follow_remedy(broker, value):
    [finding] = near_limits(broker)
    done = corelane(*finding["command"].replace("VALUE", str(value)).split()[1:], "-b", broker.address)
    assert done.returncode == 0, done
    until("the finding ends", lambda: not near_limits(broker))


def pipelined(session, api, version, items, send):
    for first in range(0, len(items), 50):
        for number in [send(item) for item in items[first : first + 50]]:
            yield session.receive(api, version, number)


def test_producers_of_a_broker(brokers):
    def write(producers):
        """Returns the offset of the last batch."""
        with Session(broker.address) as session:
            batches = [small(b"x", producer_id=number, producer_epoch=0, base_sequence=0) for number in producers]
            *_, last = pipelined(session, "Produce", 9, batches, lambda batch: session.send_produce("t", batch))
        return last.topics[0].partitions[0].base_offset

    broker = brokers.create("corelane-2", **{"corelane.broker.max.producers": 12_000}).start()
    create_topic(broker, "t")
    write(range(9_599))
    assert not near_limits(broker)
    write([9_599])
    assert "80 % of the limit on idempotent producers" in near_limits(broker)[0]["title"]
    follow_remedy(broker, 20_000)
    assert write(range(9_600, 12_100)) == 12_099
    assert write([1]) == 1, "the retry is a duplicate"
    for end in (broker.kill, broker.stop):
        end()
        broker.start()
        assert write([1]) == 1


@pytest.mark.parametrize("outgrows_loading", [False, True])
@pytest.mark.default_cases(outgrows_loading=[False])
def test_offsets_of_a_coordinator(brokers, outgrows_loading):
    def set_limit(percent):
        setting = f"corelane.coordinator.limit.percent={percent}"
        done = corelane("configs", "alter", "--broker-defaults", "--add-config", setting, "-b", broker.address)
        assert done.returncode == 0, done

    def commit(group):
        return session.call("OffsetCommit", 8, group_id=f"g{group}", topics=topics).topics[0].partitions[-1]

    broker = brokers.create("corelane-2", **{"offsets.topic.num.partitions": 1}).start()
    create_topic(broker, "t", partitions=100)
    partitions = [{"index": index, "offset": 0, "metadata": "m" * 4_000} for index in range(100)]
    topics = [{"name": "t", "partitions": partitions}]
    with Session(broker.address) as session:
        until_ready(lambda: session.call("FindCoordinator", 4, key_type=0, keys=["g"]).coordinators[0])
        until_ready(lambda: commit(0))
        assert {commit(group).error for group in range(140)} == {0}
        assert "groups and offsets" in near_limits(broker)[0]["title"]
        assert [commit(group).error for group in range(140, 170)][-1] == POLICY_VIOLATION
        follow_remedy(broker, 200)
        assert commit(170).error == 0
        if not outgrows_loading:
            return
        set_limit(600)
        assert {commit(group).error for group in range(140, 700)} == {0}
    set_limit(100)
    broker.stop()
    with Session(broker.start().address) as session:
        until("the load fails", lambda: "could not be loaded" in broker.output_tail())
        follow_remedy(broker, 600)
        assert until_ready(lambda: commit(700)).error == 0


def test_connections_of_a_shard(brokers):
    def connect(count):
        for _ in range(count):
            stack.enter_context(Session(broker.address)).call("Metadata", 1, topics=[])

    broker = brokers.create("corelane-1", **{"corelane.shard.max.connections": 100}).start()
    with ExitStack() as stack:
        connect(80)
        assert "connections of a shard" in near_limits(broker)[0]["title"]
        with pytest.raises((EOFError, ConnectionError)):
            connect(21)
    until("the log names the setting", lambda: "raise corelane.shard.max.connections" in broker.log_path.read_text())
