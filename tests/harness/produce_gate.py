"""A relay between clients and one broker, which holds Produce requests and their answers as a test says."""

import socket
import struct
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from math import inf
from queue import SimpleQueue
from types import SimpleNamespace

from harness.broker import free_port
from harness.connection import decode_answer
from harness.messages import APIS, Api

RECORDED = {APIS[name].key: APIS[name] for name in ("Metadata", "EndTxn")}
# The API and the version of each request whose answer is to be recorded, by correlation id.
Pending = dict[int, tuple[Api, int]]


def frames(source: socket.socket) -> Iterator[bytes]:
    with suppress(OSError), source.makefile("rb") as file:
        while len(head := file.read(4)) == 4 and len(body := file.read(size := int.from_bytes(head))) == size:
            yield head + body


def spawn(job: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=job, args=arguments, daemon=True).start()


def shut(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class ProduceGate:
    """`requests` counts the Produce requests of clients, or those of another `api`.

    `answers` has the broker's answers to them, to Metadata and to EndTxn, by API name. Each has its `arrived_at`.
    """

    def __init__(self, broker_port: int, api: str = "Produce"):
        self.requests = 0
        self.answers: dict[str, list[SimpleNamespace]] = defaultdict(list)
        self._api = APIS[api]
        self._blocked: list[SimpleQueue[tuple[int, bytes] | None]] = []
        self._requests_max = self._answers_max = inf
        self._changed = threading.Condition()
        listener = socket.create_server(("127.0.0.1", free_port()))
        self.address = f"127.0.0.1:{listener.getsockname()[1]}"
        self._sockets = [listener]
        spawn(self._accept, listener, broker_port)

    @property
    def partitions(self) -> list[SimpleNamespace]:
        """The broker's answer for each partition of the counted requests."""
        topics = [topic for answer in self.answers[self._api.name] for topic in getattr(answer, "topics", [])]
        return [partition for topic in topics for partition in topic.partitions]

    @property
    def errors(self) -> list[int]:
        return [partition.error for partition in self.partitions]

    @property
    def held(self) -> int:
        """The frames that wait here. Other requests behind a Produce take places in a client's window too."""
        with self._changed:
            return sum(1 + queue.qsize() for queue in self._blocked)

    def allow(self, requests: float = inf, answers: float = inf) -> None:
        """Lets so many pass, counted from the first."""
        with self._changed:
            self._requests_max = requests
            self._answers_max = answers
            self._changed.notify_all()

    def disconnect(self) -> None:
        """Everything that is held gets lost, and clients may connect again."""
        for each in self._sockets[1:]:
            shut(each)
        self.allow()

    def close(self) -> None:
        """Everything that is held gets lost."""
        for each in self._sockets:
            shut(each)
            each.close()
        self.allow()

    def _accept(self, listener: socket.socket, broker_port: int) -> None:
        with suppress(OSError):
            while True:
                client = listener.accept()[0]
                broker = socket.socket()
                self._sockets += [client, broker]
                if broker.connect_ex(("127.0.0.1", broker_port)):
                    shut(client)
                    continue
                pending: Pending = {}
                spawn(self._relay, self._count_requests(client, pending), broker, lambda: self._requests_max)
                spawn(self._relay, self._count_answers(broker, pending), client, lambda: self._answers_max)

    def _count_requests(self, client: socket.socket, pending: Pending) -> Iterator[tuple[int, bytes]]:
        for frame in frames(client):
            key, version, correlation_id = struct.unpack_from(">hhi", frame, 4)
            if key == self._api.key:
                pending[correlation_id] = self._api, version
                self.requests += 1
            elif key in RECORDED:
                pending[correlation_id] = RECORDED[key], version
            yield self.requests if key == self._api.key else 0, frame

    def _count_answers(self, broker: socket.socket, pending: Pending) -> Iterator[tuple[int, bytes]]:
        for frame in frames(broker):
            (correlation_id,) = struct.unpack_from(">i", frame, 4)
            api, version = pending.pop(correlation_id, (None, 0))
            if api:
                answer = decode_answer(api, version, frame[4:], correlation_id)
                answer.arrived_at = time.monotonic()
                self.answers[api.name].append(answer)
            yield len(self.answers[self._api.name]) if api is self._api else 0, frame

    def _relay(self, numbered: Iterator[tuple[int, bytes]], target: socket.socket, limit: Callable[[], float]) -> None:
        """Reads on while a frame is held, so that the frames behind it are counted."""
        held: SimpleQueue[tuple[int, bytes] | None] = SimpleQueue()

        def send() -> None:
            with suppress(OSError):
                for number, frame in iter(held.get, None):
                    with self._changed:
                        while number > limit():
                            self._blocked.append(held)
                            self._changed.wait()
                            self._blocked.remove(held)
                    target.sendall(frame)
            shut(target)

        spawn(send)
        for each in numbered:
            held.put(each)
        held.put(None)
