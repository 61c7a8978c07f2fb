"""Do partitions that wait for their turn in a fetch session stay up to date, and count by their bytes?"""

import pytest

from harness.batch import decode_all, small
from harness.connection import FOR_EVER_MS
from harness.session import Session
from harness.topics import create_topic

PARTITIONS = 8
BATCH = small(bytes(1_000))
# A response has room for one batch, and is due when two are there.
LIMITS = {"max_bytes": 1_500, "min_bytes": 1_400, "max_wait_ms": FOR_EVER_MS}


@pytest.mark.parametrize("kind", ["corelane-1", "corelane-2"])
def test_a_reader_takes_one_batch_after_the_other(brokers, kind):
    def send(indexes, epoch):
        wanted = [{"index": index, "fetch_offset": offsets[index], "max_bytes": 1 << 20} for index in indexes]
        topics = [{"name": "t", "partitions": wanted}]
        return reader.send("Fetch", 12, session_id=session_id, session_epoch=epoch, topics=topics, **LIMITS)

    broker = brokers.create(kind).start()
    create_topic(broker, "t", partitions=PARTITIONS)
    offsets = [0] * PARTITIONS
    changed = range(PARTITIONS)
    session_id = 0
    with Session(broker.address) as writer, Session(broker.address) as reader:
        assert {writer.produce("t", BATCH, partition=index).error for index in range(PARTITIONS)} == {0}
        for epoch in range(PARTITIONS - 1):
            if epoch == 2:
                assert writer.produce("t", small(b"x"), partition=PARTITIONS - 1).error == 0
            answer = reader.receive("Fetch", 12, send(changed, epoch))
            session_id = answer.session_id
            partitions = {each.index: each for each in answer.topics[0].partitions}
            assert epoch != 2 or partitions[PARTITIONS - 1].high_watermark == 2
            changed = [index for index, each in partitions.items() if each.records]
            assert changed == [epoch]
            offsets[epoch] += len(decode_all(partitions[epoch].records))
        last = send(changed, PARTITIONS - 1)
        reader.expect_silence(0.3)
        reader.socket.settimeout(writer.socket.gettimeout())
        assert writer.produce("t", BATCH, partition=1).error == 0
        assert len(decode_all(reader.receive("Fetch", 12, last).topics[0].partitions[0].records)) == 2
