"""One of a node's two disks fails, fills up, or has a second copy of a log. Does the other one go on?"""

import shutil
import subprocess

import pytest

from harness.batch import Batch, decode_all
from harness.errors import KAFKA_STORAGE_ERROR
from harness.machine import NO_FLOOR
from harness.session import Session
from harness.slow_disk import stalling
from harness.topics import create_topic
from harness.waiting import until
from start.test_log_directories import CLUSTER, corelane

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False
PARTITIONS = 4
RECORDS = 3
EARLIEST = -2
DEGRADED = 3
CLEAN_STOP = ".kafka_cleanshutdown"


@pytest.fixture
def good(tmp_path):
    return tmp_path / "good"


@pytest.fixture
def bad(tmp_path):
    return tmp_path / "disk" / "bad"


@pytest.fixture
def broker(brokers, broker_kind, good, bad):
    return brokers.create(broker_kind, **{"log.dirs": f"{good},{bad}", "log.cleaner.backoff.ms": 50})


def format_and_start(broker):
    arguments = ["format", "--ignore-formatted", "-t", CLUSTER, f"--override=log.dirs={broker.settings['log.dirs']}"]
    subprocess.run([*broker.before, broker.binary, *arguments], check=True)
    broker.start()


def create_filled(broker, topic, **configs):
    create_topic(broker, topic, PARTITIONS, **configs)
    fill(broker, topic)


def fill(broker, topic):
    with Session(broker.address) as session:
        for index in [*range(PARTITIONS)] * RECORDS:
            assert session.produce(topic, Batch([(b"key", bytes(600_000))]), partition=index).error == 0


def first_on(disk, topic):
    return int(min(disk.glob(f"{topic}-?")).name[-1])


def fail(disk):
    """Every path below it gives an error from now on."""
    disk.rename(disk.with_name("failed"))
    disk.touch()


def mend(disk):
    disk.unlink()
    disk.with_name("failed").rename(disk)


def delete_first_record(broker, topic, *indexes):
    topics = [{"name": topic, "partitions": [{"index": index, "offset": 1} for index in indexes]}]
    with Session(broker.address) as session:
        return [it.error for it in session.call("DeleteRecords", 2, topics=topics).topics[0].partitions]


def offsets(broker, topic, index):
    """The start and the end of a log, or the error."""
    with Session(broker.address) as session:
        first = session.list_offset(topic, EARLIEST, index)
        return first.error or (first.offset, session.end_offset(topic, index))


def directory_errors(broker):
    with Session(broker.address) as session:
        return [result.error for result in session.call("DescribeLogDirs", 4, topics=None).results]


def check_status(broker):
    command = [broker.binary, "cluster", "status", "--check", "-b", broker.address]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def begin(broker, good, when_placed=lambda: None):
    format_and_start(broker)
    topics = ["t", "keys", "again"]
    for topic in topics:
        create_topic(broker, topic, PARTITIONS, segment_bytes=1 << 20)
    when_placed()
    for topic in topics:
        fill(broker, topic)
    # The checkpoints get entries that the next topic of this name must lower.
    assert delete_first_record(broker, "again", *range(PARTITIONS)) == [0] * PARTITIONS
    assert check_status(broker).returncode == 0
    assert len(list(good.glob("t-?"))) == PARTITIONS // 2


def assert_is_cleaned(broker, good):
    assert delete_first_record(broker, "t", first_on(good, "t")) == [0]
    compact = {"type": 2, "name": "keys", "configs": [{"name": "cleanup.policy", "value": "compact", "operation": 0}]}
    with Session(broker.address) as session:
        assert session.call("IncrementalAlterConfigs", 1, resources=[compact]).results[0].error == 0
        for index in [int(folder.name[-1]) for folder in good.glob("keys-?")]:
            until("it is compacted", lambda at=index: decode_all(session.fetch("keys", 0, at).records)[0].base_offset)


def assert_gets_new_partitions(broker, good):
    corelane(broker, "topics", "delete", "again")
    for topic in ["again", "new"]:
        create_filled(broker, topic)
        assert len(list(good.glob(f"{topic}-?"))) == PARTITIONS


def test_the_good_disk_works_beside_a_failed_one(broker, good, bad):
    begin(broker, good)
    on_good, on_bad = first_on(good, "t"), first_on(bad, "t")
    fail(bad)
    assert_gets_new_partitions(broker, good)
    assert_is_cleaned(broker, good)
    assert delete_first_record(broker, "t", on_good, on_bad) == [0, KAFKA_STORAGE_ERROR]
    assert directory_errors(broker) == [0, KAFKA_STORAGE_ERROR]
    status = check_status(broker)
    assert status.returncode == DEGRADED and f"{bad} of broker 1 has failed" in status.stderr
    with pytest.raises(AssertionError, match=f"{bad} could not be closed cleanly"):
        broker.stop()
    assert (good / CLEAN_STOP).exists()

    format_and_start(broker)
    assert [offsets(broker, "t", index) for index in (on_good, on_bad)] == [(1, RECORDS), KAFKA_STORAGE_ERROR]
    assert directory_errors(broker) == [0, KAFKA_STORAGE_ERROR]
    create_filled(broker, "later")
    broker.stop()

    mend(bad)
    broker.start()
    assert offsets(broker, "t", on_bad) == (0, RECORDS)
    # The folders of the deleted topic are no second copies.
    assert {offsets(broker, "again", index) for index in range(PARTITIONS)} == {(0, RECORDS)}
    assert not list(bad.glob("again-?"))
    assert check_status(broker).returncode == 0


