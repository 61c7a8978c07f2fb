"""A broker that stopped last and cleanly returns without a log. Do the other replicas keep their records?"""

import os
import shutil

import pytest

from harness.batch import decode_all, small
from harness.cluster import Cluster
from harness.session import Session
from harness.slow_disk import stalling
from harness.waiting import until

WARNING = "log is missing or has lost its end"
# Broker 2 has one shard, which puts its logs into its two directories in turn.
LOSER, COMPLETE, BEHIND = 2, 3, 1


def take_the_disk_out(broker, _folder):
    broker.settings["log.dirs"] = broker.directory
    broker.data_directories = [broker.directory]
    broker.write_properties()


def remove_the_folder(_broker, folder):
    shutil.rmtree(folder)


def empty_the_folder(_broker, folder):
    for path in folder.iterdir():
        path.unlink()


def cut_the_last_batch(_broker, folder):
    os.truncate(next(folder.glob("*.log")), len(small(b"first").encode()))


@pytest.fixture
def cluster_with(tmp_path, cluster_toolbox, controller_kind):
    cluster = Cluster(tmp_path, ["corelane"] * 3, cluster_toolbox, controller=controller_kind)
    loser = cluster.brokers[LOSER]
    loser.data_directories.append(tmp_path / "second")
    loser.settings["log.dirs"] = ",".join(map(str, loser.data_directories))

    def start(elr_version=1):
        cluster.controller.format_options += ("--feature", f"eligible.leader.replicas.version={elr_version}")
        return cluster.start()

    yield start
    cluster.end()


def create_on_second_disk(cluster, topic, replicas):
    cluster.create_topic(f"before-{topic}", [LOSER])
    cluster.create_topic(topic, replicas, min_insync_replicas=min(2, len(replicas)))
    return cluster.brokers[LOSER].data_directories[1] / f"{topic}-0"


def write(cluster, topic, value):
    with Session(cluster.await_leader(topic, LOSER).address) as session:
        assert session.produce(topic, small(value)).error == 0


def values(cluster, topic):
    return [value for batch in decode_all(cluster.await_equal_logs(topic)) for value in batch.values]


@pytest.mark.parametrize("elr_version", [1, 0])
@pytest.mark.parametrize("lose", [take_the_disk_out, remove_the_folder, empty_the_folder, cut_the_last_batch])
@pytest.mark.one_of("elr_version")
def test_a_complete_replica_leads_and_a_sole_one_too(cluster_with, controller_kind, lose, elr_version):
    if controller_kind == "kafka" and not elr_version:
        pytest.skip("Kafka's controller then elects only the last replica that was in sync")
    cluster = cluster_with(elr_version)
    loser = cluster.brokers[LOSER]
    assignments = {"t": [LOSER, BEHIND, COMPLETE], "sole": [LOSER]}
    folders = [create_on_second_disk(cluster, topic, replicas) for topic, replicas in assignments.items()]
    for value, stopping in [(b"first", BEHIND), (b"second", COMPLETE)]:
        for topic in assignments:
            write(cluster, topic, value)
        cluster.brokers[stopping].stop()
    loser.stop()
    for folder in folders:
        lose(loser, folder)

    cluster.start_broker(LOSER)
    until("both losses are logged", lambda: loser.log_path.read_text().count(WARNING) >= len(folders))
    assert cluster.partition("t").leader_id == -1
    write(cluster, "sole", b"afterwards")
    # The next start finds a log that agrees with its checkpoints.
    loser.stop()
    for number in [LOSER, BEHIND, COMPLETE]:
        cluster.start_broker(number)
    cluster.await_isr("t", LOSER, BEHIND, COMPLETE)
    assert values(cluster, "t") == [b"first", b"second"]
    until("the replica is online", lambda: not cluster.partition("t").offline_replicas)
    cluster.elect("t", *assignments["t"])
    write(cluster, "t", b"third")


@pytest.mark.only_controller("corelane")
def test_a_kill_before_the_loss_is_reported_does_not_hide_it(cluster_with):
    cluster = cluster_with(elr_version=0)
    loser = cluster.brokers[LOSER]
    folder = create_on_second_disk(cluster, "t", [LOSER, COMPLETE])
    for value in [b"first", b"second"]:
        write(cluster, "t", value)
    for number in [COMPLETE, LOSER]:
        cluster.brokers[number].stop()
    cut_the_last_batch(loser, folder)
    # The recovery removes it, because it lies beyond the log's end.
    snapshot = folder / f"{2:020}.snapshot"
    snapshot.touch()
    # The report follows the start of every log, so this one holds it back.
    identity = loser.directory / "before-t-0" / "partition.metadata"
    identity.unlink()
    with stalling(identity.with_name("partition.metadata.tmp")):
        cluster.spawn(loser)
        until("the short log is recovered", lambda: not snapshot.exists())
        loser.kill()
    cluster.start_broker(LOSER)
    assert cluster.partition("t").leader_id == -1
    cluster.start_broker(COMPLETE)
    cluster.await_isr("t", LOSER, COMPLETE)
    assert values(cluster, "t") == [b"first", b"second"]


@pytest.mark.only_controller("corelane")
def test_a_short_log_can_be_elected_if_the_complete_one_never_returns(cluster_with):
    cluster = cluster_with()
    folder = create_on_second_disk(cluster, "t", [LOSER, COMPLETE])
    for value in [b"first", b"second"]:
        write(cluster, "t", value)
    for number in [COMPLETE, LOSER]:
        cluster.brokers[number].stop()
    cut_the_last_batch(cluster.brokers[LOSER], folder)
    cluster.start_broker(LOSER)
    assert cluster.partition("t").leader_id == -1
    cluster.corelane("elect", "--unclean")
    until("the short log leads", lambda: cluster.partition("t").leader_id == LOSER)


def test_a_failed_disk_is_handed_over_and_replaced(cluster_with):
    cluster = cluster_with()
    broker = cluster.brokers[LOSER]
    replicas = [LOSER, COMPLETE, BEHIND]
    disk = create_on_second_disk(cluster, "t", replicas).parent
    write(cluster, "t", b"kept")
    disk.rename(disk.with_name("failed"))
    disk.touch()
    cluster.await_isr("t", COMPLETE, BEHIND)
    cluster.create_topic("new", replicas)
    write(cluster, "new", b"on the good disk")
    broker.kill()
    cluster.start_broker(LOSER)
    cluster.await_isr("new", *replicas)
    assert not (broker.directory / "t-0").exists()

    broker.stop()
    disk.unlink()
    broker.run("format", "--ignore-formatted", "-t", cluster.id, "-c", str(broker.properties_path))
    cluster.start_broker(LOSER)
    cluster.await_isr("t", *replicas)
    assert values(cluster, "t") == [b"kept"]
