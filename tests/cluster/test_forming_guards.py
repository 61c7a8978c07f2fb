"""Do `--cluster`, `--join`, `grow` and `--recover-quorum` refuse steps that would cost records or access control?"""

import shutil
import signal
import textwrap

import pytest

from cluster.test_forming import AUTHORIZER, QUICK, await_values, corelane, create, refusal, write
from cluster.test_growing import TOPIC, settings
from harness.connection import Connection
from harness.waiting import until, until_equal


def cluster(machine, *arguments):
    return corelane("cluster", *arguments, "-b", machine.address)


def create_on(machine, topic, *brokers):
    with Connection(machine.address) as connection:
        asked = [{"name": topic, "assignments": [{"index": 0, "broker_ids": list(brokers)}]}]
        assert connection.call("CreateTopics", 7, topics=asked).topics[0].error == 0


def retention(machine):
    return settings(machine, TOPIC, "kept").get("retention.ms", [None])[0]


def test_a_newcomer_keeps_records_as_long_as_the_cluster_does(machines, tmp_path):
    first = machines.add({"log.retention.ms": -1, **QUICK})
    first.found()
    create(first.address, "kept")
    # The join file was pasted on Windows, and the settings come from Kafka's sample.
    pasted = tmp_path / "pasted.key"
    pasted.write_text(textwrap.indent(first.join_file.read_text(), "  "), encoding="utf-16", newline="\r\n")
    first.join_file = pasted
    second = machines.add(QUICK)
    second.settings["controller.quorum.bootstrap.servers"] = second.controller_address
    second.join(first)
    assert "takes log.retention.ms=-1" in second.output()
    until_equal(lambda: retention(second), "-1")
    second.stop()
    second.settings["log.retention.hours"] = 1
    second.start()
    until_equal(lambda: retention(second), "3600000")


def test_grow_copies_no_topic_that_could_lose_records_by_it(machines):
    first, second, third = machines.add(), machines.add(), machines.add({"log.retention.hours": 1})
    first.found()
    create(first.address, "kept")
    second.join(first)
    third.join(first)

    def alter(changes: str, name: str, value: str) -> None:
        assert corelane("configs", "alter", "-t", "kept", "--add-config", changes, "-b", first.address).returncode == 0
        until_equal(lambda: {settings(it, TOPIC, "kept")[name][0] for it in machines.all}, {value})

    unclean = "unclean.leader.election.enable"
    assert "retention.ms=604800000 on broker 1, and 3600000 on broker 3" in cluster(first, "grow").stderr
    alter(f"retention.ms=-1,{unclean}=true", unclean, "true")
    assert "could lead and erase kept" in cluster(first, "grow").stderr
    assert not (third.directory / "kept-0").exists()
    alter(f"{unclean}=false", unclean, "false")
    assert "Done. " in cluster(first, "grow").stdout


def test_a_newcomer_needs_the_listeners_and_the_authorizer_of_the_cluster(machines):
    first, other = machines.add(), machines.add()
    protocols = "listener.security.protocol.map"
    first.settings = {"listeners": f"APPS://{first.address}", protocols: "APPS:PLAINTEXT"}
    first.settings["authorizer.class.name"] = AUTHORIZER
    first.found()
    joining = other.joining_flags(first)
    assert "a listener APPS with the protocol PLAINTEXT" in refusal(other, *joining)
    listener = (f"--override=listeners=APPS://{other.address}", f"--override={protocols}=APPS:PLAINTEXT")
    assert "have authorizer.class.name" in refusal(other, *joining, *listener)
    assert not (other.directory / "meta.properties").exists()
    first.stop()
    assert "your settings lack it" in refusal(first)


