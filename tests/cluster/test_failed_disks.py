"""A running broker has offline replicas. Do plans end, are the replicas rebuilt, and does each copy fit its disk?"""

import pytest

from cluster.test_balancing import run
from cluster.test_self_healing import AFTER, MIB, await_finding, configure
from cluster.test_sole_replicas import values
from harness.batch import small
from harness.cluster import Cluster
from harness.disk_moves import ask_for
from harness.machine import SmallDisk
from harness.session import Session
from harness.waiting import until

ASKS_KAFKA = False


@pytest.fixture
def unstarted(tmp_path, cluster_toolbox):
    cluster = Cluster(tmp_path, ["corelane"] * 3, cluster_toolbox, controller="corelane")
    yield cluster
    cluster.end()


@pytest.fixture
def disk(tmp_path):
    return tmp_path / "second"


@pytest.fixture
def cluster(unstarted, disk):
    """Broker 2 leads `t` and `alone`, from its second disk."""
    broker = unstarted.brokers[2]
    broker.data_directories.append(disk)
    broker.settings["log.dirs"] = ",".join(map(str, broker.data_directories))
    unstarted.start()
    for topic, replicas in {"t": [2, 1], "alone": [2]}.items():
        ask_for(broker.address, disk, topic)
        unstarted.create_topic(topic, replicas, min_insync_replicas=1)
        write(broker, topic, b"kept")
    return unstarted


def write(broker, topic, value):
    with Session(broker.address) as session:
        assert session.produce(topic, small(value)).error == 0


def fail(cluster, disk):
    disk.rename(disk.with_name("failed"))
    disk.touch()
    cluster.await_isr("t", 1)
    until("the disk is offline", lambda: cluster.partition("alone").leader_id == -1)
    cluster.settle()


def repair(cluster, disk):
    cluster.kill(2)
    disk.unlink()
    disk.with_name("failed").rename(disk)
    cluster.start_broker(2)


def has_kept_files(disk):
    return any(b"kept" in segment.read_bytes() for segment in disk.glob("t-0.*-stray/*.log"))


def test_one_command_rebuilds_the_replicas_of_a_failed_disk(cluster, disk):
    first = cluster.brokers[1]
    fail(cluster, disk)
    between_disks = ("cluster", "move", "--broker", 2, "--to-dir", cluster.brokers[2].directory)
    assert "cluster move --offline" in run(first, *between_disks, "--from-dir", disk, status=1)
    assert "may be the last copy" in run(first, "cluster", "move", "--from", 2, status=1)
    assert "leaves out 2 offline replicas" in run(first, "cluster", "balance")

    told = run(first, "cluster", "move", "--offline", status=1)
    assert "1 offline replica cannot be rebuilt: alone-0 has no leader" in told
    cluster.await_isr("t", 1, 3)
    assert "Nothing has to move" in run(first, "cluster", "move", "--offline", "--topic", "t")
    assert values(cluster.await_leader("t", 1, 3), "t") == [b"kept"]

    repair(cluster, disk)
    assert values(cluster.await_leader("alone", 2), "alone") == [b"kept"]
    assert has_kept_files(disk)


def test_self_healing_rebuilds_the_replicas_of_a_failed_disk(cluster, disk):
    configure(cluster.brokers[1], f"{AFTER}=1000")
    fail(cluster, disk)
    cluster.await_isr("t", 1, 3)
    await_finding(cluster.brokers[1], "partitions_offline", "a failed disk, in topic alone")
    assert (sorted(cluster.partition("t").replicas), cluster.partition("alone").replicas) == ([1, 3], [2])


@pytest.mark.full_only
def test_the_replicas_on_the_only_data_disk_of_a_broker_are_rebuilt(unstarted, disk):
    cluster, broker = unstarted, unstarted.brokers[2]
    broker.data_directories.append(disk)
    broker.settings |= {"log.dirs": disk, "metadata.log.dir": broker.directory}
    first = cluster.start().brokers[1]
    cluster.create_topic("t", [2, 1], min_insync_replicas=1)
    write(broker, "t", b"kept")
    disk.rename(disk.with_name("failed"))
    disk.touch()
    until("the replica is offline", lambda: 2 in cluster.partition("t", told_by=first).offline_replicas)
    cluster.settle()
    run(first, "cluster", "move", "--offline")
    cluster.await_isr("t", 1, 3)
    repair(cluster, disk)
    assert has_kept_files(disk)


def test_a_log_that_is_refused_out_of_sync_is_rebuilt_and_its_files_stay(cluster, disk):
    cluster.kill(2)
    cluster.await_isr("t", 1)
    (disk / "t-0" / "partition.metadata").write_text("unreadable")
    cluster.start_broker(2)
    until("all brokers know of it", lambda: 2 in cluster.partition("t", told_by=cluster.brokers[1]).offline_replicas)
    cluster.settle()
    assert "Everything is where it should be." in run(cluster.brokers[1], "cluster", "move", "--offline")
    cluster.await_isr("t", 1, 3)
    until("its files are put aside", lambda: has_kept_files(disk))


def test_a_refused_sole_replica_is_not_reported_as_rebuilt(unstarted):
    cluster = unstarted.start()
    cluster.create_topic("lone", [2], min_insync_replicas=1)
    write(cluster.brokers[2], "lone", b"only copy")
    cluster.brokers[2].stop()
    (cluster.brokers[2].directory / "lone-0" / "partition.metadata").write_text("unreadable")
    cluster.start_broker(2)
    await_finding(cluster.brokers[1], "logs_offline", "lone")
    assert "may be the last copy" in run(cluster.brokers[1], "cluster", "move", "--offline", status=1)


@pytest.mark.parametrize("way", ["healing", "move", pytest.param("remove", marks=pytest.mark.full_only)])
def test_a_copy_goes_to_the_disk_that_has_room_for_it(unstarted, tmp_path, request, way):
    """The small disk is empty, so it has the larger share of free space."""
    cluster = unstarted
    small_disk = SmallDisk(tmp_path / "small", 24 * MIB)
    request.addfinalizer(small_disk.unmount)
    target = cluster.brokers[3]
    target.live_also_on(small_disk)
    first = cluster.start().brokers[1]
    cluster.create_topic("t", [1, 2], min_insync_replicas=1)
    for _ in range(48):
        write(first, "t", bytes(MIB // 2))
    if way == "healing":
        configure(first, f"{AFTER}=1000")
        cluster.kill(2)
    else:
        run(first, "cluster", *{"move": ("move", "--from"), "remove": ("remove",)}[way], 2, "--no-wait")
    begun = until("the copy has begun", lambda: [it for it in target.data_directories if (it / "t-0").exists()])
    assert begun == [target.directory]
    cluster.await_isr("t", 1, 3)
