"""Does a rolling restart stop at the first node that loses protection, cannot start, or cannot be reached?"""

import signal
import socket
import time

import pytest

from cluster.test_findings import report
from cluster.test_forming import AUTHORIZER, corelane
from cluster.test_restart import PATIENT, form, leaders, read_until, refusal, running, starts
from harness.broker import Corelane, free_port
from harness.waiting import until, until_equal
from tiered.logs import TIERED_TOPIC, Log, tiered_settings

ASKS_KAFKA = False
ACLS = f"authorizer.class.name={AUTHORIZER}\nallow.everyone.if.no.acl.found=true\n"


def restart(cluster, *flags):
    done = corelane("cluster", "restart", *flags, "-b", cluster.brokers[1].address)
    assert done.returncode == 0, done
    return done.stderr


def advertise_wrong_port(machines):
    for machine in machines.all:
        machine.file.write_text(f"advertised.listeners=PLAINTEXT://{machine.host}:{free_port()}\n")


def test_a_node_keeps_running_unless_its_start_would_work_and_keep_its_protection(machines):
    cluster = form(machines, Corelane.binary, **PATIENT)
    node = cluster.brokers[2]
    node.file.write_text(f"{ACLS}first.typo=1\ncorelane.console.address={node.host}:{free_port()}\n")
    notices = restart(cluster, "--node=2")
    assert "first.typo" in notices and "password" not in notices

    with socket.create_server((node.host, 0)) as taken:
        node.file.write_text(f"{ACLS}corelane.admin.address={node.host}:{taken.getsockname()[1]}\n")
        assert "change corelane.admin.address" in refusal(cluster, "restart")
    node.file.write_text("first.typo=1\n" + ACLS.replace("authorizer.class", "authoriser.class"))
    output = refusal(cluster, "restart")
    assert "no ACLs" in output and "authoriser.class.name" in output and "first.typo" not in output
    assert starts(cluster) == [1, 2, 1]

    notices = restart(cluster, "--node=2", "--allow-less-protection")
    assert "no ACLs" in notices and "authoriser.class.name" in notices and "first.typo" not in notices


def test_a_wrong_address_reaches_one_node(machines, full):
    cluster = form(machines, Corelane.binary, **PATIENT)
    advertise_wrong_port(machines)
    assert "the restart stops after node 2" in refusal(cluster, "restart")
    assert starts(cluster) == [1, 2, 1]
    until_equal(lambda: leaders(cluster), [1, 2, 3])
    until("the report says so", lambda: "has failed at node 2" in str(report(cluster.brokers[1])["findings"]))
    if full:
        cluster.brokers[2].file.write_text("num.partitions=many\n")
        assert "node 2 does not restart" in refusal(cluster, "restart")
        advertise_wrong_port(machines)
        assert "the restart stops after node 2" in refusal(cluster, "restart")
        for machine in machines.all:
            machine.file.write_text("")
        restart(cluster)
        until_equal(lambda: starts(cluster), [2, 4, 2])


@pytest.mark.full_only
def test_a_wrong_inter_broker_address_is_corrected_by_hand(machines):
    cluster = form(machines, Corelane.binary, **PATIENT)
    node = cluster.brokers[2]
    node.file.write_text(f"advertised.listeners=INTERNAL://{node.host}:{free_port()}\n")
    assert "after node 2: listener INTERNAL" in refusal(cluster, "restart")
    cluster.await_isr("t", 2, index=1)
    node.file.write_text("")
    node.stop()
    node.start()
    cluster.await_isr("t", 1, 2, 3, index=1)
    assert starts(cluster) == [1, 3, 1]


@pytest.mark.full_only
def test_each_listener_that_answered_is_probed_and_no_other(machines):
    cluster = form(machines, Corelane.binary, **PATIENT)
    node = cluster.brokers[2]
    listeners = (
        f"listeners=PLAINTEXT://{node.address},OTHER://{node.host}:{free_port()}\n"
        "listener.security.protocol.map=OTHER:PLAINTEXT\n"
    )
    node.file.write_text(listeners)
    restart(cluster, "--node=2")
    node.file.write_text(f"{listeners}advertised.listeners=OTHER://{cluster.brokers[3].address}\n")
    assert "listener OTHER" in refusal(cluster, "restart")
    node.file.write_text(f"{listeners}advertised.listeners=OTHER://{node.host}:{free_port()}\n")
    restart(cluster, "--node=2", "--skip-probes")
    restart(cluster, "--node=2")


