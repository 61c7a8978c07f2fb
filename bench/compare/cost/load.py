"""An idempotent producer and its readers, which go in steps and check every response.

The harness's codec would take longer than the broker. So a step packs its own requests, in versions whose fields have
fixed sizes.
"""

import ssl
import struct
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from types import SimpleNamespace

from brokers import Cluster
from crc32c import crc32c

from harness.batch import CRC_AT, CRC_COVERS_FROM, HEADER
from harness.connection import Connection
from harness.waiting import NotYet, until

from .shapes import Shape, template

# The API key and the version.
PRODUCE = (0, 7)
FETCH = (1, 11)
TIMEOUT_SECONDS = 60
MIB = 1 << 20
MAGIC_AT = 16
PRODUCER_AT = 43
# Partition, error, base offset.
PRODUCED = struct.Struct(">ihq16x")
# Partition, error, high watermark, bytes of records.
FETCHED = struct.Struct(">ihq24xi")


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise AssertionError(f"{what}: found {found}, expected {expected}")


def frame(api: tuple[int, int], correlation_id: int, body: bytes) -> bytes:
    return struct.pack(">ihhih4s", 14 + len(body), *api, correlation_id, 4, b"cost") + body


class Link(Connection):
    def __init__(self, cluster: Cluster, has_tls: bool):
        super().__init__(cluster.tls_address if has_tls else cluster.address, TIMEOUT_SECONDS)
        if has_tls:
            context = ssl.create_default_context(cafile=cluster.authority)
            self.socket = context.wrap_socket(self.socket, server_hostname=self.socket.getpeername()[0])
        self.buffer = memoryview(bytearray(2 * MIB))
        self.session_id = 0
        self.waited_seconds = 0.0

    def make_room(self, response_bytes: int) -> None:
        if len(self.buffer) < response_bytes:
            self.buffer = memoryview(bytearray(response_bytes))

    def exchange(self, api: tuple[int, int], bodies: list[bytes]) -> list[memoryview]:
        """Sends all requests at once. The bodies of the responses are valid until the next exchange."""
        frames = b"".join(frame(api, number, body) for number, body in enumerate(bodies))
        responses = []
        start = filled = 0
        begun = time.perf_counter()
        self.socket.sendall(frames)
        for number in range(len(bodies)):
            filled = self._fill(filled, start + 8)
            length, correlation_id = struct.unpack_from(">ii", self.buffer, start)
            expect("correlation id", correlation_id, number)
            end = start + 4 + length
            filled = self._fill(filled, end)
            responses.append(self.buffer[start + 8 : end])
            start = end
        self.waited_seconds += time.perf_counter() - begun
        expect("bytes of the responses", filled, start)
        return responses

    def _fill(self, filled: int, wanted: int) -> int:
        while filled < wanted:
            received = self.socket.recv_into(self.buffer[filled:])
            if not received:
                raise EOFError(f"received {filled} of {wanted} bytes")
            filled += received
        return filled


