"""A node with a data directory on each of two disks."""

import shutil
import subprocess
from pathlib import Path

import pytest

from harness.broker import Broker, Corelane
from harness.cluster import Cluster
from harness.connection import Connection
from harness.errors import INVALID_REPLICATION_FACTOR
from harness.toolbox import Toolbox
from harness.topics import create_topic
from harness.waiting import until_equal

pytestmark = pytest.mark.in_turn

# The commands and messages are Corelane's own.
ASKS_KAFKA = False
CLUSTER = "AAAAAAAAQACAAAAAAAAAAQ"
PARTITIONS = 6


@pytest.fixture
def disks(tmp_path):
    return [tmp_path / "disk1", tmp_path / "disk2"]


@pytest.fixture
def broker(brokers, broker_kind, disks):
    return brokers.create(broker_kind, **{"log.dirs": ",".join(map(str, disks)), "num.partitions": PARTITIONS})


def corelane(broker: Broker, *arguments: str, text: str = "") -> str:
    command = [Corelane.binary, *arguments, "--bootstrap-server", broker.address]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


def form(broker: Corelane) -> None:
    directories = broker.settings["log.dirs"]
    command = [*broker.before, broker.binary, "format", "-t", CLUSTER, "--override", f"log.dirs={directories}"]
    subprocess.run(command, check=True)


def produce(broker: Corelane, records: range) -> None:
    corelane(broker, "produce", "-t", "spread", text="".join(f"{record}\n" for record in records))


def consume(broker: Broker) -> list[int]:
    return sorted(map(int, corelane(broker, "consume", "-t", "spread", "--from-beginning", "--exit").split()))


def refusal(broker: Corelane) -> str:
    with pytest.raises(AssertionError) as refused:
        broker.start()
    return str(refused.value)


def partitions(disk: Path) -> set[str]:
    return {path.name for path in disk.iterdir() if path.name.startswith("spread-")}


def described(broker: Broker, disk: Path) -> set[str]:
    with Connection(broker.address) as connection:
        results = connection.call("DescribeLogDirs", 1, topics=None).results
    topics = [topic for result in results if result.log_dir == str(disk) for topic in result.topics]
    names = {f"{topic.name}-{partition.index}" for topic in topics for partition in topic.partitions}
    return {name for name in names if name.startswith("spread-")}


def test_partitions_are_spread_and_found_again(broker, disks):
    form(broker)
    broker.start()
    corelane(broker, "topics", "create", "spread", "--partitions", str(PARTITIONS))
    produce(broker, range(100))
    placed = [partitions(disk) for disk in disks]
    assert placed[0].isdisjoint(placed[1]) and sum(map(len, placed)) == PARTITIONS
    # Each of two shards spreads its own evenly.
    assert all(len(names) >= 2 for names in placed), placed
    assert [described(broker, disk) for disk in disks] == placed

    broker.kill()
    broker.start()
    assert consume(broker) == list(range(100))
    produce(broker, range(100, 200))
    broker.stop()
    assert all((disk / ".kafka_cleanshutdown").exists() for disk in disks)
    for disk, names in zip(disks, placed, strict=True):
        marks = (disk / "recovery-point-offset-checkpoint").read_text()
        assert {f"spread-{line.split()[1]}" for line in marks.splitlines() if line.startswith("spread ")} == names
    broker.start()
    assert consume(broker) == list(range(200))
    assert [partitions(disk) for disk in disks] == placed


def place(broker: Broker, topic: str) -> list[int]:
    """Creates a topic, and counts its partitions in each directory."""
    create_topic(broker, topic, PARTITIONS)
    with Connection(broker.address) as connection:
        results = connection.call("DescribeLogDirs", 5, topics=None).results
    return [sum(len(it.partitions) for it in result.topics if it.name == topic) for result in results]


