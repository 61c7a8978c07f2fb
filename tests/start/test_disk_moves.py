"""A single node moves logs between its disks: the tools, the refusals, and the starts that find a part of a move."""

import json
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from harness import errors
from harness.batch import Batch
from harness.broker import Corelane
from harness.disk_moves import ask_for, folders
from harness.session import Session
from harness.slow_disk import stalling
from harness.topics import create_topic
from harness.waiting import until, until_equal

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False
RATE = "replica.alter.log.dirs.io.max.bytes.per.second"
RECORDS = "".join(f"{number:01000}\n" for number in range(1500))
# Bytes a second. The first index passes at once, and the records take minutes.
SLOW = 5000
MOVE_ID = "move" + "0" * 28


def run(broker, *arguments, text="", program=None):
    line = [program or Corelane.binary, *map(str, arguments), "--bootstrap-server", broker.address]
    done = subprocess.run(line, input=text, capture_output=True, text=True, check=False, timeout=90)
    return done.returncode, done.stdout, done.stderr


def corelane(broker, *arguments, text=""):
    status, output, problems = run(broker, *arguments, text=text)
    assert status == 0, output + problems
    return output


def has_records(broker, expected=RECORDS, topic="t"):
    return corelane(broker, "consume", "-t", topic, "--from-beginning", "--exit") == expected


def configure(broker, setting):
    corelane(broker, "configs", "alter", "--broker", 1, "--add-config", setting)


def is_throttled(broker):
    return RATE in corelane(broker, "configs", "describe", "--broker", 1)


def await_logged(broker, text):
    until(f"the log has {text!r}", lambda: text in broker.log_path.read_text())


def await_copy(disk):
    return until("a part is copied", lambda: [it for it in disk.glob("t-0.*-future/*.log") if it.stat().st_size])


def start_with_records(broker, disks, topic="t"):
    """The topic is on the first disk."""
    broker.settings |= {"log.dirs": ",".join(map(str, disks)), "metadata.log.dir": broker.directory}
    settings = [f"--override={name}={broker.settings[name]}" for name in ("log.dirs", "metadata.log.dir")]
    subprocess.run([*broker.before, broker.binary, "format", "-t", "AAAAAAAAQACAAAAAAAAAAQ", *settings], check=True)
    ask_for(broker.start().address, disks[0], topic)
    create_topic(broker, topic, segment_bytes=1 << 20)
    corelane(broker, "produce", "-t", topic, text=RECORDS)
    return broker


@pytest.fixture
def disks(tmp_path):
    return [tmp_path / "disk1", tmp_path / "disk2"]


@pytest.fixture
def broker(brokers, broker_kind, disks):
    return start_with_records(brokers.create(broker_kind), disks)


@pytest.mark.parametrize("maker", ["ours", "apache"])
def test_kafka_reassign_partitions(broker, disks, tmp_path, request, maker):
    def attempt(*arguments):
        arguments = (*arguments, "--reassignment-json-file", tmp_path / "plan")
        if maker == "ours":
            return run(broker, *arguments, program=tool)
        return request.getfixturevalue("toolbox").run(tool.stem, "--bootstrap-server", broker.address, *arguments)

    def reassign(*arguments):
        status, output, problems = attempt(*arguments)
        assert status == 0, output + problems
        return output

    tool = tmp_path / "kafka-reassign-partitions.sh"
    tool.symlink_to(Path(broker.binary).resolve())
    plan = [{"topic": "t", "partition": 0, "replicas": [1], "log_dirs": [str(disks[1])]}]
    if maker == "ours":
        (tmp_path / "plan").write_text(json.dumps({"version": 1, "partitions": [plan[0] | {"log_dirs": ["/none"]}]}))
        status, output, problems = attempt("--execute", "--throttle", SLOW, "--replica-alter-log-dirs-throttle", SLOW)
        assert status == 1 and "that is not in its log.dirs" in output + problems
        assert "throttle limit was set" not in output and not is_throttled(broker)
    (tmp_path / "plan").write_text(json.dumps({"version": 1, "partitions": plan}))
    configure(broker, f"cordoned.log.dirs={disks[0]}")
    started = reassign("--execute", "--replica-alter-log-dirs-throttle", SLOW)
    assert f"The replica-alter-dir throttle limit was set to {SLOW} B/s\n" in started
    assert f"Successfully started moving log directory to {disks[1]} for replica t-0 with broker 1 \n" in started
    await_copy(disks[1])
    assert "Reassignment of replica t-0-1 is still in progress." in reassign("--verify")
    assert is_throttled(broker)
    listed = json.loads(corelane(broker, "cluster", "log-dirs", "--json"))["logDirs"]
    (live,), (copy,) = (each["partitions"] for each in listed)
    assert (live["isFuture"], live["offsetLag"], copy["isFuture"]) == (False, 0, True)
    assert 0 < copy["size"] < live["size"] and 0 < copy["offsetLag"] < 1500

    reassign("--cancel")
    until_equal(lambda: folders(disks, "t"), [disks[0] / "t-0"])
    status, output, _ = attempt("--verify")
    assert f"is not being moved from log dir {disks[0]} to {disks[1]}." in output and status == (maker == "ours")

    reassign("--execute", "--replica-alter-log-dirs-throttle", SLOW)
    await_copy(disks[1])
    reassign("--execute", "--additional", "--replica-alter-log-dirs-throttle", 1 << 30)
    until("it has moved", lambda: "Reassignment of replica t-0-1 completed successfully." in reassign("--verify"))
    until_equal(lambda: folders(disks, "t"), [disks[1] / "t-0"])
    assert has_records(broker) and not is_throttled(broker)


