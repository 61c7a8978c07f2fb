"""Latency through TLS, and memory, beside crowds of connections that make no progress."""

import resource
import socket
import ssl
import struct
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import cycle

from loads import Figures, Loads, repeated

from . import latency
from .tls import CIPHER

RATE = 1_000
# Handshakes that are begun at once: fewer than Kafka's backlog of 50 connections.
HELLOS_IN_FLIGHT = 40
ALONE = f"{RATE:,}/s, alone"
IDLE = f"{RATE:,}/s, beside idle connections"
UNFINISHED = f"{RATE:,}/s, beside unfinished handshakes"
SLOW = f"{RATE:,}/s, beside senders of one byte a second"
SLOW_REQUEST_BYTES = 100_000
# Corelane closes a connection whose handshake takes 10 s. The row must be over by then.
CROWD_SECONDS_MAX = 3
ANSWER_SECONDS_MAX = 60


class Crowd(ExitStack):
    """Connections that stay open until the block ends."""

    def __init__(self, address: str):
        super().__init__()
        host, port = address.split(":")
        self.host, self.port = host, int(port)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        # It would take most of the time to check the same certificate again and again.
        self.context.check_hostname, self.context.verify_mode = False, ssl.CERT_NONE
        self.sockets: list[socket.socket] = []

    def connect(self) -> socket.socket:
        plain = socket.create_connection((self.host, self.port), ANSWER_SECONDS_MAX)
        # A reset at the end leaves no ports in TIME_WAIT for the next row.
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return plain

    def add_idle(self, count: int) -> None:
        for _ in range(count):
            secured = self.enter_context(self.context.wrap_socket(self.connect(), server_hostname=self.host))
            assert CIPHER in (secured.cipher() or ())
            self.sockets.append(secured)

    def add_unfinished(self, count: int) -> None:
        """Each sends a ClientHello, and does not answer the broker's reply."""
        outgoing = ssl.MemoryBIO()
        with suppress(ssl.SSLWantReadError):
            self.context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=self.host).do_handshake()
        hello = outgoing.read()
        for begun in range(0, count, HELLOS_IN_FLIGHT):
            some = [self.enter_context(self.connect()) for _ in range(min(HELLOS_IN_FLIGHT, count - begun))]
            for plain in some:
                plain.sendall(hello)
            assert all(plain.recv(1) for plain in some), "the broker closed a new connection"
            self.sockets += some

    def add_slow(self, count: int) -> None:
        """Each announces a large request, and sends one byte of it each second."""
        self.add_idle(count)
        for each in self.sockets:
            each.sendall(struct.pack(">i", SLOW_REQUEST_BYTES))
        turns = cycle(self.sockets)

        def send_byte() -> None:
            # `still_open` reports those that the broker has closed.
            with suppress(OSError):
                next(turns).sendall(b"\0")

        self.enter_context(repeated(send_byte, 1 / count))

    def still_open(self) -> int:
        established = b"\x01"
        return sum(each.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == established for each in self.sockets)


def measure(loads: Loads) -> Iterator[tuple[str, Figures]]:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    count, seconds = loads.sizes.tls_connections, min(loads.sizes.seconds, CROWD_SECONDS_MAX)
    # Memory is the peak so far, so the crowds grow. Unfinished handshakes last for one round only.
    crowds = [
        (ALONE, Crowd.add_idle, 0, loads.rounds),
        (SLOW, Crowd.add_slow, count // 10, loads.rounds),
        *[(UNFINISHED, Crowd.add_unfinished, count // 2, 1)] * loads.rounds,
        (IDLE, Crowd.add_idle, count, loads.rounds),
    ]
    loads.life.settle()
    for row, add, size, rounds in crowds:
        topics = [loads.fresh_topic(1) for _ in range(rounds)]
        with Crowd(loads.life.tls[0]) as crowd:
            add(crowd, size)
            for topic in topics:
                figures = latency.own_client(loads, topic, RATE, seconds)
                yield row, figures | {"memory": loads.life.peak_memory_mb(), "open": crowd.still_open()}
