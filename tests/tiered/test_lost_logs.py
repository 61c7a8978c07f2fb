"""Do the outcomes of transactions and the deletions of remote records survive the loss of the local log?"""

import shutil

import pytest

from harness.batch import small
from harness.drivers import Confluent
from harness.session import Session, until_ready
from harness.transactor import END_KEEPING, Transactor
from harness.waiting import until
from tiered.logs import LAST_COPIED, LOG_END, SEGMENT_RECORDS, Log, checked, value_at
from tiered.test_cluster import unmounted


def lose(log):
    if log.broker.is_alive():
        log.broker.stop()
    shutil.rmtree(log.broker.directory / f"{log.topic}-{log.partition}")
    log.broker.start()


def begin_transaction(log, name):
    """Returns a transaction with one record, whose value is its name."""
    with Session(log.broker.address) as session:
        until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=[name]).coordinators[0])
    transactor = Transactor(log.broker.address, name)
    transactor.add(log.topic)
    assert transactor.write(log.broker.address, 9, log.topic) == {0}
    return transactor


def await_stable(log):
    def is_stable():
        with Session(log.broker.address) as session:
            return checked(session.list_offset(log.topic, LOG_END, isolation_level=1)).offset == log.offset(LOG_END)

    until("no transaction is open", is_stable)


def delete_before(log, offset):
    with Session(log.broker.address) as session:
        topics = [{"name": log.topic, "partitions": [{"index": 0, "offset": offset}]}]
        assert session.call("DeleteRecords", 2, topics=topics).topics[0].partitions[0].error == 0


def test_transactions_keep_their_outcomes_when_only_their_records_are_uploaded(tiered_broker):
    log = Log.create(tiered_broker, "t")
    committed = begin_transaction(log, "committed")
    aborted = begin_transaction(log, "aborted")
    copied = log.fill(2) - SEGMENT_RECORDS
    committed.end(END_KEEPING, committed=True)
    aborted.end(END_KEEPING, committed=False)
    assert log.await_offset(LAST_COPIED, copied - 1) == copied - 1
    lose(log)
    await_stable(log)
    values = [record.value for record in Confluent().consume(tiered_broker.address, "t", 0, read_committed=True)]
    assert values == [b"committed", *map(value_at, range(2, copied))]


@pytest.mark.parametrize("start", [7, 2 * SEGMENT_RECORDS + 7], ids=["remote", "local"])
def test_deleted_records_stay_deleted(tiered_broker, store, start):
    log = Log.create(tiered_broker, "t")
    log.fill(3)
    copied = log.await_tiered()
    # The deletion of whole segments would hide the loss of the log start.
    with unmounted(store):
        delete_before(log, start)
        tiered_broker.stop()
    lose(log)
    start = min(start, copied)
    log.check(start, copied)
    tiered_broker.stop()
    tiered_broker.start()
    end = log.fill(2)
    log.await_tiered()
    lose(log)
    log.check(start, end - SEGMENT_RECORDS)


def test_a_start_writes_the_snapshot_again_that_a_kill_has_torn(tiered_broker, topic):
    log = Log.create(tiered_broker, topic, local_retention_bytes=None)
    with Session(tiered_broker.address) as session:
        producer_id, epoch = session.producer_id()
        batch = small(b"once", producer_id=producer_id, producer_epoch=epoch, base_sequence=0)
        assert session.produce(topic, batch).base_offset == 0
    log.fill(3)
    *_, active = log.local_bases()
    log.await_offset(LAST_COPIED, active - 1)
    tiered_broker.kill()
    snapshot = tiered_broker.directory / f"{topic}-0" / f"{active:020}.snapshot"
    whole = snapshot.read_bytes()
    snapshot.write_bytes(b"")
    tiered_broker.start()
    log.offset(LOG_END)
    assert snapshot.exists() and snapshot.read_bytes() == whole
    log.alter(local_retention_bytes=1)
    until("only one segment is local", lambda: log.local_bases() == [active])
    tiered_broker.kill()
    tiered_broker.start()
    with Session(tiered_broker.address) as session:
        assert until("the batch is answered", lambda: checked(session.produce(topic, batch))).base_offset == 0
