"""Requests that name a data directory: AlterReplicaLogDirs, plans with `log_dirs`, and cordons."""

import json
import subprocess
from pathlib import Path

import pytest

from harness import errors
from harness.broker import Corelane
from harness.cluster import Cluster
from harness.connection import Connection
from harness.disk_moves import ask_for
from harness.waiting import until_equal

PARTITIONS = range(6)
PREFERRED_DIRECTORIES_MAX = 100_000
like_kafka = pytest.mark.parametrize("kind", ["corelane", pytest.param("kafka", marks=pytest.mark.full_only)])


@pytest.fixture
def disks(tmp_path):
    return [tmp_path / name for name in ("first", "second", "third")]


@pytest.fixture
def start(tmp_path, cluster_toolbox, disks):
    """Starts a controller and two brokers. Broker 1 has the disks."""
    made = []

    def make(kind, release=""):
        # Only the controllers of Kafka run an earlier metadata.version.
        controller = "kafka" if release else kind
        made.append(Cluster(tmp_path, [kind, "corelane"], cluster_toolbox, release, controller=controller))
        made[0].brokers[1].settings["log.dirs"] = ",".join(map(str, disks))
        return made[0].start()

    yield make
    for cluster in made:
        cluster.end()


def name_directory(broker, disk, topic, partitions=PARTITIONS):
    return ask_for(broker.address, disk, topic, partitions)


def cordon(through, number, disk):
    configs = [{"name": "cordoned.log.dirs", "operation": 0, "value": str(disk)}]
    with Connection(through.address) as connection:
        resources = [{"type": 4, "name": str(number), "configs": configs}]
        return connection.call("IncrementalAlterConfigs", 1, resources=resources).results[0].error


def counts(disks, topic):
    return [len(list(disk.glob(f"{topic}-?"))) for disk in disks]


@like_kafka
def test_a_replica_arrives_in_the_directory_that_was_named_last(start, disks, kind):
    cluster = start(kind)
    broker = cluster.brokers[1]
    cluster.create_topic("moved", *[[2] for _ in PARTITIONS])
    for disk in disks[:2]:
        assert name_directory(broker, disk, "moved") == {errors.REPLICA_NOT_AVAILABLE}
    order = [{"name": "moved", "partitions": [{"index": index, "replicas": [1]} for index in PARTITIONS]}]
    cluster.change("AlterPartitionReassignments", 0, topics=order)
    until_equal(lambda: sum(counts(disks, "moved")), 6)
    assert counts(disks, "moved") == [0, 6, 0]
    until_equal(lambda: name_directory(broker, disks[1], "moved"), {0})

    assert name_directory(broker, disks[2], "future") == {errors.UNKNOWN_TOPIC_OR_PARTITION}
    cluster.create_topic("future", *[[1] for _ in PARTITIONS])
    until_equal(lambda: counts(disks, "future"), [0, 0, 6])
    other = cluster.brokers[2]
    assert name_directory(other, other.directory, "future") == {errors.REPLICA_NOT_AVAILABLE}


@like_kafka
def test_cordoned_and_offline_directories_are_refused(start, disks, kind):
    cluster = start(kind)
    broker = cluster.brokers[1]
    cluster.create_topic("known", *[[2] for _ in PARTITIONS])
    broker.stop()
    (disks[2] / "meta.properties").unlink()
    (disks[2] / "meta.properties").mkdir()
    cluster.start_broker(1)
    assert cordon(broker, 1, disks[1]) == 0
    until_equal(lambda: name_directory(broker, disks[1], "known"), {errors.INVALID_REPLICA_ASSIGNMENT})
    for topic in ("known", "unknown"):
        assert name_directory(broker, disks[1], topic) == {errors.INVALID_REPLICA_ASSIGNMENT}
        assert name_directory(broker, disks[2], topic) == {errors.KAFKA_STORAGE_ERROR}
    assert name_directory(broker, disks[0], "t" * 250) == {errors.INVALID_TOPIC_EXCEPTION}


@like_kafka
def test_only_a_broker_itself_accepts_a_new_cordon(start, disks, kind):
    cluster = start(kind)
    # The controller's id is known, but is no broker's. Nobody has 77.
    for number in (2, cluster.controller.node_id, 77):
        assert cordon(cluster.brokers[1], number, disks[0]) == errors.INVALID_REQUEST, number
    for number in (1, 77):
        assert cordon(cluster.controller, number, disks[0]) == errors.INVALID_CONFIG, number


@like_kafka
@pytest.mark.full_only
def test_a_cordon_needs_its_metadata_version(start, disks, kind):
    cluster = start(kind, release="4.2-IV1")
    assert cordon(cluster.brokers[1], 1, disks[0]) == errors.INVALID_CONFIG


def test_named_directories_are_bounded_and_yield_to_a_cordon(start, disks):
    cluster = start("corelane")
    broker = cluster.brokers[1]
    remembered = {errors.UNKNOWN_TOPIC_OR_PARTITION}
    assert name_directory(broker, disks[0], "many", range(PREFERRED_DIRECTORIES_MAX)) == remembered
    assert name_directory(broker, disks[0], "more") == {errors.POLICY_VIOLATION}
    assert name_directory(broker, disks[1], "many") == remembered
    assert cordon(broker, 1, disks[1]) == 0
    until_equal(lambda: name_directory(broker, disks[1], "many"), {errors.INVALID_REPLICA_ASSIGNMENT})
    cluster.create_topic("many", *[[1] for _ in PARTITIONS])
    until_equal(lambda: sum(counts(disks[::2], "many")), 6)
    until_equal(lambda: "is not in the directory that AlterReplicaLogDirs named" in broker.log_path.read_text(), True)
    assert name_directory(broker, disks[0], "more") == remembered


def test_a_plan_names_the_directory_of_an_arriving_replica(start, disks, tmp_path):
    def execute(disk):
        plan = [{"topic": "t", "partition": index, "replicas": [1], "log_dirs": [str(disk)]} for index in PARTITIONS]
        (tmp_path / "plan").write_text(json.dumps({"version": 1, "partitions": plan}))
        line = [tool, "--bootstrap-server", cluster.address, "--execute", "--reassignment-json-file", tmp_path / "plan"]
        return subprocess.run(line, capture_output=True, text=True, check=False, timeout=60)

    tool = tmp_path / "kafka-reassign-partitions.sh"
    tool.symlink_to(Path(Corelane.binary).resolve())
    cluster = start("corelane")
    cluster.create_topic("t", *[[2] for _ in PARTITIONS])
    refused = execute("/no/such/disk")
    assert refused.returncode == 1 and "not in its log.dirs" in refused.stdout + refused.stderr, refused
    assert execute(disks[2]).returncode == 0
    until_equal(lambda: counts(disks, "t"), [0, 0, 6])