class Load:
    def __init__(self, topic: str, shape: Shape, links: list[Link]):
        self.topic = topic
        self.shape = shape
        self.links = links
        # The start of a list of one topic, in requests and responses.
        self.topics = struct.pack(">ih", 1, len(topic)) + topic.encode()
        self.producer = until("a producer id", lambda: accepted(links[0].call("InitProducerId", 4)))
        self.batches = [bytearray(template(shape, partition)) for partition in range(shape.partitions)]
        self.step_bytes = sum(map(len, self.batches))
        self.steps = 0
        self.acks = -1

    def step(self) -> float:
        """Returns the seconds from requests to responses, which leave out building and checking them."""
        for link in self.links:
            link.waited_seconds = 0
        offset = self.steps * self.shape.batch_records
        self._stamp(sequence=offset)
        self._produce(self.links[0], offset)
        for reader in self.links[1:]:
            self._check_fetched(self.fetch(reader, offset), offset)
        self.steps += 1
        return sum(link.waited_seconds for link in self.links)

    def produce(self) -> None:
        """A step without its readers."""
        offset = self.steps * self.shape.batch_records
        self._stamp(sequence=offset)
        self._produce(self.links[0], offset)
        self.steps += 1

    def read_old(self, link: Link, step: int) -> int:
        """Fetches up to 1 MiB of each partition from a step on, and returns the next step.

        It checks the offset and the records of each partition's last whole batch.
        """
        link.make_room(len(self.batches) * (MIB + FETCHED.size) + MIB)
        entries = self.fetch(link, step * self.shape.batch_records)
        counts: list[int] = []
        end = 0
        while end < len(entries):
            partition, error, _, length = FETCHED.unpack_from(entries, end)
            sent = self.batches[partition]
            counts.append(length // len(sent))
            expect("Fetch's error, and whether it has a batch", (error, counts[-1] > 0), (0, True))
            start = end + FETCHED.size
            end = start + length
            last = entries[start + (counts[-1] - 1) * len(sent) :][: len(sent)]
            expect("a batch's offset", int.from_bytes(last[:8]), (step + counts[-1] - 1) * self.shape.batch_records)
            if not sent.endswith(last[HEADER.size :]):
                raise AssertionError(f"partition {partition} has other records after step {step} than were sent")
        expect("partitions, and different counts of batches", (len(counts), len(set(counts))), (len(self.batches), 1))
        return step + counts[0]

    def _stamp(self, sequence: int) -> None:
        stamp = struct.pack(">qhi", self.producer.producer_id, self.producer.producer_epoch, sequence)
        for batch in self.batches:
            batch[PRODUCER_AT : PRODUCER_AT + len(stamp)] = stamp
            struct.pack_into(">I", batch, CRC_AT, crc32c(memoryview(batch)[CRC_COVERS_FROM:]))

    def produce_bodies(self) -> list[bytes]:
        entries = [struct.pack(">ii", partition, len(batch)) + batch for partition, batch in enumerate(self.batches)]
        count = 1 if self.shape.has_request_per_batch else len(entries)
        # No transactional id.
        head = struct.pack(">hhi", -1, self.acks, TIMEOUT_SECONDS * 1000) + self.topics + struct.pack(">i", count)
        return [b"".join([head, *entries[first : first + count]]) for first in range(0, len(entries), count)]

    def _produce(self, link: Link, offset: int) -> None:
        bodies = self.produce_bodies()
        results = b"".join(response[len(self.topics) + 4 : -4] for response in link.exchange(PRODUCE, bodies))
        expect("bytes of Produce's results", len(results), len(self.batches) * PRODUCED.size)
        # A dropped duplicate gets no error, but the offset of the original.
        for partition, result in enumerate(sorted(PRODUCED.iter_unpack(results))):
            expect("Produce's partition, error and offset", result, (partition, 0, offset))

    def fetch(self, link: Link, offset: int) -> memoryview:
        """Returns the partitions of the response."""
        session_epoch = self.steps if self.shape.has_sessions else -1
        # A consumer with Java's limits, which does not wait and reads uncommitted records.
        head = struct.pack(">iiiibii", -1, 0, 1, 50 * MIB, 0, link.session_id, session_epoch)
        position = struct.pack(">iqqi", -1, offset, -1, MIB)
        entries = [partition.to_bytes(4) + position for partition in range(self.shape.partitions)]
        # No forgotten topics, and no rack.
        tail = struct.pack(">ih", 0, 0)
        (response,) = link.exchange(FETCH, [b"".join([head, self.topics, len(entries).to_bytes(4), *entries, tail])])
        error, link.session_id = struct.unpack_from(">4xhi", response)
        expect("Fetch's error, and whether it has a session", (error, link.session_id != 0), (0, session_epoch >= 0))
        return response[10 + len(self.topics) + 4 :]

    def _check_fetched(self, entries: memoryview, offset: int) -> None:
        unread = dict(enumerate(self.batches))
        end_offset = offset + self.shape.batch_records
        end = 0
        while end < len(entries):
            partition, error, watermark, length = FETCHED.unpack_from(entries, end)
            sent = unread.pop(partition, b"")
            expect("Fetch's error, high watermark and bytes", (error, watermark, length), (0, end_offset, len(sent)))
            start = end + FETCHED.size
            end = start + length
            expect("a batch's offset and length", struct.unpack_from(">qi", entries, start), (offset, length - 12))
            if not sent.endswith(entries[start + MAGIC_AT : end]):
                raise AssertionError(f"partition {partition} has other bytes at offset {offset} than were sent")
        expect("partitions that Fetch left out", list(unread), [])


def accepted(result: SimpleNamespace) -> SimpleNamespace:
    if result.error:
        raise NotYet(result)
    return result


def create_topics(cluster: Cluster, names: list[str], partitions: int, configs: Mapping[str, object]) -> None:
    """Every node has a replica of each partition, and the first node leads."""
    replicas = [node.node_id for node in cluster.nodes]
    description = {
        "assignments": [{"index": index, "broker_ids": replicas} for index in range(partitions)],
        "configs": [{"name": name, "value": str(value)} for name, value in configs.items()],
    }
    with Connection(cluster.address, TIMEOUT_SECONDS) as connection:
        response = connection.call("CreateTopics", 7, topics=[{"name": name, **description} for name in names])
    expect("CreateTopics' errors", {topic.error for topic in response.topics}, {0})


def await_leader(cluster: Cluster, names: list[str], partitions: int) -> None:
    def ends(name: str, indexes: Iterable[int]) -> list[SimpleNamespace]:
        topic = {"name": name, "partitions": [{"index": index, "timestamp": -1} for index in indexes]}
        return list(connection.call("ListOffsets", 7, topics=[topic]).topics[0].partitions)

    def led(name: str, index: int) -> SimpleNamespace:
        return accepted(*ends(name, [index]))

    with Connection(cluster.address, TIMEOUT_SECONDS) as connection:
        for name in names:
            # Polling all partitions would take the core from a broker that is opening them.
            for end in ends(name, range(partitions)):
                if end.error:
                    until("a leader", partial(led, name, end.index))


def delete_topics(cluster: Cluster, names: list[str]) -> None:
    with Connection(cluster.address, TIMEOUT_SECONDS) as connection:
        response = connection.call("DeleteTopics", 5, topic_names=names)
    expect("DeleteTopics' errors", {topic.error for topic in response.topics}, {0})


@contextmanager
def created(cluster: Cluster, topic: str, shape: Shape, configs: Mapping[str, object] | None = None) -> Iterator[Load]:
    """A load on a new topic, which outlasts the block."""
    # A follower that drops out must fail the run, and not make it cheaper.
    durability = {"min.insync.replicas": len(cluster.nodes)} | ({"flush.messages": 1} if shape.is_strict else {})
    create_topics(cluster, [topic], shape.partitions, {**durability, **(configs or {})})
    await_leader(cluster, [topic], shape.partitions)
    with ExitStack() as stack:
        yield Load(topic, shape, [stack.enter_context(Link(cluster, shape.has_tls)) for _ in range(1 + shape.readers)])


@contextmanager
def opened(cluster: Cluster, topic: str, shape: Shape, configs: Mapping[str, object] | None = None) -> Iterator[Load]:
    """A load on a new topic, which is deleted after the block."""
    with created(cluster, topic, shape, configs) as load:
        yield load
    delete_topics(cluster, [topic])