@pytest.mark.full_only
def test_followers_must_fetch_from_the_restarted_node(machines):
    cluster = form(machines, Corelane.binary, **PATIENT)
    node = cluster.brokers[2]
    with socket.create_server((node.host, 0)) as silent:
        node.file.write_text(f"advertised.listeners=INTERNAL://{node.host}:{silent.getsockname()[1]}\n")
        assert "followers on 1,3 do not fetch" in refusal(cluster, "restart")
    assert starts(cluster) == [1, 2, 1]


@pytest.mark.full_only
def test_the_pause_outlasts_the_terminal_and_a_crash_in_it_stops_the_restart(machines):
    cluster = form(machines, Corelane.binary)
    with running(cluster.address, "restart", "--pause=5s", "--node=2,3") as command:
        read_until(command, "Pausing")
        began = time.monotonic()
        command.stdout.close()
        command.send_signal(signal.SIGHUP)
        assert command.wait() == 0
        assert time.monotonic() - began > 4
    until_equal(lambda: starts(cluster), [1, 2, 2])
    with running(cluster.address, "restart", "--pause=1h", "--node=2,3") as command:
        node = cluster.brokers[int(read_until(command, r"Node (\d) has restarted")[1])]
        node.kill()
        node.start()
        read_until(command, f"the restart stops after node {node.node_id}")
    assert sorted(starts(cluster)) == [1, 2, 4]


@pytest.mark.full_only
def test_without_a_command_the_controller_goes_on_until_an_address_changes(machines):
    cluster = form(machines, Corelane.binary, **PATIENT)
    advertise_wrong_port(machines)
    cluster.brokers[2].file.write_text("")
    with running(cluster.address, "restart") as command:
        read_until(command, "It goes on if this command ends")
    until("node 2 restarts", lambda: starts(cluster)[1] == 2)
    until("node 3 restarts", lambda: starts(cluster) == [1, 2, 2])
    # Longer than the controller waits for a command.
    time.sleep(20)
    assert "the restart stops after node 3" in refusal(cluster, "restart")
    assert starts(cluster) == [1, 2, 2]


@pytest.mark.full_only
def test_a_manual_restart_stops_after_a_loss_of_protection(machines):
    cluster = form(machines, Corelane.binary, **PATIENT)
    node = cluster.brokers[2]
    node.file.write_text(ACLS)
    restart(cluster, "--node=2")
    node.file.write_text("")
    with running(cluster.address, "restart", "--manual") as command:
        read_until(command, "Restart node 2 now")
        node.stop()
        node.start()
        read_until(command, "the restart stops after node 2: it has lost protection")
        assert command.wait() == 1


def test_a_restart_stops_at_the_first_node_with_another_store(machines, tmp_path):
    (store := tmp_path / "store").mkdir()
    cluster = form(machines, Corelane.binary, **PATIENT | tiered_settings(store))
    cluster.place_topic("tiered", [1, 2, 3], **TIERED_TOPIC)
    log = Log(cluster.brokers[1], "tiered")
    end = log.fill(3)
    log.await_tiered()
    for node in cluster.brokers.values():
        node.file.write_text("rsm.config.key.prefix=prod/\n")
    assert "nor this cluster's segments" in refusal(cluster, "restart")
    assert starts(cluster) == [1, 1, 1]
    log.check(0, end)


@pytest.mark.full_only
def test_a_manual_restart_stops_after_a_node_with_another_store(machines, tmp_path):
    (store := tmp_path / "store").mkdir()
    cluster = form(machines, Corelane.binary, **PATIENT | tiered_settings(store))
    cluster.place_topic("tiered", [1, 2, 3], **TIERED_TOPIC)
    log = Log(cluster.brokers[1], "tiered")
    log.fill(3)
    log.await_tiered()
    node = cluster.brokers[2]
    node.file.write_text("rsm.config.key.prefix=prod/\n")
    with running(cluster.address, "restart", "--manual") as command:
        read_until(command, "Restart node 2 now")
        node.stop()
        node.start()
        read_until(command, "it cannot use the remote store: neither the marker object")
        assert command.wait() == 1
