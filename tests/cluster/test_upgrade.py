"""Do brokers of the last release and of this version work in one cluster, and can an upgrade under load be undone?"""

import pytest

from harness.cluster import KINDS, Cluster
from harness.nodes import CorelaneBroker

RECORDS_PER_SECOND = 300


@pytest.fixture
def released_cluster(format_5_program, tmp_path, cluster_toolbox, monkeypatch):
    monkeypatch.setitem(KINDS, "released", type("ReleasedBroker", (CorelaneBroker,), {"binary": format_5_program}))
    with Cluster(tmp_path, ["released"] * 3, cluster_toolbox) as cluster:
        yield cluster.start()


def test_an_upgrade_can_be_undone(released_cluster, work_on):
    cluster = released_cluster
    work = work_on(cluster, RECORDS_PER_SECOND)
    for version in ("corelane", "released"):
        for number in (1, 2, 3):
            cluster.change_program(number, version)
            for topic in work.topics:
                for partition in range(3):
                    cluster.await_isr(topic, 1, 2, 3, index=partition)
            work.await_progress()
    work.finish()
