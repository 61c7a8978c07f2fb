"""`corelane cluster balance` with skewed traffic, unequal disks, excluded topics, and plans that it must refuse."""

import json
import re
import shutil
import subprocess
import threading
from collections import Counter
from contextlib import ExitStack, contextmanager

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cluster.test_balancing import STEADY, active, run, shares
from cluster.test_forming import corelane
from console.browser import Tab, chromium
from console.site import PASSWORD
from harness.broker import Corelane
from harness.connection import Connection
from harness.machine import SmallDisk
from harness.waiting import CHANGE_SECONDS_MAX, until, until_equal
from harness.web import served

MIB = 1 << 20
RECORD_BYTES = 16_384
CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qg"
BALANCE = ("cluster", "balance")


@pytest.fixture
def disks(tmp_path):
    """Gives a machine a disk for each size in MiB, and returns their paths as this process sees them."""

    def mount(machine, *sizes):
        home = SmallDisk(tmp_path / f"disks-{machine.host}", MIB)
        stack.callback(home.unmount)
        points = [home.mount_point / str(index) for index in range(len(sizes))]
        for point, size in zip(points, sizes, strict=True):
            home.outside(point).mkdir()
            subprocess.run([*home.inside, "mount", "-t", "tmpfs", "-o", f"size={size}m", "none", point], check=True)
        machine.before = home.inside
        machine.settings["metadata.log.dir"] = machine.directory
        machine.settings["log.dirs"] = ",".join(f"{point}/data" for point in points)
        machine.directory = home.outside(points[0]) / "data"
        return [home.outside(point) for point in points]

    with ExitStack() as stack:
        yield mount


