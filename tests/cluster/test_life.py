"""A cluster's life with default timers, under idempotent and transactional load.

Three equal nodes become five, balance, get a disk, restart, and lose a live voter and a dead one. A second cluster has
racks, unequal disks, skewed traffic and topics of one replica, and heals itself. The active controller is killed during
the operations.
"""

import shutil
import subprocess
import threading
from collections import Counter
from contextlib import contextmanager, suppress

import pytest

from cluster.test_balancing_load import disks, traffic, used_percent  # noqa: F401
from cluster.test_self_healing import AFTER, await_finding
from cluster.test_self_healing import THROTTLE as HEALING_THROTTLE
from harness.broker import Corelane
from harness.connection import Connection
from harness.drivers import Confluent
from harness.formed_cluster import FormedCluster
from harness.forming import Machine
from harness.waiting import NotYet, until, until_equal

# Partitions, and records of 10 KB.
STORED = {"large": (24, 6_000), "medium": (12, 1_200), "small": (7, 100), "single": (1, 200)}
# The copies last long enough for a kill.
THROTTLE = ("--throttle", "3MB")
BALANCE = ("balance", "--exclude-topic", "small")
OPERATION_SECONDS_MAX = 300
RACKS = dict(enumerate("abcabc", start=1))
DISK_MIB = {1: [1200], 2: [1200], 3: [1200], 4: [500], 5: [1200], 6: [400, 800]}
# A tenth of the partitions takes nine tenths of the bytes. They dwarf those of the other clients, which a balance
# weighs too.
HOT_PARTITIONS = 12
HOT_BYTES = 40_500
COLD_BYTES = 500
LONE_PARTITIONS = 12


class MachineWithFile(Machine):
    """Its data directories are in a settings file, which `corelane setup` can extend."""

    def __init__(self, directory, host):
        super().__init__(directory, host)
        self.file = directory.with_name(f"{host}.properties")
        self.file.write_text(f"log.dirs={directory}\n")

    def command(self):
        return [str(self.binary), "start", "--shards", "2", "--config", str(self.file), *self.flags]


def partitions(cluster):
    with Connection(cluster.running()[0].address) as connection:
        topics = connection.call("Metadata", 12, topics=None).topics
    return {(topic.name, each.index): each for topic in topics for each in topic.partitions}


def is_moving(cluster):
    return any(len(each.replicas) > 3 and name in STORED for (name, _), each in partitions(cluster).items())


def starts(cluster):
    return [machine.output().count("ready in ") for machine in cluster.brokers.values()]


def operate(cluster, directory, arguments, has_begun=is_moving):
    """Runs a command to its end, and kills the active controller in the middle."""
    path = directory / f"{arguments[0]}-{len(cluster.brokers)}.output"
    with open(path, "wb") as output:
        command = subprocess.Popen(cluster.line("cluster", *arguments), stdout=output, stderr=output)
    try:
        until(f"{arguments} has begun", lambda: command.poll() is not None or has_begun(cluster))
        controller = cluster.brokers[cluster.active_controller()]
        controller.kill()
        assert command.poll() is None, f"it ended before the kill:\n{path.read_text()}"
        controller.start()
        with suppress(subprocess.TimeoutExpired):
            command.wait(OPERATION_SECONDS_MAX)
        assert command.poll() == 0, path.read_text()
    finally:
        command.kill()
        command.wait()


@contextmanager
def few_moves(cluster, leaving=None):
    """Counts every folder that appears, so that a replica that moves twice counts twice."""

    def folders():
        directories = [(number, each) for number, it in staying.items() for each in it.data_directories]
        return {(number, path.name) for number, directory in directories for path in directory.iterdir()}

    def watch(seen):
        while not ending.wait(0.05):
            now = folders()
            appeared.extend(name for _, name in now - seen)
            seen = now

    staying = {number: machine for number, machine in cluster.brokers.items() if number != leaving}
    held = [cluster.sizes(number) for number in staying]
    sizes = {f"{name}-{index}": size for each in held for (name, index), size in each.items()}
    share = 3 * sum(sizes.values()) / len(staying)
    necessary = sum(max(0, share - sum(each.values())) for each in held)
    appeared, ending = [], threading.Event()
    watcher = threading.Thread(target=watch, args=[folders()])
    watcher.start()
    try:
        yield
    finally:
        ending.set()
        watcher.join()
    ratio = sum(sizes.get(name, 0) for name in appeared) / necessary
    print(f"moved {ratio:.2f} times the necessary bytes")
    assert 0.8 <= ratio <= 1.3