def test_cluster_move_empties_a_disk(broker, disks):
    move = ("cluster", "move", "--broker", 1, "--from-dir", disks[0], "--to-dir")
    status, _, problems = run(broker, *move, "/none")
    assert status == 1 and "/none is not in log.dirs of broker 1" in problems
    assert f"1:{disks[1]}" in corelane(broker, *move, disks[1], "--dry-run")
    assert corelane(broker, "cluster", "moves") == "Nothing is being moved.\n"
    corelane(broker, *move, disks[1], "--throttle", SLOW, "--no-wait")
    moving = json.loads(corelane(broker, "cluster", "moves", "--json"))
    assert moving["log_dirs"] == {"broker": 1, "from": str(disks[0]), "to": str(disks[1])}
    assert corelane(broker, "cluster", "moves", "--cancel") == "1 partition stays where it was.\n"
    for action in ("started", "cancelled"):
        entry = f'{action} the move between data directories of t-0 user="User:ANONYMOUS"'
        until_equal(lambda entry=entry: entry in broker.log_path.read_text(), True)
    until_equal(lambda: folders(disks, "t"), [disks[0] / "t-0"])
    begun = time.monotonic()
    assert "Everything is where it should be." in corelane(broker, *move, disks[1], "--throttle", len(RECORDS))
    assert time.monotonic() - begun > 1 and not is_throttled(broker)
    broker.stop()
    broker.settings["log.dirs"] = disks[1]
    assert has_records(broker.start())


def test_a_stop_forgets_a_move_and_a_kill_does_not(broker, disks):
    configure(broker, f"{RATE}={SLOW}")
    assert ask_for(broker.address, disks[1], "t") == {0}
    await_copy(disks[1])
    broker.stop()
    assert folders(disks, "t") == [disks[0] / "t-0"]
    await_logged(broker, "ask for the move again")
    assert ask_for(broker.start().address, disks[1], "t") == {0}
    await_copy(disks[1])
    broker.kill()
    configure(broker.start(), f"{RATE}={len(RECORDS) * 4}")
    assert "Everything is where it should be." in corelane(broker, "cluster", "moves", "--wait")
    assert (disks[1] / "t-0").exists() and has_records(broker)


def test_a_copy_that_kafka_has_begun_is_made_anew(broker, disks):
    broker.stop()
    copy = shutil.copytree(disks[0] / "t-0", disks[1] / f"t-0.{'a' * 32}-future")
    max(copy.glob("*.log")).unlink()
    broker.start()
    until_equal(lambda: folders(disks, "t"), [disks[1] / "t-0"])
    assert has_records(broker)


def test_a_retired_source_outlasts_a_log_that_did_not_come_from_it(broker, disks, tmp_path):
    """An earlier release knows neither folder of a committed move, and begins an empty log."""
    broker.stop()
    retired = (disks[0] / "t-0").rename(disks[0] / f"t-0.{MOVE_ID}-stray")
    (disks[1] / "t-0").mkdir()
    (disks[1] / "t-0" / f"{0:020}.log").touch()
    await_logged(broker.start(), "did not come from that move")
    assert ask_for(broker.address, disks[1], "t") == {errors.KAFKA_STORAGE_ERROR}
    broker.stop()
    (disks[1] / "t-0").rename(tmp_path / "empty")
    retired.rename(disks[0] / "t-0")
    assert has_records(broker.start())


def test_a_source_whose_only_segment_was_not_synced(broker, disks):
    broker.kill()
    for file in (disks[0] / "t-0").glob("0*"):
        file.unlink()
    shutil.copytree(disks[0] / "t-0", disks[1] / f"t-0.{MOVE_ID}-future")
    broker.start()
    until_equal(lambda: folders(disks, "t"), [disks[1] / "t-0"])


