"""After kill -9 of a single node, does a share group get every unfinished record, and no confirmed one?"""

import shutil

import pytest

from crash.queue_work import PARTITIONS, TOPIC, QueueWork
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_consumers import SHARE_CLIENTS
from harness.topics import create_topic

REFERENCE = "kafka-4.4"
CYCLES_DEFAULT, CYCLES_FULL = 1, 8
QUICK_CLIENTS = ["franz-go", "librdkafka"]

pytestmark = pytest.mark.in_turn


@pytest.fixture
def broker(brokers, broker_kind):
    # Kills also fall between snapshots, and after the log of the state has been pruned.
    settings = {
        "share.coordinator.snapshot.update.records.per.snapshot": 5,
        "share.coordinator.state.topic.prune.interval.ms": 500,
    }
    broker = brokers.create(broker_kind, **QUICK_GROUPS, **settings).start()
    create_topic(broker, TOPIC, PARTITIONS)
    return broker


def test_kills_under_load(broker, full):
    def restart():
        broker.kill()
        broker.start()

    groups, clients = (2, list(SHARE_CLIENTS)) if full else (1, QUICK_CLIENTS)
    with QueueWork(broker.address, groups, clients) as work:
        for _ in range(CYCLES_FULL if full else CYCLES_DEFAULT):
            work.go_through(restart)
        restart()
        work.finish()


@pytest.mark.full_only
def test_the_check_notices_forgotten_acknowledgements(broker, tmp_path):
    with QueueWork(broker.address, 1, QUICK_CLIENTS) as work:
        work.produce_to_each()
        broker.stop()
        shutil.copytree(broker.directory, tmp_path / "before")
        broker.start()
        work.finish()
        broker.kill()
        shutil.rmtree(broker.directory)
        (tmp_path / "before").rename(broker.directory)
        broker.start()
        with pytest.raises(AssertionError, match=f"got {PARTITIONS} confirmed records again"):
            work.finish()


@pytest.mark.full_only
def test_the_check_notices_a_lost_record(broker):
    with QueueWork(broker.address, 1, QUICK_CLIENTS) as work, Session(broker.address) as session:
        work.produce_to_each()
        session.call("DeleteRecords", 2, topics=[{"name": TOPIC, "partitions": [{"index": 5, "offset": 1}]}])
        with pytest.raises(AssertionError, match=r"has lost 1 records: \['5'\]") as failure:
            work.finish(seconds=20)
        failure.match("jobs-5 has 1 unfinished records at offsets 0 to 0")
        failure.match(r"a new session gets the ranges \[\] and the errors \[\]")