def await_evenness(cluster):
    def is_even():
        leaders = Counter(each.leader_id for each in partitions(cluster).values())
        found = [[sum(cluster.sizes(it).values()) for it in cluster.brokers], [leaders[it] for it in cluster.brokers]]
        if any(abs(value * len(values) - sum(values)) > sum(values) / 10 for values in found for value in values):
            raise NotYet(found)
        return found

    cluster.await_health()
    print("bytes and leaders:", until("bytes and leaders are within 10 % of even", is_even))


def remove(cluster, directory, number):
    with few_moves(cluster, leaving=number):
        operate(cluster, directory, ["remove", number, *THROTTLE])
    gone = cluster.brokers.pop(number)
    until("the removed node has stopped", lambda: not gone.is_alive())
    voters = cluster.running()[0].voters()
    assert len(voters) == 3 and number not in voters, voters
    until_equal(lambda: {it for each in partitions(cluster).values() for it in each.replicas}, set(cluster.brokers))
    await_evenness(cluster)


def store(cluster):
    for name, (count, records) in STORED.items():
        cluster.create_topic(name, *[[1, 2, 3]] * count)
        cluster.run("perf", "producer", "--topic", name, "--num-records", records, "--record-size", 10_000)
    stored = stored_records(cluster)
    assert sum(map(len, stored.values())) == sum(records for _, records in STORED.values())
    return stored


def stored_records(cluster):
    places = [(name, index) for name, (count, _) in STORED.items() for index in range(count)]
    return {at: [hash(record.value) for record in Confluent().consume(cluster.address, *at)] for at in places}


@pytest.mark.alone
@pytest.mark.full_only
def test_a_cluster_grows_restarts_and_shrinks(machines, work_on, tmp_path):
    machines.all += [MachineWithFile(tmp_path / host, host) for host in (f"127.0.0.{it}" for it in range(2, 7))]
    first, second, third, *newcomers = machines.all
    first.found()
    second.join(first)
    third.join(first)
    first.await_voters(3)
    cluster = FormedCluster([first, second, third])
    stored = store(cluster)
    work = work_on(cluster, 100)
    work.await_progress()

    for machine in newcomers:
        machine.join(first)
        cluster.add(machine)
        until("the join names the command", lambda it=machine: "corelane cluster balance" in it.output())
    work.await_progress()
    assert cluster.sizes(4) == cluster.sizes(5) == {}
    with few_moves(cluster):
        operate(cluster, tmp_path, ["balance", *THROTTLE])
    await_evenness(cluster)
    work.await_progress()

    disk = tmp_path / "second-disk"
    subprocess.run([Corelane.binary, "setup", "--config", newcomers[0].file, "--add-disk", disk], check=True)
    newcomers[0].data_directories.append(disk)
    before = starts(cluster)
    operate(cluster, tmp_path, ["restart"], lambda _: starts(cluster) != before)
    assert all(now > then for now, then in zip(starts(cluster), before, strict=True))
    await_evenness(cluster)
    work.await_progress()

    remove(cluster, tmp_path, cluster.active_controller())
    assert any(path.is_dir() for path in disk.iterdir()), "the new disk got no partition"
    work.await_progress()

    dead = min(cluster.running()[0].voters())
    cluster.brokers[dead].kill()
    remove(cluster, tmp_path, dead)
    work.await_progress()
    work.finish()
    assert stored_records(cluster) == stored


def replicas(cluster, topic=None):
    return {at: each.replicas for at, each in partitions(cluster).items() if topic in (None, at[0])}