def test_a_cordoned_directory_gets_no_new_partitions(broker, disks):
    def cordon(value, expected):
        corelane(broker, "configs", "alter", "--broker", "1", "--add-config", f"cordoned.log.dirs={value}")
        with Connection(broker.address) as connection:
            assert [it.is_cordoned for it in connection.call("DescribeLogDirs", 5, topics=[]).results] == expected

    def creation_error():
        with Connection(broker.address) as connection:
            topic = {"name": "tried", "num_partitions": 1, "replication_factor": 1}
            return connection.call("CreateTopics", 7, topics=[topic], validate_only=True).topics[0].error

    form(broker)
    broker.settings["cordoned.log.dirs"] = "/no/such/disk"
    assert "Missing entries : /no/such/disk" in refusal(broker)
    broker.settings["cordoned.log.dirs"] = disks[0]
    assert place(broker.start(), "spread") == [0, PARTITIONS]
    cordon("*", [True, True])
    until_equal(creation_error, INVALID_REPLICATION_FACTOR)
    produce(broker, range(10))
    broker.stop()
    broker.start()
    assert creation_error() == INVALID_REPLICATION_FACTOR
    cordon(disks[1], [False, True])
    until_equal(creation_error, 0)
    assert place(broker, "later") == [PARTITIONS, 0]
    assert consume(broker) == list(range(10))


def test_new_partitions_prefer_the_emptiest_disk(broker, small_disk):
    disk = small_disk(64 << 20)
    other = disk.mount_point / "other"
    disk.outside(other).mkdir()
    subprocess.run([*disk.inside, "mount", "-t", "tmpfs", "-o", "size=32m", "none", other], check=True)
    broker.before = disk.inside
    broker.settings["log.dirs"] = f"{disk.mount_point}/data,{other}/data"
    form(broker)
    disk.leave(40 << 20)
    assert place(broker.start(), "first") == [0, PARTITIONS]
    assert place(broker, "second") == [0, PARTITIONS]
    disk.free()
    assert place(broker, "third") == [PARTITIONS, 0]


def test_a_disk_that_is_missing_is_not_taken_for_an_empty_one(broker, disks):
    assert "is not formatted" in refusal(broker)
    form(broker)
    broker.start()
    broker.stop()
    disks[1].rename(disks[1].with_name("away"))
    disks[1].mkdir()
    assert f"{disks[1]} is not formatted; if its disk is mounted" in refusal(broker)
    disks[1].rmdir()
    disks[1].with_name("away").rename(disks[1])
    broker.start()


def test_a_copy_of_a_directory_is_refused(broker, disks):
    form(broker)
    shutil.copy(disks[0] / "meta.properties", disks[1] / "meta.properties")
    assert "have the same directory.id" in refusal(broker)


@pytest.mark.cluster
@pytest.mark.full_only
@pytest.mark.only_on("corelane-2", reason="one cluster is enough")
def test_a_broker_of_a_cluster_has_them_too(tmp_path, broker_kind, controller_kind, disks):
    toolbox = Toolbox()
    cluster = Cluster(tmp_path, ["corelane"], toolbox, controller=controller_kind)
    broker = cluster.brokers[1]
    broker.settings |= {"log.dirs": ",".join(map(str, disks)), "metadata.log.dir": tmp_path / "metadata"}
    try:
        cluster.start()
        cluster.create_topic("spread", *[[1]] * PARTITIONS)
        corelane(broker, "produce", "-t", "spread", text="1\n2\n")
        placed = [partitions(disk) for disk in disks]
        assert all(placed) and sum(map(len, placed)) == PARTITIONS
        assert [described(broker, disk) for disk in disks] == placed
        broker.stop()
        alone = Corelane(disks[0], settings={"node.id": 1})
        assert f"belongs to a node of the cluster {cluster.id}; set process.roles=broker" in refusal(alone)
        cluster.start_broker(1)
        assert consume(broker) == [1, 2]
        assert [partitions(disk) for disk in disks] == placed
        assert not partitions(tmp_path / "metadata")
    finally:
        cluster.end()
        toolbox.close()