def test_a_disk_that_is_nearly_full_is_a_warning(broker, bad, small_disk):
    broker.before = small_disk(64 << 20).inside
    format_and_start(broker)
    subprocess.run([*broker.before, "fallocate", "--length", "58M", bad.with_name("other")], check=True)
    status = check_status(broker)
    assert status.returncode == 0 and f"WARNING: The data directory {bad} of broker 1 is 9" in status.stdout, status


def test_the_good_disk_works_beside_a_full_one(broker, good, bad, small_disk):
    disk = small_disk(64 << 20)
    broker.before = disk.inside
    broker.settings |= NO_FLOOR
    disk.level_with(good.parent)
    begin(broker, good, disk.free)
    disk.fill()
    status = check_status(broker)
    assert status.returncode == DEGRADED and f"{bad} of broker 1 is full" in status.stderr
    assert directory_errors(broker) == [0, 0]
    create_filled(broker, "new")
    assert len(list(good.glob("new-?"))) == PARTITIONS
    assert_is_cleaned(broker, good)
    disk.free()
    until("the node is healthy", lambda: check_status(broker).returncode == 0)


def test_the_good_disk_is_cleaned_while_a_checkpoint_of_the_other_hangs(broker, good, bad):
    begin(broker, good)
    topics = [{"name": "t", "partitions": [{"index": first_on(bad, "t"), "offset": 1}]}]
    with Session(broker.address) as session, stalling(bad / "log-start-offset-checkpoint.tmp") as is_reached:
        session.send("DeleteRecords", 2, topics=topics)
        until("the checkpoint hangs", is_reached)
        assert_is_cleaned(broker, good)


def test_a_log_on_two_disks_is_refused_until_one_copy_is_gone(broker, good, bad):
    format_and_start(broker)
    create_filled(broker, "t")
    healthy, twice = first_on(good, "t"), first_on(bad, "t")
    assert delete_first_record(broker, "t", twice) == [0]
    broker.stop()
    broker.settings["log.dirs"] = good
    broker.start()
    assert offsets(broker, "t", twice) == (0, 0)
    broker.stop()
    lines = broker.log_path.read_text().splitlines()
    assert any("log is missing" in line and f"{good}/t-{twice}" in line for line in lines)

    broker.settings["log.dirs"] = f"{good},{bad}"
    broker.start()
    assert [offsets(broker, "t", index) for index in (healthy, twice)] == [(0, RECORDS), KAFKA_STORAGE_ERROR]
    broker.stop()
    assert f"has a log in {good}/t-{twice} and in {bad}/t-{twice}" in broker.log_path.read_text()
    shutil.rmtree(good / f"t-{twice}")
    broker.start()
    assert offsets(broker, "t", twice) == (1, RECORDS)


def test_a_log_that_is_moved_by_hand_is_served_once_its_original_is_gone(broker, good, bad):
    format_and_start(broker)
    create_filled(broker, "t")
    broker.stop()
    index = first_on(good, "t")
    shutil.copytree(good / f"t-{index}", bad / f"t-{index}")
    broker.start()
    assert offsets(broker, "t", index) == KAFKA_STORAGE_ERROR
    broker.stop()
    for path in (good / f"t-{index}").iterdir():
        path.unlink()
    broker.start()
    assert offsets(broker, "t", index) == (0, RECORDS)
    broker.stop()
    assert "has lost its" not in broker.log_path.read_text()


def test_doubtful_folders_affect_only_their_logs(broker, good, bad):
    format_and_start(broker)
    for topic in ["twice", "file", "headless"]:
        create_filled(broker, topic, segment_bytes=1 << 20)
    broker.stop()
    twice, file, headless = (min(good.glob(f"{topic}-?")) for topic in ["twice", "file", "headless"])
    shutil.copytree(twice, bad / twice.name)
    shutil.rmtree(file)
    file.touch()
    min(headless.glob("*.log")).unlink()
    broker.start()
    assert offsets(broker, "file", first_on(good, "file")) == KAFKA_STORAGE_ERROR
    assert offsets(broker, "headless", first_on(good, "headless")) == (1, RECORDS)
    corelane(broker, "topics", "delete", "twice")
    until("both copies are gone", lambda: not [*good.glob("twice-*"), *bad.glob("twice-*")])
    assert directory_errors(broker) == [0, 0]
    broker.stop()
    assert "move that file out" in broker.log_path.read_text()
    assert broker.log_path.read_text().count("has lost its oldest segments") == 1