def assert_refused(cluster, cause, *arguments):
    def state():
        return replicas(cluster), cluster.running()[0].voters(), cluster.run("configs", "describe", "--broker-defaults")

    before = state()
    done = subprocess.run(cluster.line("cluster", *arguments), capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and cause in done.stderr, done
    assert state() == before


def assert_racks_kept(cluster):
    for at, nodes in replicas(cluster).items():
        assert at[0] == "lone" or sorted(RACKS[it] for it in nodes) == ["a", "b", "c"], (at, nodes)


def await_even_traffic(cluster, sizes):
    def led():
        now = partitions(cluster)
        return [sum(size for at, size in enumerate(sizes) if now["t", at].leader_id == it) for it in cluster.brokers]

    count = len(cluster.brokers)
    until_equal(led, pytest.approx([sum(sizes) / count] * count, rel=0.15))


def balance_skewed_traffic(cluster):
    # The bytes that filled the topics would outweigh this traffic for minutes. A restart forgets them.
    for machine in cluster.brokers.values():
        machine.stop()
        machine.start()
        cluster.await_health()
    cluster.run("cluster", "elect")
    by_leader = sorted((each[0], index) for (_, index), each in replicas(cluster, "t").items())
    hot = {index for _, index in by_leader[:HOT_PARTITIONS]}
    sizes = [HOT_BYTES if index in hot else COLD_BYTES for index in range(len(by_leader))]
    with traffic(cluster.brokers[1], sizes) as await_rounds:
        await_rounds(100)
        print(cluster.run("cluster", *BALANCE))
        await_even_traffic(cluster, sizes)
        await_rounds(20)
        balanced = replicas(cluster)
        print(cluster.run("cluster", *BALANCE))
        assert replicas(cluster) == balanced


def lone_records(cluster):
    logs = (Confluent().consume(cluster.address, "lone", index) for index in range(LONE_PARTITIONS))
    return [[hash(record.value) for record in log] for log in logs]


def empty_a_disk(cluster, number):
    def logs():
        return [path.name for path in machine.data_directories[0].iterdir() if path.is_dir()]

    machine = cluster.brokers[number]
    assert logs()
    cordon = f"cordoned.log.dirs={machine.settings['log.dirs'].split(',')[0]}"
    cluster.run("configs", "alter", "--broker", number, "--add-config", cordon)
    until("the cordon counts", lambda: "TO-LOG-DIR" in cluster.run("cluster", "balance", "--dry-run"))
    cluster.run("cluster", "balance")
    until_equal(logs, [])


def lose_for_good(cluster, number):
    def topics_on_it():
        return {name for (name, _), nodes in replicas(cluster).items() if number in nodes}

    settings = f"{AFTER}=5000,{HEALING_THROTTLE}={10 << 20}"
    cluster.run("configs", "alter", "--broker-defaults", "--add-config", settings)
    cluster.brokers.pop(number).kill()
    until("only the sole replicas are left on it", lambda: topics_on_it() == {"lone"}, OPERATION_SECONDS_MAX)
    witness = cluster.running()[0]
    await_finding(witness, "healing", "no replica left that can be rebuilt")
    assert number in witness.voters()


@pytest.mark.alone
@pytest.mark.full_only
def test_an_uneven_cluster_balances_and_heals(machines, disks, work_on, tmp_path):  # noqa: F811
    def add(number):
        cluster.add(nodes[number])
        nodes[number].data_directories = [path / "data" for path in paths[number]]

    nodes = {number: machines.add({"broker.rack": rack}) for number, rack in RACKS.items()}
    paths = {number: disks(nodes[number], *sizes) for number, sizes in DISK_MIB.items()}
    for node in nodes.values():
        node.cores = ["--shards", "2"]
    cluster = FormedCluster([])
    nodes[1].found()
    shutil.copy(nodes[1].directory / "join.key", nodes[1].join_file)
    add(1)
    for number in (2, 3):
        nodes[number].join(nodes[1])
        add(number)
    nodes[1].await_voters(3)
    stored = store(cluster)
    cluster.create_topic("lone", *[[1]] * LONE_PARTITIONS)
    cluster.run("perf", "producer", "--topic", "lone", "--num-records", 1_200, "--record-size", 10_000)
    lone = lone_records(cluster)
    assert sum(map(len, lone)) == 1_200
    cluster.create_topic("t", *[[1, 2, 3]] * 10 * HOT_PARTITIONS)
    work = work_on(cluster, 20)
    work.await_progress()
    assert_refused(cluster, "broker", "remove", 3)

    del nodes[6].settings["broker.rack"]
    for number in (4, 5, 6):
        nodes[number].join(nodes[1])
        add(number)
    assert_refused(cluster, "broker 6 has no rack", "balance")
    nodes[6].stop()
    nodes[6].settings["broker.rack"] = RACKS[6]
    nodes[6].start()

    excluded = replicas(cluster, "small")
    operate(cluster, tmp_path, [*BALANCE, *THROTTLE])
    balance_skewed_traffic(cluster)
    assert replicas(cluster, "small") == excluded
    used = {number: [round(used_percent(path), 1) for path in each] for number, each in paths.items()}
    print("percent of each disk:", used)
    assert sum(cluster.sizes(4).values()) < 0.7 * sum(cluster.sizes(1).values()), used
    assert_racks_kept(cluster)
    work.await_progress()

    empty_a_disk(cluster, 6)
    assert lone_records(cluster) == lone
    work.await_progress()

    lose_for_good(cluster, 2)
    assert_racks_kept(cluster)
    work.await_progress()
    assert_refused(cluster, "the only replica of lone-", "remove", 2)
    cluster.run("topics", "delete", "lone")
    cluster.run("cluster", "remove", 2)
    cluster.await_health()
    work.finish()
    assert stored_records(cluster) == stored
