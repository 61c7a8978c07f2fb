"""Damage on one side never costs the intact copy on the other."""

import pytest

from harness.waiting import until
from tiered.logs import LAST_COPIED, LOCAL_START, SEGMENT_RECORDS, Log

pytestmark = pytest.mark.full_only


@pytest.mark.parametrize("suffix", ["log", "indexes", "rsm-manifest"])
def test_a_local_segment_stays_if_its_copy_was_damaged_after_the_upload(tiered_broker, store, topic, suffix):
    log = Log.create(tiered_broker, topic, local_retention_bytes=None)
    end = log.fill(4)
    log.await_offset(LAST_COPIED, 3 * SEGMENT_RECORDS - 1)
    second = log.objects(store, f"*.{suffix}")[1]
    whole = second.read_bytes()
    second.write_bytes(whole[:-1])
    log.alter(local_retention_bytes=1)
    until("the broker names the copy", lambda: "so the local segment stays" in tiered_broker.output_tail(200))
    assert log.offset(LOCAL_START) == SEGMENT_RECORDS
    second.write_bytes(whole)
    log.await_tiered()
    log.check(0, end)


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
