"""Does a single node listen only where it was told to serve clients?"""

import os
from pathlib import Path

import pytest

from harness.broker import free_port

ASKS_KAFKA = False
LISTENING = "0A"
pytestmark = pytest.mark.in_turn


def listening_ports(process_id):
    descriptors = Path(f"/proc/{process_id}/fd")
    sockets = {os.path.basename(os.path.realpath(descriptor)) for descriptor in descriptors.iterdir()}
    tables = Path(f"/proc/{process_id}/net").glob("tcp*")
    rows = [line.split() for table in tables for line in table.read_text().splitlines()[1:]]
    return {int(row[1][-4:], 16) for row in rows if row[3] == LISTENING and f"socket:[{row[9]}]" in sockets}


@pytest.mark.parametrize("names_a_controller", [False, True])
def test_no_controller_listener_is_opened(brokers, broker_kind, names_a_controller):
    broker = brokers.create(broker_kind)
    admin_port, controller = free_port(), f"127.0.0.1:{free_port()}"
    broker.settings["corelane.admin.address"] = f"127.0.0.1:{admin_port}"
    # As in the file that Apache Kafka ships.
    if names_a_controller:
        broker.settings |= {
            "process.roles": "broker,controller",
            "listeners": f"PLAINTEXT://{broker.address},CONTROLLER://{controller}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": controller,
        }
    broker.start()
    assert listening_ports(broker.process.pid) == {broker.port, admin_port}
