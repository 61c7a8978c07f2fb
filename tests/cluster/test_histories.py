"""Are two clusters with the same id told apart, and is no node of the same cluster refused?"""

import re
import shutil

import pytest

from cluster.test_quorum_guards import SMALL_SEGMENTS, newest_snapshot, set_quota
from harness.cluster import CONTROLLERS, Cluster
from harness.nodes import CorelaneController
from harness.waiting import until

ASKS_KAFKA = False

OTHER_HISTORY = "the same id as this directory's, and another history"
BROKER = 4
PRUNED = SMALL_SEGMENTS | {"metadata.max.retention.bytes": 1}


def history_ids(node) -> set[bytes]:
    contents = b"".join(path.read_bytes() for path in (node.directory / "__cluster_metadata-0").glob("0*"))
    return set(re.findall(rb"corelane\.history\.id.([\w-]{22})", contents))


def first_offset(node) -> int:
    return min(int(path.stem) for path in (node.directory / "__cluster_metadata-0").glob("*.log"))


def committed_offset(node) -> int:
    mark = node.directory / "__cluster_metadata-0" / "committed-offset"
    return int(mark.read_text().split()[0]) if mark.exists() else 0


def prune_beyond(cluster, offset):
    rates = iter(range(1, 1_000_000))

    def is_pruned():
        for _ in range(20):
            assert set_quota(cluster, next(rates)) == 0
        return all(first_offset(it) > offset and newest_snapshot(it) for it in cluster.running_voters())

    until("snapshots have replaced the logs", is_pruned)


@pytest.mark.parametrize("is_pruned", [False, True], ids=["whole", "pruned"])
@pytest.mark.parametrize("number", [BROKER, 3], ids=["broker", "voter"])
@pytest.mark.default_cases(is_pruned=[True])
def test_a_volume_of_an_earlier_installation_is_refused_and_kept(quorum_with, tmp_path, number, is_pruned):
    cluster = quorum_with(brokers=["corelane"], settings=PRUNED if is_pruned else {}).start()
    stranger = cluster.nodes[number]
    cluster.create_topic("old-orders", [number])
    until("it has noted a commit", lambda: committed_offset(stranger))
    for node in cluster.nodes.values():
        node.kill()
    kept = stranger.directory.rename(tmp_path / "kept")
    for node in cluster.nodes.values():
        shutil.rmtree(node.directory, ignore_errors=True)
    cluster.start()
    stranger.stop()
    shutil.rmtree(stranger.directory)
    kept.rename(stranger.directory)
    if is_pruned:
        prune_beyond(cluster, committed_offset(stranger) + 100)

    before = stranger.log_path.stat().st_size
    cluster.spawn(stranger)

    def said():
        return stranger.log_path.read_bytes()[before:].decode()

    until("it has ended or started", lambda: not stranger.is_alive() or "ready in" in said())
    assert OTHER_HISTORY in said()
    assert (stranger.directory / "old-orders-0").is_dir()
    assert all(node.is_alive() for node in cluster.nodes.values() if node is not stranger)
    assert set_quota(cluster, 1) == 0


def test_nodes_return_to_their_own_cluster_after_its_log_was_pruned(quorum_with):
    cluster = quorum_with(brokers=["corelane"], settings=PRUNED).start()
    away = [cluster.standbys()[0], cluster.nodes[BROKER]]
    for node in away:
        node.stop()
    prune_beyond(cluster, max(map(committed_offset, away)) + 100)
    cluster.start_nodes(*(node.node_id for node in away))
    cluster.await_caught_up()


@pytest.mark.full_only
@pytest.mark.parametrize("other", ["kafka", "released"])
def test_other_programs_keep_the_history_id(tmp_path, cluster_toolbox, format_5_program, monkeypatch, other):
    monkeypatch.setitem(CONTROLLERS, "released", type("Released", (CorelaneController,), {"binary": format_5_program}))
    with Cluster(tmp_path, ["corelane", "kafka"], cluster_toolbox, controller="corelane") as cluster:
        cluster.start()
        (chosen,) = history_ids(cluster.controller)
        cluster.change_controller(other)
        controller = cluster.controller
        controller.stop()
        controller.settings |= SMALL_SEGMENTS
        controller.write_properties()
        cluster.restart_controller()
        deletion = {"type": 4, "name": "-1", "configs": [{"name": "corelane.history.id", "operation": 1}]}
        assert cluster.change("IncrementalAlterConfigs", 1, resources=[deletion]).results[0].error
        for rate in range(1, 60):
            assert set_quota(cluster, rate) == 0
        snapshot = until("it has a snapshot", lambda: max(controller.directory.glob("*/0*.checkpoint"), default=None))
        assert chosen in snapshot.read_bytes()

        cluster.change_controller("corelane")
        cluster.create_topic("later", [1, 2])
        cluster.await_isr("later", 1, 2)
        assert history_ids(cluster.controller) == history_ids(cluster.brokers[2]) == {chosen}
