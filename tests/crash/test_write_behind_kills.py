"""After `kill -9`, only the tail journal has the newest records. Does the next start bring back all that they imply?"""

import pytest

from crash.write_behind import (
    KILLS_MAX,
    PARTITIONS,
    TOPIC,
    Ledger,
    forced,
    traces,
)
from harness.batch import decode_all, small
from harness.broker import Broker
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session, begin_coordinating, until_ready
from harness.topics import create_topic
from harness.transactor import END_RAISING, PRODUCE_ADDING, Transactor
from harness.waiting import until

READ_COMMITTED = 1


@pytest.mark.parametrize("io_engine", ["io_uring", "epoll"])
def test_kills_in_a_row_with_other_shards_each_time(brokers, io_engine, full):
    if io_engine == "io_uring" and Broker.in_child:
        pytest.skip("io_uring is forbidden")
    broker = brokers.create("corelane-2", **forced(**{"corelane.io.engine": io_engine})).start()
    create_topic(broker, TOPIC, PARTITIONS, segment_bytes=1 << 20)
    ledger = Ledger()
    for shards in [3, 1] * (10 if full else 1):
        ledger.kill_ahead_of_segments(broker)
        broker.shards, before = shards, ledger.lacking(broker.directory)
        # The next kill comes during the replay, or soon after it.
        broker.spawn()
        until("a log is replayed", lambda before=before: ledger.lacking(broker.directory) != before)
        broker.kill()
        broker.start().kill()
        ledger.assert_kept(broker.start())
        assert traces(broker.directory) == []


def stored_bytes(broker, topic):
    return sum(path.stat().st_size for path in broker.directory.glob(f"{topic}-*/*.log"))


def test_producers_transactions_and_offsets_return_with_their_records(brokers):
    broker = brokers.create("corelane-2", **forced(**QUICK_GROUPS)).start()
    create_topic(broker, TOPIC, PARTITIONS)
    create_topic(broker, "there")
    for attempt in range(KILLS_MAX):
        topic = f"ledger-{attempt}"
        create_topic(broker, topic)
        with Session(broker.address) as session:
            begin_coordinating(session)
            producer_id, epoch = session.producer_id()
            producers = [Transactor(broker.address, f"{name}-{attempt}") for name in ("commits", "aborts", "open")]
            # Both shards open their journals.
            Ledger().write_behind(broker, 0)
            for producer in producers:
                assert producer.write(broker.address, PRODUCE_ADDING, topic) == {0}
            producers[0].end(END_RAISING, committed=True)
            producers[1].end(END_RAISING, committed=False)
            until("both markers are written", lambda topic=topic: session.end_offset(topic) == 5)
            batch = small(b"once", producer_id=producer_id, producer_epoch=epoch, base_sequence=0)
            assert session.produce(topic, batch).base_offset == 5
            committed = [{"name": topic, "partitions": [{"index": 0, "offset": 6}]}]
            assert session.call("OffsetCommit", 8, group_id="g", topics=committed).topics[0].partitions[0].error == 0
        broker.kill()
        before = {it: stored_bytes(broker, it) for it in (topic, "__consumer_offsets", "__transaction_state")}
        broker.start()
        unharmed = [it for it, size in before.items() if stored_bytes(broker, it) == size]
        if not unharmed:
            break
    else:
        pytest.fail(f"the segments of {unharmed} did not need the journal")

    with Session(broker.address) as session:
        assert session.produce(topic, batch).base_offset == 5, "the retry is a duplicate"
        assert session.fetch(topic, 0, isolation_level=READ_COMMITTED).last_stable_offset == 2
        producers[2].end(END_RAISING, committed=True)
        until("no transaction is open", lambda: session.fetch(topic, 0).last_stable_offset >= 7)
        answer = session.fetch(topic, 0, isolation_level=READ_COMMITTED)
        assert [it.producer_id for it in answer.aborted_transactions] == [producers[1].producer_id]
        assert [it.values for it in decode_all(answer.records)[:3]] == [[it.id.encode()] for it in producers]
        asked = {"group_id": "g", "topics": [{"name": topic, "partitions": [0]}]}
        assert until_ready(lambda: session.call("OffsetFetch", 7, **asked)).topics[0].partitions[0].offset == 6
