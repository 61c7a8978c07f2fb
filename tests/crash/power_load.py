"""Producers that keep several requests in flight until the power fails, and the records that were acknowledged."""

import random
import time
from collections import defaultdict
from contextlib import ExitStack, suppress
from functools import partial

from crash.journal_files import is_in_segment, segments
from crash.power import Rack
from harness.batch import decode_all, small
from harness.connection import Connection, decode_answer
from harness.messages import APIS
from harness.session import PRODUCE_VERSION, Session
from harness.topics import by_leader
from harness.waiting import CHANGE_SECONDS_MAX, NotYet, until
from harness.wire import Writer, write_fields

PRODUCE = APIS["Produce"]
IN_FLIGHT = 5
LARGE_BYTES = 64 << 10
PARTITION_COUNTS = {"small": 24, "rolling": 3, "mixed": 3, "plain": 3}
TOPIC_SETTINGS = {
    "small": {"flush_messages": 1},
    "rolling": {"flush_messages": 1, "segment_ms": 20},
    "mixed": {"flush_messages": 1, "segment_bytes": 1 << 20},
    "plain": {},
}

Partition = tuple[str, int]
Request = dict[Partition, bytes]


def read_values(session: Session, topic: str, index: int, start: int, end: int) -> dict[int, bytes | None]:
    """By offset. Each batch has one record."""
    found: dict[int, bytes | None] = {}
    while (offset := start + len(found)) < end:
        answer = session.fetch(topic, offset, index)
        if not answer.records:
            raise NotYet(f"{answer}")
        for expected, batch in enumerate(decode_all(answer.records), offset):
            assert batch.base_offset == expected, f"{topic}-{index} has a gap"
            found[expected] = batch.values[0]
    return found


def encode(request: Request, timestamp: int) -> bytes:
    partitions = defaultdict(list)
    for (topic, index), value in request.items():
        partitions[topic].append({"index": index, "records": small(value, base_timestamp=timestamp).encode()})
    topics = [{"name": name, "partitions": listed} for name, listed in partitions.items()]
    body = Writer()
    write_fields(body, PRODUCE.request, {"acks": -1, "topics": topics}, PRODUCE_VERSION, True)
    return body.bytes()


