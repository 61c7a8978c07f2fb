"""One cluster's life with default timers, under idempotent and transactional load.

Three nodes become five, balance, get a disk, restart, and lose a live voter and a dead one. The active controller is
killed during each operation.
"""

import subprocess
import threading
from collections import Counter
from contextlib import contextmanager, suppress

import pytest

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
OPERATION_SECONDS_MAX = 300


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
    for name, (count, records) in STORED.items():
        cluster.create_topic(name, *[[1, 2, 3]] * count)
        cluster.run("perf", "producer", "--topic", name, "--num-records", records, "--record-size", 10_000)
    stored = stored_records(cluster)
    assert sum(map(len, stored.values())) == sum(records for _, records in STORED.values())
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
