"""The first experience: `corelane cluster local`, `corelane start --cluster` and `corelane start --join`."""

import os
import re
import signal
import socket
import ssl
import stat
import subprocess
from pathlib import Path

import pytest

from crash.check import assert_nothing_lost, consume_all, read_acknowledged
from crash.test_kill import Load
from harness.batch import decode_all, small
from harness.broker import Corelane, free_port
from harness.connection import Connection
from harness.forming import LocalCluster, Machine, Machines
from harness.session import Session, begin_coordinating, until_ready
from harness.topics import by_leader
from harness.waiting import until
from harness.web import Registry, console_login

# A killed node registers again only after its session.
QUICK = {"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 500}
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


@pytest.fixture
def local(tmp_path):
    cluster = LocalCluster(tmp_path / "local")
    yield cluster
    cluster.end()


def corelane(*arguments: object) -> subprocess.CompletedProcess:
    command = [str(Corelane.binary), *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def pkcs12(*arguments: object) -> None:
    subprocess.run(["openssl", "pkcs12", *map(str, arguments)], check=True)


def refusal(machine: Machine, *flags: object) -> str:
    """The error of a start that must fail."""
    ended = corelane("start", "--cores", 1, "--override", f"log.dirs={machine.directory}", *flags)
    assert ended.returncode != 0, ended
    return ended.stderr


def create(address: str, topic: str) -> int:
    """Creates a topic with the cluster's defaults, and returns its number of replicas."""
    with Connection(address) as connection:
        asked = [{"name": topic, "num_partitions": 1, "replication_factor": -1}]
        created = connection.call("CreateTopics", 7, topics=asked, timeout_ms=30_000).topics[0]
    assert created.error == 0, created
    return created.replication_factor


def at_leader(address: str, topic: str, ask):
    """The first answer without an error. The leader may be changing."""

    def attempt():
        try:
            leaders = by_leader(address, topic)
        except KeyError:
            return None
        for leader in leaders:
            with Session(leader) as session:
                answer = ask(session)
            return answer if answer.error == 0 else None
        return None

    return until(f"the leader of {topic} answers", attempt)


def write(address: str, topic: str, value: bytes) -> None:
    at_leader(address, topic, lambda session: session.produce(topic, small(value)))


def await_values(address: str, topic: str, values: set[bytes]) -> None:
    def read() -> set[bytes]:
        batches = decode_all(at_leader(address, topic, lambda session: session.fetch(topic, 0)).records)
        return {value for batch in batches for value in batch.values}

    until(f"{topic} has {values}", lambda: read() == values)


def remove_voter(through: Machine, node_id: int) -> None:
    removed = corelane("cluster", "quorum", "remove-controller", "--id", node_id, "-b", through.address)
    assert removed.returncode == 0, removed


def await_output(machine: Machine, text: str) -> None:
    until(f"{machine.host} prints {text}", lambda: text in machine.output())


def is_running(process_id: int) -> bool:
    try:
        return Path(f"/proc/{process_id}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


@pytest.mark.smoke
def test_a_local_cluster_survives_a_kill_and_keeps_its_data(local):
    local.start()
    assert create(local.address, "events") == 3
    describe = ("topics", "describe", "events", "-b", local.address)
    until("the topic needs two replicas in sync", lambda: "min.insync.replicas=2" in corelane(*describe).stdout)
    write(local.address, "events", b"before")

    local.await_line("Web console: +add --console")
    *others, victim = local.process_ids()
    assert int(local.await_line(r"Kill node 3: +kill -9 (\d+)")[1]) == victim
    os.kill(victim, signal.SIGKILL)
    local.await_line("node 3 has ended")
    write(local.address_of(2), "events", b"during")
    os.kill(int(local.await_line(r"Start it again: +kill -USR1 (\d+)")[1]), signal.SIGUSR1)
    restarted = int(local.await_line(r"node 3 is ready again, as process (\d+)")[1])

    # A terminal sends Ctrl-C to the whole process group.
    process, local.process = local.process, None
    os.killpg(process.pid, signal.SIGINT)
    assert process.wait(120) == 0
    assert not any(map(is_running, [restarted, *others]))
    assert len(list(local.directory.glob("node-?/.kafka_cleanshutdown"))) == 3

    local.directory = local.directory.rename(local.directory.with_name("moved"))
    local.start()
    await_values(local.address, "events", {b"before", b"during"})


def test_a_local_cluster_prints_the_login_of_its_console_at_each_start_of_node_1(local):
    def log_in(after: str) -> None:
        url, password = local.await_line(after + r"Web console: +(\S+) as admin, with the password (\S+)\n").groups()
        console_login(Registry(url), "admin", password)

    local.flags = ["--console", str(free_port())]
    local.start()
    log_in(after="")
    os.kill(local.process_ids()[0], signal.SIGKILL)
    local.await_line("node 1 has ended")
    local.process.send_signal(signal.SIGUSR1)
    log_in(after=r"node 1 is ready again.*\n")


@pytest.mark.smoke
def test_producers_lose_nothing_when_a_local_node_is_killed(local, tmp_path, request):
    local.start()
    assert corelane("topics", "create", "orders", "--partitions", 3, "-b", local.address).returncode == 0
    load = Load(local, tmp_path, {"orders": 3}, records_per_second=200)
    request.addfinalizer(load.end)
    # Other tests measure the time of a failover.
    load.next_ack_seconds_max = 60
    load.await_progress()
    os.kill(local.process_ids()[-1], signal.SIGKILL)
    local.await_line("node 3 has ended")
    wanted = len(load.path.read_bytes().splitlines()) + 600
    until("the producers go on", lambda: len(load.path.read_bytes().splitlines()) >= wanted)
    load.stop()
    assert_nothing_lost(read_acknowledged(load.path), consume_all(local.address, {"orders": 3}))


@pytest.mark.full_only
def test_every_node_knows_a_topic_once_the_command_has_created_it(local):
    local.start()
    for topic in map(str, range(10)):
        assert corelane("topics", "create", topic, "--partitions", 20, "-b", local.address).returncode == 0
        for node_id in (1, 2, 3):
            with Connection(local.address_of(node_id)) as connection:
                assert connection.call("DescribeTopicPartitions", 0, topics=[{"name": topic}]).topics[0].error == 0


@pytest.mark.full_only
def test_a_local_cluster_leaves_no_process_and_takes_no_foreign_directory(local, tmp_path):
    local.start()
    nodes = local.process_ids()
    assert "in use by another broker" in corelane(*local.command()[1:]).stderr
    assert all(map(is_running, nodes))
    assert f"created with --port {local.port}" in corelane(*local.command()[1:-1], free_port(5)).stderr
    assert "is not empty" in corelane("cluster", "local", "--directory", tmp_path, "--port", free_port(5)).stderr
    taken = corelane("cluster", "local", "--directory", tmp_path / "other", "--port", local.port)
    assert "--port" in taken.stderr and not (tmp_path / "other").exists()
    local.kill()
    until("the nodes have stopped", lambda: not any(map(is_running, nodes)))


def test_a_local_cluster_with_an_authorizer_needs_its_nodes_as_super_users(local):
    local.flags = [f"--override=authorizer.class.name={AUTHORIZER}", "--override=super.users=User:admin"]
    refused = corelane(*local.command()[1:])
    assert refused.returncode == 1 and "Add --override 'super.users=User:admin;User:ANONYMOUS'" in refused.stderr
    assert not list(local.directory.glob("*"))
    local.flags.append("--override=super.users=User:admin;User:ANONYMOUS")
    local.start()


@pytest.mark.full_only
def test_a_local_cluster_says_why_it_still_waits(local):
    local.start().stop()
    local.flags = [f"--override=authorizer.class.name={AUTHORIZER}"]
    local.spawn()
    local.await_line("corelane: still waiting for node 1")
    local.await_line("The nodes do not log in. Add --override super.users=User:ANONYMOUS")


def test_machines_form_a_cluster_one_at_a_time(machines):
    first, second, third, fourth = (machines.add(QUICK) for _ in range(4))
    first.found()
    assert f"corelane start --join {first.controller_address} --join-file join.key" in first.output()
    assert stat.S_IMODE(first.join_file.stat().st_mode) == 0o600
    assert stat.S_IMODE((first.directory / "node.p12").stat().st_mode) == 0o600
    assert "has no effect" not in first.output()
    assert create(first.address, "there") == 1
    with Session(first.address) as session:
        begin_coordinating(session)
        assert until_ready(lambda: session.call("InitProducerId", 4, transactional_id="t")).error == 0

    second.join(first)
    await_output(second, "becomes a voter when three nodes have caught up")
    assert first.voters() == [1]
    # The join goes on after a restart without flags.
    second.stop()
    second.start()
    third.join(second)
    first.await_voters(3)
    fourth.join(third)
    await_output(fourth, "stays a broker")
    assert [machine.node_id for machine in machines.all] == [1, 2, 3, 4]
    assert first.voters() == [1, 2, 3]

    assert create(fourth.address, "events") == 3
    write(fourth.address, "events", b"before")
    first.kill()
    write(fourth.address, "events", b"after")
    first.start()
    await_values(first.address, "events", {b"before", b"after"})


@pytest.mark.full_only
def test_machines_that_join_at_once_get_different_ids_and_three_votes(machines):
    first, *others = (machines.add() for _ in range(6))
    first.found()
    for machine in others:
        machine.spawn_join(first)
    for machine in others:
        machine.wait_until_ready()
    until("all joins have ended", lambda: all(re.search("is a voter|stays a broker", it.output()) for it in others))
    assert len({machine.node_id for machine in machines.all}) == 6
    assert not any("no longer know this registration" in machine.output() for machine in others)
    assert len(first.voters()) == 3


def test_the_internal_listeners_admit_members_only(machines, tmp_path):
    first = machines.add()
    first.found()
    for name in ("node", "ca"):
        pkcs12("-in", first.directory / f"{name}.p12", "-passin", "pass:changeit", "-nodes", "-out", tmp_path / name)

    def ask(port: int, key_store: Path | None) -> bytes:
        context = ssl.create_default_context(cafile=tmp_path / "ca")
        if key_store:
            context.load_cert_chain(key_store)
        with context.wrap_socket(socket.create_connection((first.host, port), 20), server_hostname=first.host) as tls:
            # ApiVersions 0 with the correlation id 7.
            tls.sendall(bytes.fromhex("0000000a 0012 0000 00000007 ffff"))
            return tls.recv(8)[4:]

    for port in (first.port + 1, first.port + 2):
        assert ask(port, tmp_path / "node") == bytes.fromhex("00000007")
        with pytest.raises((ssl.SSLError, ConnectionError)):
            ask(port, None)


@pytest.mark.full_only
def test_the_join_file_of_another_cluster_is_refused(machines):
    first, stranger, newcomer = (machines.add() for _ in range(3))
    first.found()
    stranger.found()
    flags = newcomer.joining_flags(first)
    flags[flags.index("--join-file") + 1] = str(stranger.join_file)
    assert "the join file of the same cluster" in refusal(newcomer, *flags)
    assert not (newcomer.directory / "meta.properties").exists()


def becomes_the_first_node(single: Machine, machines: Machines) -> None:
    single.start()
    create(single.address, "there")
    write(single.address, "there", b"old")
    with Session(single.address) as session:
        begin_coordinating(session)
    single.stop()

    single.binary = Corelane.binary
    single.found()
    second, third = machines.add(), machines.add()
    second.join(single)
    third.join(single)
    single.await_voters(3)
    await_values(third.address, "there", {b"old"})
    assert " 5 " in corelane("groups", "describe", "g", "-b", third.address).stdout


@pytest.mark.full_only
def test_a_single_node_with_its_own_settings_becomes_the_first_node(machines):
    single = machines.add({"node.id": 7})
    single.settings["listeners"] = f"PLAINTEXT://{single.address}"
    becomes_the_first_node(single, machines)
    assert single.voters() == [1, 2, 7]


def test_a_single_node_of_the_release_becomes_the_first_node(machines, released_program):
    single = machines.add()
    single.binary = released_program
    becomes_the_first_node(single, machines)


@pytest.mark.full_only
def test_a_removed_voter_stays_removed_and_a_newcomer_takes_its_seat(machines):
    first, _, third = machines.form()
    await_output(third, "is a voter")
    remove_voter(first, 3)
    third.stop()
    third.join(first)
    newcomer = machines.add()
    newcomer.join(first)
    first.await_voters(3)
    # Node 3 has the first turn, so it would have won.
    assert first.voters() == [1, 2, 4]


@pytest.mark.full_only
def test_a_replacement_with_the_id_of_a_dead_voter_gets_its_vote_and_its_replicas(machines):
    dead, second, _ = machines.form(settings=QUICK)
    create(second.address, "events")
    write(second.address, "events", b"kept")
    dead.kill()
    replacement = machines.add({"node.id": 1, **QUICK})
    second.voters()
    assert "remove its entry first" in refusal(replacement, *replacement.joining_flags(second), "--override=node.id=1")
    remove_voter(second, 1)
    replacement.join(second)
    second.await_voters(3)
    assert second.voters() == [1, 2, 3]
    log = replacement.directory / "events-0" / f"{0:020}.log"
    until("the replica is copied", lambda: b"kept" in log.read_bytes())


@pytest.mark.full_only
def test_a_newcomer_whose_id_is_taken_meanwhile_takes_another(machines):
    first, late, quick = (machines.add() for _ in range(3))
    first.found()
    # The broker refuses these cores, so the start ends after the id is stored.
    start = ["start", "--cores=9999", f"--override=log.dirs={late.directory}", *late.joining_flags(first)]
    assert "--cores asks for" in corelane(*start).stderr
    assert late.node_id == 2
    quick.join(first)
    late.start()
    first.await_voters(3)
    assert (quick.node_id, late.node_id) == (2, 3)


@pytest.mark.full_only
def test_members_pass_an_authorizer_beside_a_tls_listener_for_clients(machines, tmp_path):
    for machine in (machines.add() for _ in range(3)):
        tls = tmp_path / f"{machine.host}-tls"
        assert corelane("certificates", tls, "--host", machine.host).returncode == 0
        pkcs12("-export", "-in", tls / "broker.pem", "-passout", "pass:for-clients", "-out", tls / "broker.p12")
        machine.settings = {
            "listeners": f"PLAINTEXT://{machine.address},SSL://{machine.host}:{free_port()}",
            "ssl.keystore.type": "PKCS12",
            "ssl.keystore.location": tls / "broker.p12",
            "ssl.keystore.password": "for-clients",
            "authorizer.class.name": AUTHORIZER,
            "super.users": "User:ANONYMOUS",
        }
    first, *others = machines.all
    first.found()
    for machine in others:
        machine.join(first)
    first.await_voters(3)
    assert create(first.address, "events") == 3
    write(first.address, "events", b"replicated")


def test_mistakes_are_refused_before_anything_is_stored(machines, tmp_path):
    first, other = machines.add(), machines.add()
    first.found()
    founding, joining = other.founding_flags(), other.joining_flags(first)
    sample = tmp_path / "server.properties"
    sample.write_text("listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n")
    for flags, expected in [
        (["--join", first.controller_address], "--join-file"),
        (["--cluster", "0.0.0.0"], "one name or address"),
        (["--cluster", other.address], "without a port"),
        (["--cluster", first.host, "--port", first.port], "Choose the first with --port"),
        ([*founding, "--config", sample], "CONTROLLER without a login"),
        ([*founding, "--override", f"controller.quorum.voters=1@{other.controller_address}"], "fixes the voters"),
        (["--cluster", "192.0.2.1", f"--override=listeners=PLAINTEXT://{other.address}"], "machines cannot reach"),
        ([*founding, "--join-file", first.join_file], "use --join"),
        (["--join", first.controller_address, "--join-file", sample], "no join file"),
        ([*joining, "--override", "node.id=1"], "node 1 is a voter"),
    ]:
        assert expected in refusal(other, *flags), flags
        assert {path.name for path in other.directory.glob("*")} <= {".lock"}, flags

    other.start()
    assert "in use by another broker" in refusal(other, *founding)
    other.stop()
    assert "A node joins with an empty directory" in refusal(other, *joining)
    assert not (other.directory / "cluster.properties").exists()
    assert "belongs to node 1" in refusal(first, *joining)