class PowerLoad:
    def __init__(self, rack: Rack, chance: random.Random):
        self.rack, self.chance = rack, chance
        # The acknowledged values by offset: of the last round, and those of strict topics of all rounds.
        self.recent: dict[Partition, dict[int, bytes]] = defaultdict(dict)
        self.promised: dict[Partition, dict[int, bytes]] = defaultdict(dict)
        for topic, count in PARTITION_COUNTS.items():
            rack.create_topic(topic, count, **TOPIC_SETTINGS[topic])

    def run_into_loss(self) -> None:
        steps, now_ms = self.chance.randrange(20, 120), int(time.time() * 1000)
        requests = {at: self._draw(led, steps) for at, led in until("all partitions are led", self._leaders).items()}
        # Python is slower than the broker, so it encodes before the load and decodes after it.
        bodies = {at: [encode(it, now_ms + step) for step, it in enumerate(drawn)] for at, drawn in requests.items()}
        frames: dict[str, list[bytes]] = defaultdict(list)
        with ExitStack() as stack:
            connections = {at: stack.enter_context(Connection(at, CHANGE_SECONDS_MAX)) for at in requests}
            for step in range(steps):
                for at, connection in connections.items():
                    if step >= IN_FLIGHT:
                        frames[at].append(connection.receive_frame())
                    connection.send_body(PRODUCE.key, PRODUCE_VERSION, bodies[at][step], True)
            time.sleep(self.chance.uniform(0, 0.003))
            self.rack.lose_power()
            for at, connection in connections.items():
                with suppress(ConnectionError, EOFError):
                    while True:
                        frames[at].append(connection.receive_frame())
        self.recent.clear()
        for at, received in frames.items():
            for step, frame in enumerate(received):
                self._note(requests[at][step], frame, correlation_id=step + 1)
        # A log with a reader does not change to direct I/O. The last check of the segments covers this one.
        self.recent.pop(("mixed", 0), None)

    def _leaders(self) -> dict[str, list[Partition]]:
        led: dict[str, list[Partition]] = defaultdict(list)
        try:
            for topic in PARTITION_COUNTS:
                for address, indexes in by_leader(self.rack.address, topic).items():
                    led[address] += [(topic, index) for index in indexes]
        except KeyError as leader:
            raise NotYet(f"a partition has the leader {leader}") from None
        return led

    def _draw(self, partitions: list[Partition], steps: int) -> list[Request]:
        """`mixed` gets single large batches, and one run of them, for which a log changes to direct I/O and back."""
        chance, requests = self.chance, []
        runs = {partition: chance.randrange(steps) for partition in partitions if partition[0] == "mixed"}
        for step in range(steps):
            large = {it for it, first in runs.items() if first <= step < first + 12 or chance.random() < 0.03}
            chosen = chance.sample(partitions, chance.randint(len(partitions) // 2 + 1, len(partitions)))
            sizes = {it: chance.randrange(16, 1_000) + LARGE_BYTES * (it in large) for it in chosen}
            requests.append({it: chance.randbytes(size) for it, size in sizes.items()})
        return requests

    def _note(self, request: Request, frame: bytes, correlation_id: int) -> None:
        for topic in decode_answer(PRODUCE, PRODUCE_VERSION, frame, correlation_id).topics:
            for answer in topic.partitions:
                # On a busy machine, a cluster may change its leaders.
                assert answer.error == 0 or self.rack.cluster, (topic.name, answer)
                if answer.error == 0:
                    partition = topic.name, answer.index
                    self.recent[partition][answer.base_offset] = request[partition]
                    if topic.name != "plain":
                        assert answer.base_offset not in self.promised[partition], "an offset was given twice"
                        self.promised[partition][answer.base_offset] = request[partition]

    def count_only_in_journals(self) -> int:
        """Before a start: the acknowledged records at the ends of strict logs that no node has in a segment."""
        count = 0
        for partition, values in self.promised.items():
            for offset, value in reversed(values.items()):
                if any(is_in_segment(machine.data, *partition, offset, value) for machine in self.rack.machines):
                    break
                count += 1
        return count

    def lost(self) -> dict[Partition, list[int]]:
        """After a start: the acknowledged offsets of the last round that lack their value."""
        lost: dict[Partition, list[int]] = {}
        until("all partitions are read", partial(self._read_remaining, lost))
        return {partition: offsets for partition, offsets in lost.items() if offsets}

    def _read_remaining(self, lost: dict[Partition, list[int]]) -> bool:
        for address, led in self._leaders().items():
            with Session(address) as session:
                for topic, index in (self.recent.keys() & led) - lost.keys():
                    # Once this is acknowledged, the high watermark hides no earlier record.
                    end = session.produce(topic, small(b"end"), partition=index)
                    if end.error:
                        raise NotYet(f"{topic}: {end}")
                    values = self.recent[topic, index]
                    found = read_values(session, topic, index, min(values), end.base_offset)
                    lost[topic, index] = [offset for offset, value in values.items() if found.get(offset) != value]
        return lost.keys() == self.recent.keys()

    def assert_complete_segments(self) -> None:
        """After a clean stop: each replica has the records of all rounds."""
        for machine in self.rack.machines:
            for partition, values in self.promised.items():
                batches = [it for path in segments(machine.data, *partition) for it in decode_all(path.read_bytes())]
                found = {batch.base_offset: batch.values[0] for batch in batches}
                missing = [offset for offset, value in values.items() if found.get(offset) != value]
                assert not missing, f"{partition} in {machine.image}"
