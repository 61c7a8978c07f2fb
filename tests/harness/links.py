"""Connections between the nodes of a cluster, which a test can cut.

Each node advertises a relay in place of its own port. A relay asks the kernel which node's process has connected, so
it needs no privileges, and nodes need not name themselves. Connections of tools and tests always pass.
"""

import asyncio
import os
import socket
import struct
import sys
import threading
from collections import Counter
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from harness.broker import free_port

PIECE_BYTES_MAX = 1 << 16
SWITCH_SECONDS = 0.0002
# From one node to another; `None` stands for a tool or a test.
Way = tuple[int | None, int | None]
# linux/netlink.h, linux/sock_diag.h
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1
# close() then sends a reset, as a host does that has no such connection.
RESET_AT_CLOSE = struct.pack("ii", 1, 0)


def reset(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
    connection.close()


def inode_of_connection(from_port: int, to_port: int) -> int:
    """That of the socket at `from_port`, as `ss` asks for it (sock_diag(7)). To look for it in /proc/net/tcp takes the
    kernel some 20 ms."""
    loopback = bytes([127, 0, 0, 1]) + bytes(12)
    ports = struct.pack(">HH", from_port, to_port)
    any_state = any_cookie = 0xFFFF_FFFF
    wanted = struct.pack("=BBBxI", socket.AF_INET, socket.IPPROTO_TCP, 0, any_state)
    wanted += ports + loopback + loopback + struct.pack("=III", 0, any_cookie, any_cookie)
    header = struct.pack("=IHHII", 16 + len(wanted), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + wanted)
        answer = kernel.recv(4096)
    # The socket may be closed by now.
    is_found = struct.unpack_from("=H", answer, 4)[0] == SOCK_DIAG_BY_FAMILY
    return int(struct.unpack_from("=I", answer, 84)[0]) if is_found else 0


def has_open(process_id: int, name: str) -> bool:
    directory = f"/proc/{process_id}/fd"
    # The process may end, or close some of its files meanwhile.
    with suppress(OSError):
        for descriptor in reversed(os.listdir(directory)):
            with suppress(OSError):
                if os.readlink(f"{directory}/{descriptor}") == name:
                    return True
    return False


class NoLinks:
    """For a cluster whose nodes reach each other directly, as a measurement wants it."""

    def __init__(self) -> None:
        self.process_ids: dict[int, int] = {}

    def relay(self, _node: int, port: int) -> int:
        return port

    def delay(self, _source: int, _seconds: float) -> None:
        """Nothing can be delayed."""

    def is_cut(self, _one: int, _other: int) -> bool:
        return False

    def heal(self) -> None:
        """Nothing can be cut."""

    def close(self) -> None:
        """Nothing is open."""


class Links(NoLinks):
    """All relays of a cluster, run by one thread."""

    def __init__(self) -> None:
        # The cluster keeps `process_ids` up to date.
        super().__init__()
        # Changes each piece that passes.
        self.rewrite: Callable[[bytes], bytes] = bytes
        self._listeners: list[socket.socket] = []
        self._silent: dict[Way, asyncio.Event] = {}
        self._delays: dict[int | None, float] = {}
        self._refused: set[frozenset[int]] = set()
        # How often the connections of each node were stranded.
        self._strandings: Counter[int | None] = Counter()
        self._open: dict[asyncio.Task[None], frozenset[int]] = {}
        # A test that computes something would hold up the relays for 5 ms at each packet.
        sys.setswitchinterval(SWITCH_SECONDS)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="links", daemon=True)
        self._thread.start()

    def relay(self, node: int, port: int) -> int:
        """The port to advertise for this node, whose process listens on `port`."""
        listener = socket.socket()
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", free_port()))
        listener.listen(128)
        listener.setblocking(False)
        self._listeners.append(listener)
        asyncio.run_coroutine_threadsafe(self._accept(listener, node, port), self._loop)
        return int(listener.getsockname()[1])

    def delay(self, source: int, seconds: float) -> None:
        """Everything that this node sends arrives so much later. `heal` does not end that."""
        self._delays[source] = seconds

    def is_cut(self, one: int, other: int) -> bool:
        return (one, other) in self._silent or (other, one) in self._silent or frozenset((one, other)) in self._refused

    def silence(self, one: int, other: int) -> None:
        """Nothing arrives between the two any more, and neither notices it: a cable is cut. What was on its way arrives
        after `heal`."""
        self.silence_one_way(one, other)
        self.silence_one_way(other, one)

    def silence_one_way(self, source: int, target: int) -> None:
        """What the one sends does not arrive at the other, but what the other sends does: half of a pair of fibres."""

        async def cut() -> None:
            self._silent.setdefault((source, target), asyncio.Event())

        self._run(cut())

    def strand(self, node: int) -> None:
        """The connections that this node has now carry nothing any more, not even their end, and `heal` does not change
        that: its machine is gone. New connections pass, as to a machine that has taken its place."""

        async def cut() -> None:
            self._strandings[node] += 1

        self._run(cut())

    def refuse(self, one: int, other: int) -> None:
        """Connections between the two are reset, and so are new ones: a firewall has a new rule."""

        async def cut() -> None:
            pair = frozenset((one, other))
            self._refused.add(pair)
            for task in [task for task, between in self._open.items() if between == pair]:
                task.cancel()

        self._run(cut())

    def heal(self) -> None:
        async def join() -> None:
            self._refused.clear()
            while self._silent:
                self._silent.popitem()[1].set()

        self._run(join())

    def close(self) -> None:
        async def end() -> None:
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

        self._run(end())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()
        for listener in self._listeners:
            listener.close()

    def _run(self, work: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result(60)

    async def _accept(self, listener: socket.socket, node: int, port: int) -> None:
        while True:
            accepted, address = await self._loop.sock_accept(listener)
            # On a busy machine this takes longer than nodes wait before they connect again. On the loop, it would then
            # stop every link for good.
            sources = await asyncio.to_thread(self._owners, address[1], listener.getsockname()[1])
            way = (sources[0] if sources else None, node)
            pair = frozenset([node, *sources])
            task = self._loop.create_task(self._connect(accepted, port, way, pair))
            self._open[task] = pair
            task.add_done_callback(self._open.pop)

    def _owners(self, from_port: int, to_port: int) -> list[int]:
        """The node that has made a connection, unless it is a tool's or closed already."""
        if inode := inode_of_connection(from_port, to_port):
            for node, process_id in list(self.process_ids.items()):
                if has_open(process_id, f"socket:[{inode}]"):
                    return [node]
        return []

    async def _connect(self, accepted: socket.socket, port: int, way: Way, pair: frozenset[int]) -> None:
        onward = socket.socket()
        close: Callable[[socket.socket], None] = reset
        try:
            if pair in self._refused:
                return
            back = way[::-1]
            await self._passage(way)
            await self._passage(back)
            for end in (accepted, onward):
                end.setblocking(False)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await self._loop.sock_connect(onward, ("127.0.0.1", port))
            ways = [
                self._loop.create_task(self._pump(accepted, onward, way)),
                self._loop.create_task(self._pump(onward, accepted, back)),
            ]
            try:
                await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
                close = socket.socket.close
            finally:
                for one_way in ways:
                    one_way.cancel()
                await asyncio.gather(*ways, return_exceptions=True)
        except OSError:
            # Nobody listens there: the node is down.
            pass
        finally:
            close(accepted)
            close(onward)

    async def _pump(self, source: socket.socket, target: socket.socket, way: Way) -> None:
        """One way of a connection, until its source closes. Over a silent link nobody learns of that either."""
        data = b"begin"
        strandings = [self._strandings[node] for node in way]
        while data:
            try:
                data = await self._loop.sock_recv(source, PIECE_BYTES_MAX)
            except ConnectionError:
                data = b""
            # Even without a delay: nothing else here yields while the sockets are ready.
            await asyncio.sleep(self._delays.get(way[0], 0))
            await self._passage(way)
            if strandings != [self._strandings[node] for node in way]:
                await asyncio.Event().wait()
            await self._loop.sock_sendall(target, self.rewrite(data))

    async def _passage(self, way: Way) -> None:
        while (silent := self._silent.get(way)) is not None:
            await silent.wait()
