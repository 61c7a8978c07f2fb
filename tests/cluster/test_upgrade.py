"""Do brokers of the last release and of this version work in one cluster, and can an upgrade under load be undone?

The last release is built from its commit, which takes minutes: with --full only. CORELANE_BEFORE names a program
instead.
"""

import os
import subprocess
from pathlib import Path

import pytest

from harness.cluster import KINDS, Cluster
from harness.nodes import CorelaneBroker
from harness.paths import REPOSITORY, WORK

RELEASED = "f55f2ce"
RECORDS_PER_SECOND = 300


def build_released() -> Path:
    source, target = WORK / f"released-{RELEASED}", WORK / "released-target"
    if not source.exists():
        subprocess.run(["git", "worktree", "add", "--detach", source, RELEASED], cwd=REPOSITORY, check=True)
    subprocess.run(
        ["cargo", "build", "--locked", "--bin", "corelane"],
        cwd=source, env={**os.environ, "CARGO_TARGET_DIR": str(target)}, check=True,
    )
    return target / "debug" / "corelane"


@pytest.fixture
def released_cluster(tmp_path, cluster_toolbox, monkeypatch, full):
    if not full and "CORELANE_BEFORE" not in os.environ:
        pytest.skip("it builds the last release: --full")
    program = Path(os.environ.get("CORELANE_BEFORE") or build_released())
    monkeypatch.setitem(KINDS, "released", type("ReleasedBroker", (CorelaneBroker,), {"binary": program}))
    cluster = Cluster(tmp_path, ["released"] * 3, cluster_toolbox)
    try:
        yield cluster.start()
    finally:
        cluster.end()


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
