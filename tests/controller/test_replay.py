"""Do Kafka's controllers replay the logs that ours writes in simulated clusters with faults?"""

import itertools
import os
import shutil
import subprocess

import pytest

from harness.links import NoLinks
from harness.newest_kafka import NewestController
from harness.nodes import CorelaneController, KafkaController
from harness.paths import KAFKA

pytestmark = pytest.mark.full_only

SEEDS = 4
SIMULATED_NODE_ID = 3000
SIMULATION_SECONDS_MAX = 1_800


@pytest.fixture(scope="module")
def directories(tmp_path_factory):
    root = tmp_path_factory.mktemp("simulated")
    tests = ["cluster::brokers_with_faults_drawn_from_seeds", "cluster::busy_brokers_with_faults_drawn_from_seeds"]
    subprocess.run(
        ["cargo", "test", "--workspace", "--test", "simulation", "--", "--exact", *tests],
        env=os.environ | {"CORELANE_SIMULATION_SEEDS": str(SEEDS), "CORELANE_SIMULATION_CONTROLLERS": str(root)},
        cwd=KAFKA, check=True, timeout=SIMULATION_SECONDS_MAX,
    )
    found = sorted(root.iterdir())
    assert len(found) == SEEDS * len(tests)
    return found


def run_until_active(kind, directory):
    """Returns its output."""
    controller = kind(directory, NoLinks(), False, {})
    controller.node_id = SIMULATED_NODE_ID
    controller.write_properties()
    controller.log_path.unlink(missing_ok=True)
    try:
        controller.start()
        controller.stop()
    finally:
        if controller.is_alive():
            controller.kill()
    return controller.log_path.read_text()


@pytest.mark.parametrize("kind", [KafkaController, NewestController])
def test_the_logs_are_replayed_without_an_error(directories, kind, tmp_path):
    for simulated in directories:
        directory = shutil.copytree(simulated, tmp_path / simulated.name)
        # Our controller replaces the voter's simulated address, which Kafka would connect to, by one on loopback.
        run_until_active(CorelaneController, directory)
        lines = run_until_active(kind, directory).splitlines()
        # Kafka logs an error for each request that comes before it is active.
        logged = [line for line, cause in itertools.pairwise([*lines, ""]) if "NotControllerException" not in cause]
        assert not [line for line in logged if "ERROR" in line or "FATAL" in line]