def create(through, topic, assignment, mib_each=0):
    admin = AdminClient({"bootstrap.servers": through.address})
    admin.create_topics([NewTopic(topic, len(assignment), replica_assignment=assignment)])[topic].result()
    until_equal(lambda: len(layout(through, topic)), len(assignment))
    producer = Producer({"bootstrap.servers": through.address, "batch.size": 4 * RECORD_BYTES})
    for number in range(len(assignment) * mib_each * MIB // RECORD_BYTES):
        producer.produce(topic, bytes(RECORD_BYTES), partition=number % len(assignment))
    assert producer.flush(CHANGE_SECONDS_MAX) == 0


def layout(through, topic="t"):
    """The leader and the replicas of each partition."""
    with Connection(through.address) as connection:
        told = connection.call("Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False)
    return {each.index: (each.leader_id, each.replicas) for each in told.topics[0].partitions}


def dry_run(through, *arguments):
    lines = run(through, *BALANCE, "--dry-run", "--json", *arguments).splitlines()
    return [json.loads(line) for line in lines if line.startswith("{")]


def status(through):
    return corelane("cluster", "status", "-b", through.address).stdout


def used_percent(path):
    usage = shutil.disk_usage(path)
    return 100 * usage.used / usage.total


def folders(paths):
    return [sum(bool(re.fullmatch(r"t-\d+", each.name)) for each in (path / "data").iterdir()) for path in paths]


@contextmanager
def traffic(through, sizes):
    """Writes a record of its size to each partition, five times a second, and reads it."""

    def work():
        while not ending.wait(0.2):
            for index, size in enumerate(sizes):
                producer.produce("t", bytes(size), partition=index)
            producer.flush(CHANGE_SECONDS_MAX)
            read.update(each.partition() for each in consumer.consume(10_000, 0) if not each.error())

    def await_rounds(count):
        goal = max(read.values(), default=0) + count
        until("all partitions are written and read", lambda: all(read[index] >= goal for index in range(len(sizes))))

    producer = Producer({"bootstrap.servers": through.address})
    consumer = Consumer({"bootstrap.servers": through.address, "group.id": "g", "enable.auto.commit": False})
    consumer.assign([TopicPartition("t", index, 0) for index in range(len(sizes))])
    read = Counter()
    ending = threading.Event()
    worker = threading.Thread(target=work)
    worker.start()
    try:
        yield await_rounds
    finally:
        ending.set()
        worker.join()
        consumer.close()


@pytest.mark.parametrize("replicas", [2, *(pytest.param(it, marks=pytest.mark.full_only) for it in (1, 3))])
def test_skewed_traffic_ends_even_and_a_second_balance_moves_nothing(machines, replicas):
    first = machines.form(settings={**STEADY, "offsets.topic.num.partitions": 3})[0]
    create(first, "t", [[1 + (index + step) % 3 for step in range(replicas)] for index in range(60)])
    # The numbers of replicas and leaders are even, but node 1 leads all six busy partitions.
    sizes = [32_400 if index in range(0, 18, 3) else 400 for index in range(60)]
    with traffic(first, sizes) as await_rounds:
        await_rounds(15)
        assert "is balanced" in run(first, *BALANCE)
        await_rounds(5)
        after = layout(first)
        led = [sum(sizes[index] for index, (leader, _) in after.items() if leader == node) for node in (1, 2, 3)]
        assert led == pytest.approx([sum(sizes) / 3] * 3, rel=0.15)
        again = run(first, *BALANCE)
        assert "Nothing has to move" in again and "Only the leader" not in again and layout(first) == after, again


@pytest.mark.full_only
def test_reads_alone_move_leaders_and_no_data(machines):
    first = machines.form(settings=STEADY)[0]
    create(first, "t", [[1, 2], [1, 2], [1, 3], [2, 3], [2, 3], [2, 1], [3, 1], [3, 1], [3, 2]], mib_each=1)
    before = layout(first)
    for index in [0, 1, 2] * 8:
        run(first, "consume", "-t", "t", "--partition", index, "--from-beginning", "--exit")
    run(first, *BALANCE)
    until_equal(lambda: {layout(first)[index][0] for index in range(3)}, {1, 2, 3})
    assert all(sorted(replicas) == sorted(before[index][1]) for index, (_, replicas) in layout(first).items())


@pytest.mark.full_only
def test_a_balance_follows_its_dry_run_shows_all_of_it_and_keeps_its_exclusions_in_a_failover(machines):
    nodes = machines.form(settings=STEADY)
    first = nodes[0]
    create(first, "t", [[1]] * 12, mib_each=2)
    create(first, "kept", [[1, 2]] * 6)
    kept = layout(first, "kept")
    assert 'no topic "kep"' in run(first, *BALANCE, "--exclude-topic", "kep", status=1)
    planned = {step["partition"]: step["to"] for step in dry_run(first, "--exclude-topic", "kept")}
    run(first, *BALANCE, "--exclude-topic", "kept", "--throttle", 1, "--no-wait")
    until("copies begin", lambda: len(shares(first)) > 1)
    begun = {index: replicas[0] for index, (_, replicas) in layout(first).items() if len(replicas) > 1}
    assert len(begun) == 4 and len(planned) == 8 and begun.items() <= planned.items()
    assert "--cancel" in run(first, *BALANCE, "--exclude-topic", "t", status=1)

    whole = "Moved 0 of about 8 partitions"
    until("the health report has the whole plan", lambda: whole in status(first))
    command = ["timeout", "60", Corelane.binary, *BALANCE, "-b", first.address]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as watching:
        assert any(whole in line for line in watching.stdout)
        watching.terminate()
    options = ["-b", first.address, "--address", "127.0.0.1:0"]
    with served("console", *options, env={"CORELANE_CONSOLE_PASSWORD": PASSWORD}) as web, chromium() as browser:
        tab = Tab(browser, web.urls["console"]).log_in()
        tab.open("/")
        tab.sees(whole)
        tab.open("/reassignments")
        tab.sees("Partitions moved0 of 8")
        tab.sees("at most 1 B/s. To change that, run corelane cluster balance --throttle")

    controller = active(nodes)
    controller.kill()
    controller.start()
    assert "is balanced" in run(first, *BALANCE, "--throttle", "1GiB")
    until_equal(lambda: shares(first), dict.fromkeys([1, 2, 3], (4, 4)))
    assert all(replicas == kept[index][1] for index, (_, replicas) in layout(first, "kept").items())
    assert "kept" in {step["topic"] for step in dry_run(first)}


@pytest.mark.full_only
def test_a_small_disk_gets_its_share_and_is_relieved_when_it_is_full(machines, disks):
    first, *others = nodes = [machines.add(STEADY) for _ in range(4)]
    paths = [disks(node, size)[0] for node, size in zip(nodes, [150, 150, 150, 60], strict=True)]
    first.found()
    shutil.copy(first.directory / "join.key", first.join_file)
    for node in others:
        node.join(first)
    first.await_voters(3)
    create(first, "t", [[1, 2, 3]] * 60, mib_each=1)
    planned = {(step["partition"], step["from"]) for step in dry_run(first)}
    run(first, *BALANCE)
    until_equal(lambda: {(at, it) for at, each in layout(first).items() for it in {1, 2, 3} - {*each[1]}}, planned)
    assert folders(paths) == pytest.approx([53, 53, 53, 21], rel=0.1)
    assert dry_run(first) == []

    (paths[3] / "other").write_bytes(bytes(shutil.disk_usage(paths[3]).free - 100_000))
    until("the disk is reported", lambda: "is full" in status(first))
    assert "lacks the free space for its share" in run(first, *BALANCE, status=1)
    assert 70 < used_percent(paths[3]) <= 81


@pytest.mark.full_only
def test_a_full_broker_gets_no_empty_partitions(machines, disks):
    first = machines.add(STEADY)
    second = machines.add(STEADY)
    paths = [disks(node, 100)[0] for node in (first, second)]
    first.found()
    shutil.copy(first.directory / "join.key", first.join_file)
    second.join(first)
    create(first, "t", [[1]] * 4)
    (paths[1] / "other").write_bytes(bytes(shutil.disk_usage(paths[1]).free - 500_000))
    until("the disk is reported", lambda: "is full" in status(first))
    assert dry_run(first) == []
    assert "lacks the free space for its share" in run(first, *BALANCE, status=1)
    assert shares(first) == {1: (4, 4)}


@pytest.mark.full_only
def test_a_balance_that_spares_a_disk_succeeds_in_a_healthy_cluster(machines, disks):
    first = machines.add(STEADY)
    second = machines.add(STEADY)
    paths = [disks(node, 400)[0] for node in (first, second)]
    (paths[1] / "other").write_bytes(bytes(328 * MIB))
    first.found()
    shutil.copy(first.directory / "join.key", first.join_file)
    second.join(first)
    create(first, "t", [[1]] * 4, mib_each=1)
    findings = json.loads(run(first, "cluster", "status", "--json"))["findings"]
    assert not [it for it in findings if it["kind"].startswith("disk")]
    assert "its disks would become too full" in run(first, *BALANCE)
    assert shares(first) == {1: (4, 4)}


@pytest.mark.parametrize("is_member", [False, pytest.param(True, marks=pytest.mark.full_only)])
def test_a_balance_evens_the_disks_of_a_broker_and_empties_a_cordoned_one(machines, disks, is_member):
    def cordon(*indexes):
        value = ",".join(node.settings["log.dirs"].split(",")[index] for index in indexes)
        change = ["--add-config", f"cordoned.log.dirs={value}"] if indexes else ["--delete-config", "cordoned.log.dirs"]
        run(node, "configs", "alter", "--broker", node.node_id, *change)

    def copies():
        return list(paths[1].glob("data/*-future"))

    node = machines.add()
    paths = disks(node, 100, 200)
    if is_member:
        node.flags = node.founding_flags()
    else:
        overrides = [f"--override={name}={value}" for name, value in node.settings.items()]
        subprocess.run([*node.before, Corelane.binary, "format", "--cluster-id", CLUSTER_ID, *overrides], check=True)
    node.start()
    cordon(1)
    create(node, "t", [[node.node_id]] * 12, mib_each=2)
    cordon()
    until_equal(lambda: len(dry_run(node)), 8)
    run(node, *BALANCE, "--exclude-topic", "t")
    assert folders(paths) == [12, 0]

    run(node, *BALANCE, "--throttle", "10KB", "--no-wait")
    until("a copy begins", copies)
    until("the health report has it", lambda: "Moved 0 of about 8 partitions" in status(node))
    run(node, *BALANCE, "--cancel")
    until_equal(lambda: (copies(), folders(paths)), ([], [12, 0]))

    run(node, *BALANCE, "--throttle", "10KB", "--no-wait")
    until("a copy begins", copies)
    node.kill()
    node.start()
    assert "is running already" in run(node, *BALANCE, "--throttle", "1GiB")
    assert folders(paths) == [4, 8] and dry_run(node) == []

    (paths[0] / "other").write_bytes(bytes(shutil.disk_usage(paths[0]).free - 12 * MIB))
    cordon(1)
    until("the cordon counts", lambda: corelane(*BALANCE, "--dry-run", "-b", node.address).returncode)
    assert "fit nowhere else" in run(node, *BALANCE, status=1)
    assert folders(paths) == [4, 8] and "being balanced" not in status(node)
    (paths[0] / "other").unlink()
    run(node, *BALANCE)
    assert folders(paths) == [12, 0]


def test_nothing_is_copied_between_directories_of_one_file_system(machines, disks):
    node = machines.add()
    [path] = disks(node, 100)
    first = node.settings["log.dirs"]
    node.settings["log.dirs"] = f"{first},{first}2"
    node.found()
    alter = ("configs", "alter", "--broker", node.node_id)
    run(node, *alter, "--add-config", f"cordoned.log.dirs={first}2")
    create(node, "t", [[node.node_id]] * 6, mib_each=1)
    run(node, *alter, "--delete-config", "cordoned.log.dirs")
    assert "Nothing has to move" in run(node, *BALANCE)
    assert folders([path]) == [6]


def test_a_missing_rack_or_right_is_named(machines):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    settings = {**STEADY, "authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"}
    first = machines.add({**settings, "broker.rack": "a"})
    first.found()
    machines.add(settings).join(first)
    create(first, "t", [[1], [1], [1], [2]], mib_each=1)
    before = layout(first)
    assert "broker 2 has no rack" in run(first, *BALANCE, status=1)
    assert layout(first) == before and "being balanced" not in status(first)

    run(first, "acls", "add", "--allow-principal", "User:other", "--operation", "Describe", "--topic", "t")
    remove = ("cluster", "remove", 2, "--dry-run", "-b", first.address)
    until("the right is named", lambda: "you lack the right Describe on 1 topic" in corelane(*remove).stderr)
