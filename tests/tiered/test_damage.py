"""Damage on one side never costs the intact copy on the other."""

import shutil

import pytest

from harness.batch import small
from harness.drivers import Confluent
from harness.session import Session, until_ready
from harness.transactor import END_KEEPING, Transactor
from harness.waiting import until
from tiered.logs import LAST_COPIED, LOCAL_START, LOG_END, SEGMENT_RECORDS, VALUE_BYTES, Log, checked

pytestmark = pytest.mark.full_only


@pytest.mark.parametrize("epochs", [None, "0\n0\n"])
def test_a_log_without_its_epochs_and_snapshots_is_refused(tiered_broker, store, topic, epochs):
    log = Log.create(tiered_broker, topic)
    end = log.fill(4)
    log.await_tiered()
    objects = log.objects(store)
    tiered_broker.stop()
    folder = tiered_broker.directory / f"{topic}-0"
    file = folder / "leader-epoch-checkpoint"
    whole = file.read_bytes()
    for lost in [file, *folder.glob("*.snapshot")]:
        lost.unlink()
    if epochs:
        file.write_text(epochs)
    tiered_broker.start()
    until("the log is refused", lambda: "only that file knows the remote records" in tiered_broker.output_tail(200))
    tiered_broker.stop()
    assert log.objects(store) == objects
    file.write_bytes(whole)
    tiered_broker.start()
    log.check(0, end)


def test_a_log_with_an_empty_segment_and_nothing_else_is_refused_after_a_kill(tiered_broker, store, topic):
    log = Log.create(tiered_broker, topic, local_retention_ms=1)
    end = log.fill(4)
    log.await_offset(LOCAL_START, end)
    objects = log.objects(store)
    tiered_broker.kill()
    folder = tiered_broker.directory / f"{topic}-0"
    for lost in [folder / "leader-epoch-checkpoint", *folder.glob("*.snapshot")]:
        lost.unlink()
    tiered_broker.start()
    until("the log is refused", lambda: "only that file knows the remote records" in tiered_broker.output_tail(200))
    tiered_broker.kill()
    assert log.objects(store) == objects
    shutil.rmtree(folder)
    tiered_broker.start()
    log.check(0, end)


@pytest.mark.parametrize("with_metadata", [False, True])
def test_old_copies_do_not_pass_for_the_new_records_of_a_restored_folder(tiered_broker, topic, tmp_path, with_metadata):
    log = Log.create(tiered_broker, topic, local_retention_bytes=None)
    restored_end = log.fill(2)
    log.await_offset(LAST_COPIED, 0)
    folders = [tiered_broker.directory / name for name in [f"{topic}-0", "__cluster_metadata-0"][: 1 + with_metadata]]
    tiered_broker.stop()
    for folder in folders:
        shutil.copytree(folder, tmp_path / "backup" / folder.name)
    # Newer checkpoints would show the loss, and the log would go on in a new leader epoch.
    checkpoints = {file: file.read_bytes() for file in tiered_broker.directory.glob("*-checkpoint") if with_metadata}
    tiered_broker.start()
    log.await_offset(LAST_COPIED, log.fill(4) - SEGMENT_RECORDS - 1)
    tiered_broker.stop()
    for folder in folders:
        shutil.rmtree(folder)
        shutil.copytree(tmp_path / "backup" / folder.name, folder)
    for file, contents in checkpoints.items():
        file.write_bytes(contents)
    tiered_broker.start()
    assert log.offset(LOG_END) == restored_end
    values = [b"new %d" % number + bytes(VALUE_BYTES) for number in range(5 * SEGMENT_RECORDS)]
    with Session(tiered_broker.address) as session:
        assert {session.produce(topic, small(value)).error for value in values} == {0}
    log.alter(local_retention_bytes=1)
    if with_metadata:
        until("the broker names the copies", lambda: "older than the local records" in tiered_broker.output_tail())
    else:
        log.await_offset(LOCAL_START, restored_end + 3 * SEGMENT_RECORDS)
    assert log.read(restored_end, restored_end + len(values)) == values


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_an_abort_of_remote_records_outlives_the_snapshots(tiered_broker, topic, ending):
    log = Log.create(tiered_broker, topic)
    with Session(tiered_broker.address) as session:
        until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=[topic]).coordinators[0])
    writer = Transactor(tiered_broker.address, topic)
    writer.add(topic)
    assert writer.write(tiered_broker.address, 9, topic) == {0}
    end = log.fill(3)
    writer.end(END_KEEPING, committed=False)
    assert log.await_offset(LOCAL_START, 2 * SEGMENT_RECORDS) < end
    getattr(tiered_broker, ending)()
    for snapshot in (tiered_broker.directory / f"{topic}-0").glob("*.snapshot"):
        snapshot.unlink()
    tiered_broker.start()
    records = Confluent().consume(tiered_broker.address, topic, 0, read_committed=True)
    assert [record.offset for record in records] == list(range(1, end))


def test_a_missing_snapshot_is_rebuilt_before_the_segments_below_it_go(tiered_broker, topic):
    """Without it, a truncation forgets the open transactions of remote records, and misses their aborts."""
    log = Log.create(tiered_broker, topic, local_retention_bytes=None)
    with Session(tiered_broker.address) as session:
        producer_id, epoch = session.producer_id()
        batch = small(b"once", producer_id=producer_id, producer_epoch=epoch, base_sequence=0)
        assert session.produce(topic, batch).base_offset == 0
    log.await_offset(LAST_COPIED, log.fill(3) - SEGMENT_RECORDS - 1)
    for snapshot in (tiered_broker.directory / f"{topic}-0").glob("*.snapshot"):
        snapshot.unlink()
    log.alter(local_retention_bytes=1)
    until("only one segment is local", lambda: len(log.local_bases()) == 1)
    tiered_broker.kill()
    tiered_broker.start()
    with Session(tiered_broker.address) as session:
        assert until("the batch is answered", lambda: checked(session.produce(topic, batch))).base_offset == 0
