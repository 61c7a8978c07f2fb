"""What a change of the metadata costs the broker in CPU time, beside how many topics there are.

`tests/hostile/tests/metadata_changes.rs` counts the same in allocations, which depend on nothing else. Here is the time
of the whole process, with the workers of io_uring. Threads beside the shards make and remove the files of the topic's
own log. That part is told apart, and plain system calls that make the same files show its floor.
"""

import os
import resource
import statistics
import time
from pathlib import Path

import pytest

from harness.connection import Connection

pytestmark = pytest.mark.alone

CHANGES = 100
ROUNDS = 5
# Topics that one request makes.
AT_ONCE = 500
# Each topic keeps a file open, and some machines allow a process no more than 20,000.
TOPICS_MAX = min(20_000, resource.getrlimit(resource.RLIMIT_NOFILE)[1] - 2_000)
# How much more a change may cost beside many topics than beside none. A busy machine makes all of them dearer by about
# half. A change that walks over 2,000 topics costs seven times as much.
GROWTH_MAX = 2
RETENTION, SET = "retention.ms", 0
TOPIC = 2


def cpu(process: int) -> dict[str, tuple[str, int]]:
    """Name and nanoseconds on a core of each thread."""
    told = {}
    for task in Path(f"/proc/{process}/task").iterdir():
        try:
            told[task.name] = ((task / "comm").read_text().strip(), int((task / "schedstat").read_text().split()[0]))
        except (FileNotFoundError, ProcessLookupError):
            continue
    return told


def spent_ms(before: dict[str, tuple[str, int]], after: dict[str, tuple[str, int]]) -> tuple[float, float]:
    """By shards, and by all other threads."""
    shards = others = 0
    for task, (name, total) in after.items():
        spent = total - before.get(task, (name, 0))[1]
        if name.startswith("corelane-shard"):
            shards += spent
        else:
            others += spent
    return shards / 1e6, others / 1e6


def create(connection: Connection, names: list[str]) -> None:
    topics = [{"name": name, "num_partitions": 1, "replication_factor": 1, "configs": []} for name in names]
    answer = connection.call("CreateTopics", 7, topics=topics)
    assert all(topic.error == 0 for topic in answer.topics)


def configure(connection: Connection, name: str) -> None:
    configs = [{"name": RETENTION, "operation": SET, "value": "86400000"}]
    resources = [{"type": TOPIC, "name": name, "configs": configs}]
    answer = connection.call("IncrementalAlterConfigs", 1, resources=resources)
    assert answer.results[0].error == 0


def grow(connection: Connection, name: str) -> None:
    answer = connection.call("CreatePartitions", 3, topics=[{"name": name, "count": 2, "assignments": None}])
    assert answer.results[0].error == 0


def delete(connection: Connection, name: str) -> None:
    assert connection.call("DeleteTopics", 6, topics=[{"name": name}]).topics[0].error == 0


KINDS = {
    "create": lambda connection, name: create(connection, [name]),
    "configure": configure,
    "grow": grow,
    "delete": delete,
}


def sync_directory(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def write_whole(path: Path) -> None:
    temporary = path.with_suffix(".tmp")
    with open(temporary, "wb", buffering=0) as file:
        file.write(b"a line\n")
        os.fsync(file.fileno())
    temporary.rename(path)
    sync_directory(path.parent)


def bare_files_ms(directory: Path) -> float:
    """Time in the kernel for the folder, files and syncs of one new partition, without a broker."""
    directory.mkdir()
    before = resource.getrusage(resource.RUSAGE_THREAD).ru_stime
    for number in range(CHANGES):
        folder = directory / f"topic-{number}"
        folder.mkdir()
        write_whole(folder / "partition.metadata")
        sync_directory(directory)
        for suffix in ("log", "index", "timeindex"):
            (folder / f"0.{suffix}").touch()
        write_whole(folder / "leader-epoch-checkpoint")
    return (resource.getrusage(resource.RUSAGE_THREAD).ru_stime - before) * 1000 / CHANGES


def measured(broker, connection: Connection, prefix: str) -> dict[str, tuple[float, float]]:
    """Milliseconds of each kind of change, less what the broker does all the time."""
    process = broker.process.pid
    begun, before = time.monotonic(), cpu(process)
    time.sleep(1)
    idle = [spent / (time.monotonic() - begun) for spent in spent_ms(before, cpu(process))]
    each = {}
    for kind, change in KINDS.items():
        begun, before = time.monotonic(), cpu(process)
        for number in range(CHANGES):
            change(connection, f"{prefix}-{number}")
        took = time.monotonic() - begun
        spent = spent_ms(before, cpu(process))
        each[kind] = tuple((part - took * usual) / CHANGES for part, usual in zip(spent, idle, strict=True))
    return each


@pytest.mark.full_only
def test_a_change_costs_as_much_beside_thousands_of_topics_as_beside_none(brokers, broker_kind, tmp_path):
    if broker_kind == "kafka":
        pytest.skip("it measures the threads of shards, and Kafka has none")
    broker = brokers.create(broker_kind).start()
    on_shards, made = {}, 0
    with Connection(broker.address, 300) as connection:
        for topics in [0, 4_000, TOPICS_MAX]:
            for first in range(made, topics, AT_ONCE):
                create(connection, [f"other-{number}" for number in range(first, min(first + AT_ONCE, topics))])
            made = topics
            rounds, bare = [], []
            for name in [f"new-{topics}-{number}" for number in range(ROUNDS)]:
                rounds.append(measured(broker, connection, name))
                bare.append(bare_files_ms(tmp_path / name))
            for kind in KINDS:
                shards, others = map(statistics.median, zip(*(each[kind] for each in rounds), strict=True))
                on_shards[topics, kind] = shards
                print(f"{broker_kind}, {topics} topics, {kind}: {shards:.2f} ms on shards, {others:.2f} ms beside them")
            print(f"{broker_kind}, {topics} topics, files without a broker: {statistics.median(bare):.2f} ms")
    for (topics, kind), shards in on_shards.items():
        alone = on_shards[0, kind]
        assert shards < alone * GROWTH_MAX, f"{kind}: {alone:.2f} ms, beside {topics} topics {shards:.2f} ms"
