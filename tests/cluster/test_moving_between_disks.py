"""Leaders and followers move between the disks of their brokers under load, and brokers are killed meanwhile.

`orders` is strict, and `copies` is written in transactions. The topics of the coordinators are being compacted.
"""

import itertools
import json
import random
import re
import shutil
import subprocess
import time

import pytest

from crash.work import Work
from harness.batch import small
from harness.broker import Corelane
from harness.cluster import Cluster
from harness.connection import Connection
from harness.disk_moves import ask_for, folders
from harness.links import NoLinks
from harness.session import Session
from harness.waiting import until, until_equal

TOPICS = ("orders", "copies", "__consumer_offsets", "__transaction_state")
TOPIC_RESOURCE = 2
# The endings of the folders at whose sight a broker is killed.
STAGES = ("-stray", "-future")
KILLS_FULL = 6
WATCH_SECONDS = 2


@pytest.fixture(params=["corelane", pytest.param("kafka", marks=pytest.mark.full_only)])
def two_disks_each(request, tmp_path, cluster_toolbox):
    settings = {"log.cleaner.backoff.ms": 200}
    # Relays run in this process, which is busy before a kill.
    options = {"links": NoLinks, "controller": request.param, "settings": settings}
    with Cluster(tmp_path, ["corelane"] * 3, cluster_toolbox, **options) as cluster:
        for number, broker in cluster.brokers.items():
            broker.data_directories.append(tmp_path / f"second-{number}")
            broker.settings["log.dirs"] = ",".join(map(str, broker.data_directories))
        yield cluster.start()


@pytest.fixture
def work(two_disks_each, tmp_path):
    work = Work(two_disks_each, tmp_path, 300)
    yield work
    work.end()


def configure(cluster, topic, name, value):
    resources = [{"type": TOPIC_RESOURCE, "name": topic, "configs": [{"name": name, "operation": 0, "value": value}]}]
    with Connection(cluster.brokers[1].address) as connection:
        assert connection.call("IncrementalAlterConfigs", 1, resources=resources).results[0].error == 0


def ask_for_all(cluster, broker, disk):
    target = broker.data_directories[disk]
    return set().union(*(ask_for(broker.address, target, it, range(cluster.partitions(it))) for it in TOPICS))


def move_all(cluster, disk):
    brokers = cluster.brokers.values()
    until_equal(lambda: [ask_for_all(cluster, broker, disk) for broker in brokers], [{0}] * 3)
    sources = [broker.data_directories[1 - disk] for broker in brokers]
    until_equal(lambda: [folder for topic in TOPICS for folder in folders(sources, topic)], [])


def kill_in_a_move(cluster, number, disk, stage):
    """A stage may be too short to be seen. Then the logs move back."""
    broker = cluster.brokers[number]
    targets = itertools.cycle([disk, 1 - disk])

    def sees_stage():
        assert ask_for_all(cluster, broker, next(targets)) == {0}
        deadline = time.monotonic() + WATCH_SECONDS
        while time.monotonic() < deadline:
            if any(it.name.endswith(stage) for root in broker.data_directories for it in root.iterdir()):
                return True
        return False

    until(f"a folder ends with {stage}", sees_stage)
    cluster.kill(number)


def test_nothing_acknowledged_is_lost(two_disks_each, work, full):
    cluster = two_disks_each
    work.await_progress()
    configure(cluster, "orders", "flush.messages", "1")
    for topic in TOPICS[2:]:
        configure(cluster, topic, "segment.ms", "500")
    move_all(cluster, 0)
    for kill in range(KILLS_FULL if full else 1):
        number = random.choice([1, 2, 3])
        kill_in_a_move(cluster, number, 1 - kill % 2, STAGES[kill % 2])
        print(number, [it.name for root in cluster.brokers[number].data_directories for it in root.glob("*.move*")])
        cluster.start_broker(number)
        move_all(cluster, 1 - kill % 2)
        for index in range(3):
            cluster.await_isr("orders", 1, 2, 3, index=index)
        work.await_progress()
    work.finish()
    for topic in work.topics:
        for index in range(3):
            cluster.await_equal_logs(topic, index)
    checkpoints = [root / "cleaner-offset-checkpoint" for it in cluster.running() for root in it.data_directories]
    until("a log was compacted", lambda: any(it.exists() and TOPICS[3] in it.read_text() for it in checkpoints))


def test_a_retired_source_beside_a_log_in_the_middle_of_a_truncation(two_disks_each):
    cluster = two_disks_each
    source, target = cluster.brokers[3].data_directories
    ask_for(cluster.brokers[3].address, target, "t")
    cluster.create_topic("t", [1, 2, 3])
    with Session(cluster.await_leader("t", 1).address) as session:
        assert session.produce("t", small(b"kept")).error == 0
    cluster.kill(3)
    move_id = "move" + "0" * 28
    shutil.copytree(target / "t-0", source / f"t-0.{move_id}-stray")
    (target / "t-0" / f"corelane-{move_id}").touch()
    for file in target.glob("t-0/0*"):
        file.unlink()
    cluster.start_broker(3)
    assert "an interrupted move" not in cluster.brokers[3].log_path.read_text()
    until("the log is back", lambda: any(b"kept" in it.read_bytes() for it in target.glob("t-0/*.log")))
    cluster.await_isr("t", 1, 2, 3)
    (aside,) = source.glob("t-0.*-stray/*.log")
    assert b"kept" in aside.read_bytes() and move_id not in aside.parent.name


@pytest.mark.full_only
def test_an_additional_plan_keeps_running_reassignments_throttled(two_disks_each, tmp_path):
    def execute(index, replicas):
        plan = tmp_path / "plan"
        plan.write_text(json.dumps({"partitions": [{"topic": "t", "partition": index, "replicas": replicas}]}))
        line = [tool, *where, "--execute", "--additional", "--throttle", "1", "--reassignment-json-file", plan]
        return subprocess.run(line, capture_output=True, text=True, check=False, timeout=60)

    cluster = two_disks_each
    where = ["--bootstrap-server", cluster.brokers[1].address]
    tool = tmp_path / "kafka-reassign-partitions.sh"
    tool.symlink_to(Corelane.binary.resolve())
    cluster.create_topic("t", [1], [1])
    with Session(cluster.await_leader("t", 1).address) as session:
        for _ in range(20):
            assert session.produce("t", small(bytes(900_000))).error == 0
    for index, throttled in [(0, "0:2"), (0, "0:2"), (1, "0:2,1:2")]:
        assert execute(index, [2]).returncode == 0
        cluster.settle()
        line = [Corelane.binary, "configs", "describe", "--topic", "t", *where]
        assert re.search(rf"follower\S+replicas\W+{throttled}\s", subprocess.check_output(line, text=True))


@pytest.mark.full_only
def test_the_list_of_moves_does_not_wait_for_a_hanging_broker(two_disks_each):
    cluster = two_disks_each
    cluster.pause(3)
    line = [Corelane.binary, "cluster", "moves", "--bootstrap-server", cluster.brokers[1].address]
    done = subprocess.run(line, capture_output=True, text=True, check=True, timeout=15)
    assert done.stdout == "Nothing is being moved.\n"
    # A fenced broker is not asked.
    assert "Broker 3 does not answer" in done.stderr or 3 not in cluster.unfenced()
    cluster.resume(3)