def test_later_settings_neither_found_the_cluster_again_nor_open_it(machines, tmp_path):
    first = machines.add()
    new_disk_first = (*first.founding_flags(), f"--override=log.dirs={tmp_path / 'new'},{first.directory}")
    first.start().stop()
    assert "has no metadata log" in refusal(first, *new_disk_first)
    first.found()
    first.stop()
    assert "no longer its first data directory" in refusal(first, *new_disk_first)
    (sample := tmp_path / "server.properties").write_text("listener.security.protocol.map=CONTROLLER:PLAINTEXT\n")
    assert "CONTROLLER without a login" in refusal(first, "--config", sample)


@pytest.mark.full_only
def test_a_voter_that_has_just_died_is_not_counted_or_silently_replaced(machines):
    first, _, third = machines.form()
    third.kill()
    assert "no majority" in cluster(first, "quorum", "remove-controller", "--id", 2).stderr
    shutil.rmtree(third.directory)
    assert "node 3 is a voter at this address" in refusal(third, *third.joining_flags(first))


@pytest.mark.full_only
def test_commands_and_newcomers_pass_a_silent_leader(machines):
    first, second, _ = machines.form()
    first.process.send_signal(signal.SIGSTOP)
    newcomer = machines.add()
    newcomer.spawn_join(second)
    status = corelane("cluster", "status", "-b", f"{first.address},{second.address}")
    assert "Voter 1 is away" in status.stdout, status
    newcomer.wait_until_ready()


@pytest.mark.full_only
@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_the_recovery_of_a_quorum_keeps_the_records_of_the_survivor(machines, ending):
    survivor, *lost = machines.form(settings=QUICK)
    topics = [f"topic-{number}" for number in range(6)]
    for topic in topics:
        create(survivor.address, topic)
    assert cluster(survivor, "grow").returncode == 0
    for topic in topics:
        write(survivor.address, topic, b"kept")
    observer = machines.add(QUICK)
    observer.join(survivor)
    until("its join has ended", lambda: "stays a broker" in observer.output())
    create_on(observer, "own", 4)
    write(survivor.address, "own", b"kept")
    getattr(survivor, ending)()
    for machine in (*lost, observer):
        machine.kill()

    survivor.flags = ["--recover-quorum"]
    survivor.start()
    for path in (observer.directory / "__cluster_metadata-0").iterdir():
        path.unlink()
    assert "remove .corelane_controller" in refusal(observer)
    (observer.directory / ".corelane_controller").unlink()
    observer.start()
    await_values(observer.address, "own", {b"kept"})
    empty = [machines.add({"node.id": number, **QUICK}) for number in (2, 3)]
    assert "cluster elect --unclean" in refusal(empty[0], *empty[0].joining_flags(survivor), "--override=node.id=2")
    assert "Partitions without a leader: 6" in cluster(survivor, "status").stderr
    assert cluster(survivor, "elect", "--unclean").stdout == "Partitions with a new leader: 6\n"
    for machine in empty:
        machine.join(survivor)
    survivor.await_voters(3)

    until("all replicas are in sync", lambda: "All replicas are in sync" in cluster(observer, "status").stdout)
    assert cluster(survivor, "elect").returncode == 0
    survivor.stop()
    assert "recovered the quorum already" in refusal(survivor, "--recover-quorum")
    for topic in topics:
        write(empty[0].address, topic, b"later")
        await_values(empty[0].address, topic, {b"kept", b"later"})
    survivor.start()
    assert survivor.voters() == [1, 2, 3]


@pytest.mark.full_only
def test_an_empty_node_waits_for_the_replica_that_is_down(machines):
    first, _, third, fourth = machines.form(4, QUICK)
    create_on(first, "pair", 4, 3)
    write(first.address, "pair", b"kept")
    third.kill()
    until("broker 3 is fenced", lambda: "fenced" in cluster(first, "status").stdout)
    fourth.kill()
    empty = machines.add({"node.id": 4, **QUICK})
    assert "as in topic pair" in refusal(empty, *empty.joining_flags(first), "--override=node.id=4")
    third.start()
    assert cluster(first, "elect", "--unclean").returncode == 0
    empty.join(first)
    await_values(first.address, "pair", {b"kept"})