def test_a_topic_with_the_longest_name(brokers, broker_kind, disks):
    topic = "t" * 249
    broker = start_with_records(brokers.create(broker_kind), disks, topic)
    configure(broker, f"{RATE}={SLOW}")
    assert ask_for(broker.address, disks[1], topic) == {0}
    until("the copy has begun", lambda: list(disks[1].glob("*-future/*.log")))
    broker.kill()
    configure(broker.start(), f"{RATE}={1 << 30}")
    until_equal(lambda: folders(disks, topic), [disks[1] / f"{topic}-0"])
    assert has_records(broker, topic=topic)


def test_a_log_leaves_a_full_disk_and_fills_none(brokers, broker_kind, disks, small_disk):
    small = small_disk(64 << 20)
    disks[0] = small.mount_point / "data"
    seen = [small.outside(disks[0]), disks[1]]
    broker = brokers.create(broker_kind, **{"corelane.log.dir.min.free.bytes": 0})
    broker.before = small.inside
    start_with_records(broker, disks)
    small.fill()
    with Session(broker.address) as session:
        assert session.produce("t", Batch([(None, bytes(100_000))]).encode()).error == errors.KAFKA_STORAGE_ERROR
    assert ask_for(broker.address, disks[1], "t") == {0}
    until_equal(lambda: folders(seen, "t"), [disks[1] / "t-0"])
    corelane(broker, "produce", "-t", "t", text="more\n")
    assert ask_for(broker.address, disks[0], "t") == {errors.KAFKA_STORAGE_ERROR}
    await_logged(broker, "would fall below its minimum free space")

    small.free()
    configure(broker, f"{RATE}={SLOW}")
    until_equal(lambda: ask_for(broker.address, disks[0], "t"), {0})
    await_copy(seen[0])
    configure(broker, f"corelane.log.dir.min.free.bytes={60 << 20}")
    await_logged(broker, "move to another data directory given up")
    assert folders(seen, "t") == [disks[1] / "t-0"] and has_records(broker, RECORDS + "more\n")


@pytest.mark.full_only
def test_a_hanging_target_holds_up_only_its_own_moves(brokers, broker_kind, disks, tmp_path):
    disks.append(tmp_path / "disk3")
    broker = start_with_records(brokers.create(broker_kind), disks)
    ask_for(broker.address, disks[0], "u", range(2))
    create_topic(broker, "u", 2)
    with stalling(disks[1] / "recovery-point-offset-checkpoint.tmp") as has_tried:
        assert ask_for(broker.address, disks[1], "t") == {0}
        until("the move hangs", has_tried)
        for disk, topic, index in [(1, "u", 0), (2, "t", 0), (2, "u", 1)]:
            assert ask_for(broker.address, disks[disk], topic, [index]) == {0}
        until_equal(lambda: folders(disks, "u"), [disks[0] / "u-0", disks[2] / "u-1"], seconds=20)
    until_equal(lambda: folders(disks, "[tu]"), [disks[1] / "u-0", disks[2] / "t-0", disks[2] / "u-1"])
    assert has_records(broker)


def test_cluster_move_restores_the_rate_of_the_broker(broker, disks):
    configure(broker, f"{RATE}={SLOW}")
    corelane(broker, "cluster", "move", "--broker", 1, "--to-dir", disks[1], "--throttle", 1 << 30)
    assert str(SLOW) in corelane(broker, "configs", "describe", "--broker", 1)


def test_an_impossible_plan_changes_nothing(broker, disks, tmp_path):
    tool = tmp_path / "kafka-reassign-partitions.sh"
    tool.symlink_to(Path(broker.binary).resolve())
    ask_for(broker.address, disks[0], "u", range(2))
    create_topic(broker, "u", 2)
    configure(broker, f"{RATE}={SLOW}")
    assert ask_for(broker.address, disks[1], "t") == {0}
    await_copy(disks[1])
    before = folders(disks, "[tu]")
    possible = [{"topic": topic, "partition": 0, "replicas": [1], "log_dirs": [str(disks[1])]} for topic in "tu"]
    mistakes = {
        "not in its log.dirs": {"log_dirs": ["/none"]},
        "no such partition": {"partition": 2},
        "names a broker twice": {"replicas": [1, 1]},
        "cannot be empty": {"replicas": []},
    }
    for cause, mistake in mistakes.items():
        plan = [*possible, {"topic": "u", "partition": 1, "replicas": [1]} | mistake]
        (tmp_path / "plan").write_text(json.dumps({"version": 1, "partitions": plan}))
        options = ("--reassignment-json-file", tmp_path / "plan", "--replica-alter-log-dirs-throttle", SLOW + 1)
        status, output, problems = run(broker, "--execute", *options, program=tool)
        assert status == 1 and cause in output + problems
        assert json.loads(corelane(broker, "cluster", "moves", "--json"))["topic"] == "t"
        assert str(SLOW) in corelane(broker, "configs", "describe", "--broker", 1)
        assert folders(disks, "[tu]") == before
