"""A failing store delays uploads and readers of old records, and loses nothing."""

import subprocess

import pytest

from harness.batch import small
from harness.errors import KAFKA_STORAGE_ERROR
from harness.object_stores import KEY_ID, SECRET_KEY, S3Mock
from harness.session import Session
from harness.waiting import until
from tiered.logs import LAST_COPIED, LOCAL_START, QUICK_TIERING, RETRIABLE, Log

MIB = 1 << 20


@pytest.fixture
def mock():
    with S3Mock() as mock:
        yield mock


@pytest.fixture
def broker(brokers, mock):
    return brokers.create("corelane-2", **QUICK_TIERING | mock.settings()).start()


def tiered_log(broker) -> tuple[Log, int]:
    """A log with remote records, and its local start."""
    log = Log.create(broker, "t")
    log.fill(3)
    return log, log.await_tiered()


def await_refusal(log: Log, offset: int = 0) -> None:
    """Fetches a remote record until that fails."""
    with Session(log.broker.address) as session:

        def error() -> int:
            answer = session.fetch(log.topic, offset, partition=log.partition, max_wait_ms=500, min_bytes=1)
            assert not answer.records, "a later record was served instead"
            return answer.error

        assert until("a fetch fails", error) in RETRIABLE


def status(broker) -> str:
    command = [broker.binary, "cluster", "status", "--json", "-b", broker.address]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout


def test_producers_go_on_and_consumers_wait(broker, mock):
    log, local_start = tiered_log(broker)
    mock.fail()
    end = log.fill(3)
    await_refusal(log)
    assert log.offset(LOCAL_START) == local_start
    assert len(log.read(local_start, end)) == end - local_start
    mock.heal()
    log.check(0, end)
    log.await_tiered()
    log.check(0, end)


@pytest.mark.parametrize("failing", [r"PUT .*\.log", r"PUT .*\.indexes", r"PUT .*\.rsm-manifest"])
@pytest.mark.default_cases(failing=[r"PUT .*\.rsm-manifest"])
def test_a_segment_stays_local_until_its_last_object_is_stored(broker, mock, failing):
    mock.fail(failing)
    log = Log.create(broker, "t")
    end = log.fill(3)
    until("uploads are tried again and again", lambda: mock.requests["PUT"] > 6)
    assert (log.offset(LAST_COPIED), log.local_bases()[0]) == (-1, 0)
    broker.kill()
    mock.heal()
    broker.start()
    log.await_tiered()
    log.check(0, end)


@pytest.mark.full_only
def test_a_hanging_store_holds_up_neither_clients_nor_a_stop(broker, mock):
    log, local_start = tiered_log(broker)
    mock.hang()
    before = mock.requests.total()
    with Session(broker.address) as session:
        assert not session.fetch("t", 0).records
    end = log.fill(3)
    until("calls hang", lambda: mock.requests.total() >= before + 2)
    assert len(log.read(local_start, end)) == end - local_start
    broker.stop()
    mock.heal()
    broker.start()
    log.await_tiered()
    log.check(0, end)


def test_an_empty_mount_point_gets_no_segment(tiered_broker, store):
    log, local_start = tiered_log(tiered_broker)
    mounted = store.rename(store.with_name("unmounted"))
    store.mkdir()
    end = log.fill(3)
    until("the broker notices", lambda: "mount the directory" in tiered_broker.log_path.read_text())
    await_refusal(log)
    assert (list(store.iterdir()), log.offset(LOCAL_START)) == ([], local_start)
    mounted.rename(store)
    log.await_tiered()
    log.check(0, end)


@pytest.mark.full_only
def test_the_health_report_names_the_cause(broker, mock):
    """The finding takes a minute."""
    log, _ = tiered_log(broker)
    mock.secret_keys[KEY_ID] = "rotated"
    log.fill(2)
    report = until("the finding is there", lambda: "remote_store_failing" in (found := status(broker)) and found, 180)
    assert "the secret key does not match" in report and SECRET_KEY not in report
    mock.secret_keys[KEY_ID] = SECRET_KEY
    log.await_tiered()
    until("the finding has ended", lambda: "remote_store_failing" not in status(broker))


def test_a_full_disk_refuses_producers_until_the_store_is_back(brokers, mock, small_disk):
    disk = small_disk(48 * MIB)
    broker = brokers.create("corelane-2", **QUICK_TIERING | mock.settings())
    broker.settings["corelane.log.dir.min.free.bytes"] = 8 * MIB
    broker.directory = disk.mount_point / "data"
    broker.log_path = disk.mount_point.with_name("output")
    broker.before = disk.inside
    # Only the lack of room removes a local segment.
    log = Log.create(broker.start(), "t", internal_segment_bytes=MIB, local_retention_bytes=None)
    value = bytes(500_000)
    batch = small(value).encode()
    mock.fail()
    disk.leave(24 * MIB)
    with Session(broker.address) as session:
        assert until("the disk is full", lambda: session.produce("t", batch).error) == KAFKA_STORAGE_ERROR
        stored = session.end_offset("t")
        assert stored > 20 and log.offset(LOCAL_START) == 0
        mock.heal()
        for _ in range(stored):
            until("a record is taken", lambda: session.produce("t", batch).error == 0)
    assert log.offset(LOCAL_START) > 0
    assert log.read(0, 2 * stored) == [value] * (2 * stored)
