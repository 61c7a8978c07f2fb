"""Does an operator who follows our advice keep every record that was safe, also with a wrong mount, bucket or prefix?

`remedies/remedies.ini` lists the advice.
"""

import os
import shutil
from contextlib import contextmanager

import pytest

from cluster.test_findings import report
from cluster.test_forming import QUICK, corelane, write
from cluster.test_forming_guards import create_on
from harness.batch import small
from harness.drivers import Confluent
from harness.forming import Machines
from harness.object_stores import STORAGE, S3Mock
from harness.session import Session, until_ready
from harness.transactor import PRODUCE_ADDED, Transactor
from harness.waiting import until
from tiered.logs import (
    BROKER_RESOURCE,
    LAST_COPIED,
    LOCAL_START,
    LOG_END,
    LOG_START,
    QUICK_TIERING,
    SEGMENT_RECORDS,
    TIERED_TOPIC,
    Log,
    alter,
    tiered_settings,
    value_at,
)
from tiered.test_cluster import cluster  # noqa: F401
from tiered.test_failing_store import await_refusal
from tiered.test_metadata_topic import delete_topic
from tiered.test_wrong_store import PREFIX, store_row

SEGMENTS = 5
END = SEGMENTS * SEGMENT_RECORDS
COPIED = END - SEGMENT_RECORDS
FLOOR = "corelane.log.dir.min.free.bytes"
PLAIN = {"remote_storage_enable": None, "local_retention_bytes": None}
MISTAKES = {
    "mount": lambda empty: {"rsm.config.storage.root": empty},
    "bucket": lambda _: {STORAGE + "s3.bucket.name": "other"},
    "prefix": lambda _: {PREFIX: "other/"},
}


@pytest.fixture(params=MISTAKES)
def mistake(request, tmp_path):
    """Settings that name a wrong store."""
    (tmp_path / "mount point").mkdir()
    return MISTAKES[request.param](tmp_path / "mount point")


@pytest.fixture
def node(brokers, store, mistake):
    """A running broker with the right store, of the kind that fits `mistake`."""
    with S3Mock() as mock:
        is_bucket = any(name.startswith(STORAGE + "s3.") for name in mistake)
        settings = QUICK_TIERING | mock.settings() if is_bucket else tiered_settings(store)
        yield brokers.create("corelane-2", **settings).start()


@contextmanager
def running_with(broker, settings):
    """Restarts the broker with these settings, and afterwards without them."""
    right = broker.settings
    if broker.is_alive():
        broker.stop()
    broker.settings = right | settings
    broker.start()
    yield
    broker.stop()
    broker.settings = right
    broker.start()


def filled(broker, topic="t", **configs):
    """A log whose closed segments are all local, and also uploaded if it is tiered."""
    log = Log.create(broker, topic, **{"local_retention_bytes": None} | configs)
    log.fill(SEGMENTS)
    if configs != PLAIN:
        log.await_offset(LAST_COPIED, COPIED - 1)
    return log


def folder_of(log):
    return log.broker.directory / f"{log.topic}-0"


def refusal(broker):
    """Starts and stops the broker, and returns the line in which it refuses a log."""
    broker.start()
    until("a log is refused", lambda: "log is refused" in broker.output_tail(200))
    broker.stop()
    return [line for line in broker.output_tail(200).splitlines() if "log is refused and" in line][-1]


def corrupt(log, base):
    """Stops the broker, and overwrites the start of a segment. Returns its file and the advice of the next start."""
    log.broker.stop()
    segment = folder_of(log) / f"{base:020}.log"
    with segment.open("r+b") as file:
        file.write(b"\xff" * 100)
    segment.with_suffix(".index").unlink()
    return segment, refusal(log.broker)


def remove_indexes(segment):
    for suffix in (".index", ".timeindex"):
        segment.with_suffix(suffix).unlink(missing_ok=True)


def truncate(segment):
    os.truncate(segment, 0)
    for file in segment.parent.glob("0*"):
        if file.stem > segment.stem:
            file.unlink()


def run(broker, *arguments):
    done = corelane(*map(str, arguments), "-b", broker.address)
    assert done.returncode == 0, done
    return done.stdout


