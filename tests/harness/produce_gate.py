"""A relay between clients and one broker, which holds Produce requests and their answers as a test says."""

import socket
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from math import inf
from queue import SimpleQueue

from harness.broker import free_port
from harness.connection import decode_answer
from harness.messages import APIS

PRODUCE = APIS["Produce"]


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
    """`requests` counts the Produce requests of clients. `errors` has the broker's code for each of their batches."""

    def __init__(self, broker_port: int):
        self.requests = 0
        self._blocked: list[SimpleQueue[tuple[int, bytes] | None]] = []
        self.errors: list[int] = []
        self._requests_max = self._answers_max = inf
        self._changed = threading.Condition()
        listener = socket.create_server(("127.0.0.1", free_port()))
        self.address = f"127.0.0.1:{listener.getsockname()[1]}"
        self._sockets = [listener]
        spawn(self._accept, listener, broker_port)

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
                versions: dict[int, int] = {}
                spawn(self._relay, self._count_requests(client, versions), broker, lambda: self._requests_max)
                spawn(self._relay, self._count_answers(broker, versions), client, lambda: self._answers_max)

    def _count_requests(self, client: socket.socket, versions: dict[int, int]) -> Iterator[tuple[int, bytes]]:
        for frame in frames(client):
            key, version, correlation_id = struct.unpack_from(">hhi", frame, 4)
            if key == PRODUCE.key:
                versions[correlation_id] = version
                self.requests += 1
            yield self.requests if key == PRODUCE.key else 0, frame

    def _count_answers(self, broker: socket.socket, versions: dict[int, int]) -> Iterator[tuple[int, bytes]]:
        for frame in frames(broker):
            (correlation_id,) = struct.unpack_from(">i", frame, 4)
            if version := versions.pop(correlation_id, None):
                topics = decode_answer(PRODUCE, version, frame[4:], correlation_id).topics
                self.errors += [partition.error for topic in topics for partition in topic.partitions]
            yield len(self.errors) if version else 0, frame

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
