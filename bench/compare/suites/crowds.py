"""Latency through TLS, and memory, beside crowds of connections that make no progress."""

import os
import resource
import socket
import ssl
import struct
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from itertools import cycle
from pathlib import Path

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
# A host that takes a larger share of a virtual machine's time decides the p99, with or without a crowd.
STOLEN_PERCENT_MAX = 2
TRIES_MAX = 5

# The figures of each row in one round.
Round = dict[str, Figures]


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


def stolen_seconds() -> float:
    """The time for which the host ran something else while a core had work, as an average of all cores."""
    ticks = int(Path("/proc/stat").read_text().split()[8])
    return ticks / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


def beside(loads: Loads, crowd: Crowd, topic: str) -> Figures:
    begun, stolen = time.monotonic(), stolen_seconds()
    figures = latency.own_client(loads, topic, RATE, min(loads.sizes.seconds, CROWD_SECONDS_MAX))
    figures["stolen"] = 100 * (stolen_seconds() - stolen) / (time.monotonic() - begun)
    return figures | {"memory": loads.life.peak_memory_mb(), "open": crowd.still_open()}


def beside_new(loads: Loads, add: Callable[[Crowd, int], None], size: int) -> Figures:
    topic = loads.fresh_topic(1)
    with Crowd(loads.life.tls[0]) as crowd:
        add(crowd, size)
        return beside(loads, crowd, topic)


def least_disturbed(attempt: Callable[[], Round]) -> Round:
    """Repeats a round that the host has disturbed. The choice never looks at the latency."""

    def stolen(rows: Round) -> float:
        return float(max(figures["stolen"] for figures in rows.values()))

    tries = [attempt()]
    while stolen(tries[-1]) > STOLEN_PERCENT_MAX and len(tries) < TRIES_MAX:
        tries.append(attempt())
    return {row: figures | {"tries": len(tries)} for row, figures in min(tries, key=stolen).items()}


def measure(loads: Loads) -> Iterator[tuple[str, Figures]]:
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    count = loads.sizes.tls_connections

    def rounds(attempt: Callable[[], Round]) -> Iterator[tuple[str, Figures]]:
        for _ in range(loads.rounds):
            yield from least_disturbed(attempt).items()

    loads.life.settle()
    # Memory is the peak so far. So the crowds grow, and the peak without one is taken first.
    at_first = {"memory": beside_new(loads, Crowd.add_idle, 0)["memory"]}
    # These two rows take turns, so that the host disturbs both alike. Larger crowds take too long to gather.
    yield from rounds(
        lambda: {
            ALONE: beside_new(loads, Crowd.add_idle, 0) | at_first,
            SLOW: beside_new(loads, Crowd.add_slow, count // 10),
        }
    )
    yield from rounds(lambda: {UNFINISHED: beside_new(loads, Crowd.add_unfinished, count // 2)})
    with Crowd(loads.life.tls[0]) as crowd:
        crowd.add_idle(count)
        yield from rounds(lambda: {IDLE: beside(loads, crowd, loads.fresh_topic(1))})