def delete_records(log, offset):
    run(log.broker, "records", "delete", "-t", log.topic, "-p", 0, "-o", offset)


def test_a_corrupt_log_start_is_corrected_as_the_refusal_says(tiered_broker):
    log = filled(tiered_broker)
    delete_records(log, 3)
    tiered_broker.stop()
    checkpoint = tiered_broker.directory / "log-start-offset-checkpoint"
    checkpoint.write_text(checkpoint.read_text().replace("\nt 0 3\n", "\nt 0 30000\n"))
    advised = refusal(tiered_broker).partition("in that file; with ")[2].split()[0]
    checkpoint.write_text(checkpoint.read_text().replace("\nt 0 30000\n", f"\nt 0 {advised}\n"))
    tiered_broker.start()
    assert int(advised) <= 3
    log.check(int(advised), END)


def test_a_corrupt_segment_is_restored_from_the_store(tiered_broker, store):
    log = filled(tiered_broker)
    segment, advice = corrupt(log, 2 * SEGMENT_RECORDS)
    assert "Repair a tiered log" in advice and "truncate the file" not in advice, advice
    assert store_row(tiered_broker)["verdict"] == "fine"
    [copy] = log.objects(store, f"{segment.stem}-*.log")
    assert copy.stat().st_size == segment.stat().st_size
    assert f"baseOffset: {int(segment.stem)} " in corelane("log", "dump", str(copy)).stdout
    shutil.copyfile(copy, segment)
    remove_indexes(segment)
    tiered_broker.start()
    log.check(0, END)


@pytest.mark.full_only
def test_a_corrupt_log_that_is_moved_away_comes_back_from_the_right_store(node, mistake, tmp_path):
    log = filled(node)
    corrupt(log, 2 * SEGMENT_RECORDS)
    folder_of(log).rename(tmp_path / "away")
    with running_with(node, mistake):
        until("the log waits for its store", lambda: "serves nobody until" in node.output_tail(200))
        with Session(node.address) as session:
            assert session.produce("t", small(b"early")).error != 0
        # The manual has the operator stop here, before a segment seems to have no copy.
        assert store_row(node)["verdict"] == "fails"
    log.check(0, COPIED)


@pytest.mark.full_only
@pytest.mark.parametrize("is_tiered", [False, True])
def test_a_truncation_of_a_segment_without_a_copy_keeps_all_earlier_records(tiered_broker, store, is_tiered):
    log = filled(tiered_broker, **({} if is_tiered else PLAIN))
    if is_tiered:
        log.alter(local_retention_bytes=1)
        log.await_tiered()
        log.alter(remote_log_copy_disable="true", local_retention_bytes=-2, local_retention_ms=-2)
    log.fill(3)
    segment, advice = corrupt(log, END + SEGMENT_RECORDS)
    assert ("truncate the file to 0 bytes" in advice) != is_tiered, advice
    assert not log.objects(store, f"{segment.stem}-*")
    truncate(segment)
    tiered_broker.start()
    log.check(0, END + SEGMENT_RECORDS)
    log.check(0, log.fill(1))


@pytest.mark.full_only
def test_a_batch_is_cut_out_of_a_compacted_log(tiered_broker):
    log = Log.create(tiered_broker, "t", **PLAIN)
    log.fill(SEGMENTS)
    log.alter(cleanup_policy="compact", min_compaction_lag_ms=3_600_000)
    tiered_broker.stop()
    segment = folder_of(log) / f"{0:020}.log"
    whole = segment.read_bytes()
    size = len(whole) // 3
    segment.write_bytes(whole[:size] + whole[2 * size :])
    remove_indexes(segment)
    tiered_broker.start()
    values = [record.value for record in Confluent().consume(tiered_broker.address, "t", 0)]
    assert values == [value_at(it) for it in range(END) if not 5 <= it < 10]


@pytest.mark.full_only
@pytest.mark.parametrize(
    ("name", "advice"), [("partition.metadata", "remove the file if"), (f"{COPIED:020}.log.swap", ".swap files")]
)
def test_a_corrupt_file_without_records_is_removed(node, mistake, name, advice):
    logs = [filled(node, "plain", **PLAIN), filled(node, local_retention_bytes=1)]
    logs[1].await_tiered()
    node.stop()
    for log in logs:
        (folder_of(log) / name).write_bytes(b"\xff" * 100)
    assert advice in refusal(node)
    for log in logs:
        (folder_of(log) / name).unlink()
    with running_with(node, mistake):
        logs[0].check(0, END)
        await_refusal(logs[1])
    logs[1].check(0, END)


