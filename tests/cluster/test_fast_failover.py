"""Is a killed node replaced, and its next process taken in, without any timeout? The simulator checks the times."""

import re
import subprocess
from itertools import count

import pytest

from harness.batch import small
from harness.broker import Corelane
from harness.session import Session
from harness.waiting import until

# Neither these timeouts nor the limit of silence can end before a test gives up.
DAY_MS = 86_400_000
ENDLESS = {"controller.quorum.fetch.timeout.ms": DAY_MS, "broker.session.timeout.ms": DAY_MS}
OLD_SESSION = "the controllers still have a session"


def await_watches(cluster):
    """Only a node that has answered a ping gives evidence. The others connect when it registers."""
    cluster.await_isr("orders", *cluster.brokers)
    cluster.settle()


def has_pinged(controller, broker):
    """A dedicated controller connects to a broker only to watch it, within 100 ms of the unfencing."""
    ports = " or ".join(f"dport = {port}" for port in re.findall(r":\d+", broker.settings["listeners"]))
    sockets = subprocess.check_output(["ss", "--tcp", "--info", "--processes", "--oneline", ports], text=True)
    return any(f"pid={controller.process.pid}," in line and "bytes_received" in line for line in sockets.splitlines())


def produce(cluster, *leaders):
    with Session(cluster.await_leader("orders", *leaders).address) as session:
        assert session.produce("orders", small(b"value")).error == 0


def test_killed_nodes_are_replaced_and_return(quorum_with):
    cluster = quorum_with(settings=ENDLESS).start()
    cluster.create_topic("orders", [1, 2, 3], min_insync_replicas=2)
    for is_active in (True, False):
        active = cluster.active().node_id
        lost = next(number for number in cluster.brokers if (number == active) == is_active)
        others = sorted(cluster.brokers.keys() - {lost})
        await_watches(cluster)
        cluster.elect("orders", lost, *others)
        cluster.kill(lost)
        produce(cluster, *others)
        cluster.start_nodes(lost)
    cluster.brokers[1].stop()
    cluster.start_nodes(1)
    cluster.await_equal_logs("orders")


@pytest.mark.full_only
def test_a_paused_leader_keeps_only_its_partition_with_acks_1(quorum_with):
    cluster = quorum_with(settings={"broker.session.timeout.ms": 27_000}).start()
    leader = cluster.active().node_id
    others = sorted(cluster.brokers.keys() - {leader})
    for topic in ("orders", "events"):
        cluster.create_topic(topic, [leader, *others])
    await_watches(cluster)
    with Session(cluster.brokers[leader].address) as session:
        assert session.produce("events", small(b"value"), acks=1).error == 0
    cluster.pause(leader)
    produce(cluster, *others)
    assert cluster.partition("events", told_by=cluster.brokers[others[0]]).leader_id == leader
    cluster.resume(leader)
    cluster.await_isr("orders", *cluster.brokers)


@pytest.mark.full_only
@pytest.mark.parametrize("kind", ["corelane", "kafka"])
def test_dedicated_controllers_replace_a_killed_broker(quorum_with, kind):
    cluster = quorum_with(is_combined=False, brokers=[kind, "corelane"], settings=ENDLESS).start()
    lost, other = sorted(cluster.brokers)
    cluster.create_topic("orders", [lost, other])
    until("the broker is watched", lambda: has_pinged(cluster.active(), cluster.brokers[lost]))
    cluster.kill(lost)
    produce(cluster, other)
    cluster.start_broker(lost)
    cluster.await_isr("orders", lost, other)


@pytest.mark.full_only
def test_the_setting_leaves_only_the_session(quorum_with):
    cluster = quorum_with(settings=ENDLESS | {"corelane.fast.failover.enable": "false"}).start()
    active = cluster.active().node_id
    lost, other = sorted(cluster.brokers.keys() - {active})
    cluster.create_topic("orders", [lost, other, active])
    await_watches(cluster)
    cluster.kill(lost)
    cluster.spawn(cluster.brokers[lost])
    until("the new process is refused", lambda: OLD_SESSION in cluster.brokers[lost].log_path.read_text())
    assert cluster.partition("orders", told_by=cluster.brokers[active]).leader_id == lost


@pytest.mark.full_only
def test_our_producer_keeps_its_order_when_a_paused_leader_is_replaced(quorum_with):
    """A prompt tells it of the new leader while the old one still has its batches."""
    cluster = quorum_with().start()
    cluster.create_topic("orders", [3, 2, 1], [2, 3, 1])
    command = [Corelane.binary, "produce", "-b", cluster.address, "--topic", "orders", "--key-separator", ":"]
    keys = count()
    with subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0) as producer:
        def feed():
            producer.stdin.write("".join(f"{next(keys)}:value\n" for _ in range(10)).encode())
            return len(cluster.log(2, "orders", 1))

        def feed_some():
            before = feed()
            until("records arrive", lambda: feed() > before + 5_000)

        try:
            feed_some()
            cluster.pause(3)
            feed()
            cluster.await_leader("orders", 2)
            # One more batch meets the prompt. Five on the old connection would keep the next one back anyway.
            before = len(cluster.log(2, "orders", 1))
            feed()
            until("the refused batch arrives", lambda: len(cluster.log(2, "orders", 1)) > before)
            feed_some()
            cluster.resume(3)
            producer.stdin.close()
            assert producer.wait(120) == 0
        finally:
            producer.kill()
