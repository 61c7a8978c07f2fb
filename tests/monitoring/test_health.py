"""What load balancers, Kubernetes and Strimzi ask a broker."""

import json

import pytest

from harness.broker import free_port
from harness.monitoring import ask
from harness.topics import create_topic
from harness.waiting import until

# Opening them takes long enough to be seen.
PARTITIONS = 1_500


@pytest.fixture
def port() -> int:
    return free_port()


def start(brokers, port: int, address: str = "localhost"):
    return brokers.create("corelane-2", **{"corelane.admin.address": f"{address}:{port}"}).start()


def test_a_broker_that_serves_is_alive_and_ready(brokers, port):
    start(brokers, port)
    until("the broker is ready", lambda: ask(port, "/readyz")[0] == 200)
    assert json.loads(ask(port, "/readyz")[1]) == {"status": "running", "logs_left": 0}
    assert ask(port, "/healthz")[0] == 200
    assert ask(port, "/v1/ready/")[0] == 204
    assert json.loads(ask(port, "/v1/broker-state")[1]) == {"brokerState": 3}
    assert ask(port, "/elsewhere")[0] == 404


def logs_left_in_a_recovery(broker, port) -> list[int]:
    """A broker that recovers is not ready. It is alive: whoever restarts it has it begin anew."""
    broker.kill()
    broker.spawn()
    seen = []
    while not seen or seen[-1][0] != 200:
        try:
            alive, ready = ask(port, "/healthz"), ask(port, "/readyz")
        except OSError:
            assert not seen, "it had answered before"
            continue
        assert alive[0] == 200, alive
        seen.append((ready[0], json.loads(ready[1])))
    assert {status for status, answer in seen if answer["status"] != "running"} == {503}
    left = [answer["logs_left"] for status, answer in seen if answer["status"] == "opening logs"]
    # The shards begin at the same time, and one may be heard first.
    return left[left.index(max(left)):] if left else []


def test_a_recovery_is_told_with_its_progress(brokers, port):
    broker = start(brokers, port)
    create_topic(broker, "many", PARTITIONS)
    # The port asks the shards at intervals. A release build may be done before it has asked twice.
    for _ in range(5):
        left = logs_left_in_a_recovery(broker, port)
        if len(set(left)) > 1:
            break
    assert PARTITIONS >= left[0] > left[-1] and left == sorted(left, reverse=True), left


def test_foreign_web_pages_are_refused_on_localhost(brokers, port):
    """A page can have its own name resolve to 127.0.0.1. The browser then asks here in that name."""
    start(brokers, port)
    for path in ["/readyz", "/metrics"]:
        assert ask(port, path, host="evil.example")[0] == 403
        assert ask(port, path, host=f"localhost:{port}")[0] != 403


def test_an_address_in_use_is_named(brokers, port):
    start(brokers, port)
    second = brokers.create("corelane-1", **{"corelane.admin.address": f"localhost:{port}"})
    with pytest.raises(AssertionError, match=r"corelane\.admin\.address"):
        second.start()