@pytest.mark.full_only
def test_a_full_disk_sends_the_operator_to_the_store(node, mistake):
    log = filled(node, local_retention_bytes=1)
    log.await_tiered()
    with running_with(node, mistake):
        end = log.fill(2)
        assert alter(node, BROKER_RESOURCE, "", {FLOOR: 1 << 60}).error == 0
        [full] = until("the disk is full", lambda: [it for it in report(node)["findings"] if it["kind"] == "disk_full"])
        assert "check the store instead" in full["remedy"], full
        assert alter(node, BROKER_RESOURCE, "", {FLOOR: None}).error == 0
    log.await_tiered()
    log.check(0, end)


@pytest.mark.full_only
def test_deletions_under_a_wrong_store_take_only_what_was_named(node, mistake):
    names = ["kept", "deleted", "shortened", "expiring", "ended"]
    kept, deleted, shortened, expiring, ended = logs = [filled(node, it, local_retention_bytes=1) for it in names]
    for log in logs:
        log.await_tiered()
    segment_bytes = (folder_of(kept) / f"{COPIED:020}.log").stat().st_size
    with running_with(node, mistake):
        delete_topic(node, deleted.topic)
        delete_records(shortened, 20)
        expiring.alter(retention_bytes=3 * segment_bytes - 100)
        ended.alter(remote_storage_enable="false", remote_log_delete_on_disable="true")
        await_refusal(kept)
    kept.check(0, END)
    shortened.check(20, END)
    expiring.await_offset(LOG_START, 2 * SEGMENT_RECORDS)
    expiring.check(2 * SEGMENT_RECORDS, END)
    ended.await_offset(LOG_START, COPIED)
    ended.check(COPIED, END)


@pytest.mark.full_only
def test_the_records_before_a_lost_segment_are_consumed_before_they_are_deleted(tiered_broker, store):
    log = filled(tiered_broker, local_retention_bytes=1)
    log.await_tiered()
    lost = 2 * SEGMENT_RECORDS
    for file in log.objects(store, f"{lost:020}-*"):
        file.unlink()

    def missing():
        with Session(tiered_broker.address) as session:
            session.fetch("t", lost, max_wait_ms=500, min_bytes=1)
        return [it for it in report(tiered_broker)["findings"] if it["kind"] == "remote_segment_missing"]

    assert "consume those first" in until("the loss is a finding", missing)[0]["remedy"]
    assert log.read(0, lost) == [value_at(it) for it in range(lost)]
    delete_records(log, lost + SEGMENT_RECORDS)
    log.check(lost + SEGMENT_RECORDS, END)


@pytest.mark.full_only
def test_a_hanging_transaction_of_a_tiered_log_is_saved_and_aborted(node, mistake):
    log = filled(node, local_retention_bytes=1)
    log.await_tiered()
    with running_with(node, mistake | {"transaction.partition.verification.enable": "false"}):
        with Session(node.address) as session:
            until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=["forgotten"]).coordinators[0])
        assert Transactor(node.address, "forgotten").write(node.address, PRODUCE_ADDED, "t", [0]) == {0}
        assert "forgotten" in run(node, "consume", "t", "--partition", 0, "--offset", END, "--exit", "--json")
        run(node, "transactions", "abort", "t:0", "--start-offset", END)
    log.fill(2)
    log.await_offset(LOCAL_START, END + 2)
    assert log.read(0, END) == [value_at(it) for it in range(END)]


