"""Limits on connections: how many there may be, how fast new ones may come, and that one address keeps no other out."""

import socket
import time

import pytest

from harness.barrier import settle
from harness.connection import Connection
from harness.waiting import until

HERE, OTHER, BUSY = "127.0.0.1", "127.0.0.2", "127.0.0.3"


class From(Connection):
    """A connection from one of the machine's own addresses."""

    def __init__(self, broker, source: str):
        self.socket = socket.create_connection(("127.0.0.1", broker.port), 20, source_address=(source, 0))
        self.client_id = "raw"
        self.next_correlation_id = 1

    def is_served(self) -> bool:
        try:
            return self.call("ApiVersions", 0).error == 0
        except (EOFError, ConnectionError):
            return False


@pytest.fixture
def opened():
    """Connections that end with the test."""
    connections: list[From] = []
    yield connections
    for connection in connections:
        connection.socket.close()


def come(opened: list, broker, source: str, times: int = 1) -> list[bool]:
    """Opens connections one after the other, and asks on each."""
    came = [From(broker, source) for _ in range(times)]
    opened += came
    return [connection.is_served() for connection in came]


def set_quota(broker, address: str, rate: float) -> None:
    entry = {"entity": [{"type": "ip", "name": address}], "ops": [{"key": "connection_creation_rate", "value": rate}]}
    with Connection(broker.address) as connection:
        assert connection.call("AlterClientQuotas", 1, entries=[entry]).entries[0].error == 0
    settle(broker)


@pytest.mark.alone
def test_an_address_has_its_limit_and_its_quota(brokers, broker_kind, opened):
    settings = {"max.connections.per.ip": 30, "max.connections.per.ip.overrides": f"{OTHER}:2"}
    broker = brokers.create(broker_kind, **settings).start()
    assert come(opened, broker, OTHER, 4) == [True, True, False, False]
    opened[0].socket.close()
    until("there is room again", lambda: come(opened, broker, OTHER) == [True])
    assert come(opened, broker, HERE) == [True]
    # A window brings twenty. Those that come then are kept waiting, and are not served.
    set_quota(broker, BUSY, 2)
    assert come(opened, broker, BUSY, 20) == [True] * 20
    begun = time.monotonic()
    assert come(opened, broker, BUSY) == [False]
    assert 0.2 < time.monotonic() - begun < 1.5
    assert come(opened, broker, HERE) == [True]


def test_a_full_node_serves_the_next_connection_when_one_ends(brokers, broker_kind, opened):
    broker = brokers.create(broker_kind).start()
    values = [{"name": "max.connections", "operation": 0, "value": "3"}]
    with Connection(broker.address) as connection:
        limit = {"type": 4, "name": "", "configs": values}
        assert connection.call("IncrementalAlterConfigs", 1, resources=[limit]).results[0].error == 0
    settle(broker)
    assert come(opened, broker, HERE, 3) == [True] * 3
    late = From(broker, OTHER)
    opened.append(late)
    asked = late.send("ApiVersions", 0)
    late.expect_silence(0.5)
    opened[0].socket.close()
    late.socket.settimeout(20)
    assert late.receive("ApiVersions", 0, asked).error == 0
