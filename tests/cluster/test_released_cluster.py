"""Does a cluster of data format 3 (commit f29572a) open whole? The expected values are those that this release read."""

import json
import socket
import tarfile
from functools import partial

import pytest

from cluster.test_forming import corelane
from directory.test_released import GROUPS, RELEASED, groups, records, transactional_ids
from harness.broker import RELEASED_PORTS, Broker, Corelane
from harness.stored_settings import check_and_delete_settings, store_settings
from harness.waiting import until

TRANSACTIONAL_IDS = {"copier-1": 2002, "copier-2": 2, "etl.nightly": 2004, "payments": 1001, "t": 2003, "zz-top": 2005}
RECORDS = {
    ("events", 0): (335, 3549166314), ("events", 1): (347, 783565720), ("events", 2): (330, 1495206209),
    ("state", 0): (125, 590484572), ("state", 1): (125, 1023612027), ("strict", 0): (250, 2420139381),
}  # fmt: skip
# The short timers of `cluster local` would fence a node on a busy machine.
SETTINGS = {"log.retention.ms": -1, "broker.session.timeout.ms": 9_000, "controller.quorum.fetch.timeout.ms": 2_000}


class ReleasedNode(Broker):
    kind = "corelane"
    binary = Corelane.binary

    def __init__(self, root, node_id):
        super().__init__(root / f"node-{node_id}")
        self.port = RELEASED_PORTS[node_id - 1]

    def command(self):
        overrides = [f"--override={name}={value}" for name, value in {"log.dirs": self.directory, **SETTINGS}.items()]
        return [str(self.binary), "start", "--config", f"{self.directory}.properties", *overrides]


@pytest.fixture
def nodes(tmp_path):
    # These ports cannot be chosen, so no other program may listen there. A killed node's io_uring may for a moment.
    for port in RELEASED_PORTS:
        until(f"port {port} is free", partial(socket.create_server, ("127.0.0.1", port))).close()
    with tarfile.open(RELEASED / "f29572a-cluster.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")
    nodes = [ReleasedNode(tmp_path / "data", node_id) for node_id in (1, 2, 3)]
    yield nodes
    for node in nodes:
        if node.is_alive():
            node.kill()


def start(nodes):
    for node in nodes:
        node.spawn()
    for node in nodes:
        node.wait_until_ready()


def assert_whole(nodes):
    address = nodes[0].address
    until("all replicas are in sync", lambda: corelane("cluster", "status", "--check", "-b", address).returncode == 0)
    assert groups(address) == {group: {("events", 0): offset} for group, offset in GROUPS.items()}
    assert transactional_ids(address) == TRANSACTIONAL_IDS
    assert records(address) == RECORDS
    jobs = json.loads(corelane("groups", "describe", "workers", "--json", "-b", address).stdout)
    assert (jobs["topic"], jobs["lag"]) == ("jobs", 4)
    assert not any("unclean election" in node.log_path.read_text() for node in nodes)


def test_a_released_cluster_opens_whole(nodes):
    store_settings(*(node.directory for node in nodes))
    start(nodes)
    assert_whole(nodes)
    check_and_delete_settings(nodes[0].address, nodes[0].directory)


@pytest.mark.full_only
def test_its_voters_are_upgraded_one_at_a_time_and_go_back(nodes, format_5_program):
    for node in nodes:
        node.binary = format_5_program
    start(nodes)
    assert_whole(nodes)
    for program in (Corelane.binary, format_5_program):
        for node in nodes:
            node.stop()
            node.binary = program
            node.start()
            assert_whole(nodes)