@pytest.mark.full_only
@pytest.mark.cluster
@pytest.mark.parametrize("is_tiered", [False, True])
def test_a_sole_replica_returns_with_its_disk(cluster, tmp_path, is_tiered):  # noqa: F811
    cluster.start()
    cluster.create_topic("t", [2], **(TIERED_TOPIC if is_tiered else {}))
    log = Log(cluster.brokers[2], "t")
    log.fill(SEGMENTS)
    if is_tiered:
        log.await_tiered()
    log.broker.stop()
    on_missing_disk = folder_of(log).rename(tmp_path / "missing disk")
    cluster.start_broker(2)
    if cluster.partition("t").leader_id != 2:
        cluster.corelane("elect", "--unclean", "--topic", "t")
    until("the broker advises", lambda: "move this folder away. Keep it" in log.broker.log_path.read_text())
    until("the log is served", lambda: log.offset(LOG_END) == (COPIED if is_tiered else 0))
    with Session(log.broker.address) as session:
        assert session.produce("t", small(b"meanwhile")).error == 0
    log.broker.stop()
    interim = folder_of(log).rename(tmp_path / "interim")
    on_missing_disk.rename(folder_of(log))
    cluster.start_broker(2)
    if cluster.partition("t").leader_id != 2:
        cluster.corelane("elect", "--unclean", "--topic", "t")
    log.check(0, END)
    assert "meanwhile" in corelane("log", "dump", "--print-data-log", str(interim)).stdout


@pytest.mark.full_only
@pytest.mark.cluster
def test_a_broker_without_its_copy_of_the_metadata_keeps_its_tiered_log(cluster):  # noqa: F811
    cluster.start()
    cluster.create_topic("t", [2], **TIERED_TOPIC)
    log = Log(cluster.brokers[2], "t")
    log.fill(SEGMENTS)
    log.await_tiered()
    log.broker.stop()
    shutil.rmtree(log.broker.directory / "__cluster_metadata-0")
    cluster.start_broker(2)
    log.check(0, END)


@pytest.mark.full_only
@pytest.mark.parametrize("is_mounted", [True, False])
def test_the_recovery_of_a_quorum_keeps_the_remote_records(tmp_path, store, is_mounted):
    with Machines(tmp_path) as machines:
        survivor, *lost = machines.form(settings=QUICK | tiered_settings(store))
        create_on(survivor, "t", 1)
        write(survivor.address, "t", value_at(0))
        log = Log(survivor, "t")
        log.alter(**TIERED_TOPIC)
        end = log.fill(SEGMENTS)
        log.await_offset(LOCAL_START, end - 2 * SEGMENT_RECORDS)
        objects = set(store.rglob("*.log"))
        for machine in (survivor, *lost):
            machine.kill()
        if not is_mounted:
            store.rename(tmp_path / "unmounted")
            store.mkdir()
        survivor.flags = ["--recover-quorum"]
        survivor.start()
        until("the others are down", lambda: str(report(survivor)["findings"]).count("'broker_down'") == 2)
        assert corelane("cluster", "elect", "--unclean", "-b", survivor.address).returncode == 0
        if not is_mounted:
            with Session(survivor.address) as session:
                assert not session.fetch("t", 0, max_wait_ms=2_000).records
            assert "remote_segment_missing" not in str(report(survivor)["findings"])
            store.rmdir()
            (tmp_path / "unmounted").rename(store)
        log.check(0, end)
        assert set(store.rglob("*.log")) >= objects


@pytest.mark.full_only
def test_the_accepted_loss_of_a_journal_costs_no_remote_record(node, mistake):
    log = filled(node, local_retention_bytes=1, flush_messages=1)
    log.await_tiered()
    node.kill()
    journals = list(node.directory.glob(".corelane_journal_*"))
    assert journals
    for journal in journals:
        journal.unlink()
    (node.directory / "accept-journal-loss").touch()
    with running_with(node, mistake):
        await_refusal(log)
    log.check(0, END)


@pytest.mark.full_only
def test_the_deletion_of_a_group_costs_no_record_and_no_other_offset(tiered_broker):
    logs = [filled(tiered_broker, "plain", **PLAIN), filled(tiered_broker, local_retention_bytes=1)]
    logs[1].await_tiered()
    for group in ("used", "unused"):
        for log in logs:
            run(tiered_broker, "consume", log.topic, "--group", group, "--from-beginning", "--max-messages", END)
    described = run(tiered_broker, "groups", "describe", "used")
    run(tiered_broker, "groups", "delete", "unused")
    assert run(tiered_broker, "groups", "list").split() == ["used"]
    assert run(tiered_broker, "groups", "describe", "used") == described
    for log in logs:
        log.check(0, END)
