"""Do Kafka's controllers replay the logs that ours writes in simulated clusters and quorums with faults?"""

import itertools
import os
import re
import shutil
import subprocess
from contextlib import closing

import pytest

from harness.links import NoLinks
from harness.network import Network
from harness.newest_kafka import NewestController
from harness.nodes import CorelaneController, KafkaController
from harness.paths import KAFKA

pytestmark = pytest.mark.full_only

# Each simulation, with the number of its seeds. Those of the quorum run each scenario with static and dynamic voters.
SEEDS = {
    "cluster::brokers_with_faults_drawn_from_seeds": 4,
    "cluster::busy_brokers_with_faults_drawn_from_seeds": 4,
    "quorum::voters_with_faults_drawn_from_seeds": 18,
}
SIMULATION_SECONDS_MAX = 1_800


@pytest.fixture(scope="module", params=SEEDS)
def directories(request, tmp_path_factory):
    root, seeds = tmp_path_factory.mktemp("simulated"), SEEDS[request.param]
    cargo = ["cargo", "test", "--workspace", "--profile", "wide", "--test", "simulation"]
    subprocess.run(
        [*cargo, "--", "--include-ignored", "--exact", request.param],
        env=os.environ | {"CORELANE_SIMULATION_SEEDS": str(seeds), "CORELANE_SIMULATION_CONTROLLERS": str(root)},
        cwd=KAFKA, check=True, timeout=SIMULATION_SECONDS_MAX,
    )
    found = sorted(root.iterdir())
    assert len(found) == seeds
    return found


def run_until_active(kind, directory, *start_options):
    """Returns its output."""
    controller = kind(directory, NoLinks(), False, {})
    controller.start_options = list(start_options)
    controller.node_id = int(re.search(r"node\.id=(\d+)", (directory / "meta.properties").read_text())[1])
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
        # Our controller replaces the simulated voters, which Kafka would connect to, by itself on loopback.
        # It asks them first, so it gets a network in which their addresses lead nowhere.
        with closing(Network()) as network:
            network.add_hosts([])
            run_until_active(CorelaneController, directory, "--recover-quorum")
        lines = run_until_active(kind, directory).splitlines()
        # Kafka logs an error for each request that comes before it is active.
        logged = [line for line, cause in itertools.pairwise([*lines, ""]) if "NotControllerException" not in cause]
        assert not [line for line in logged if "ERROR" in line or "FATAL" in line]
