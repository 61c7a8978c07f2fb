"""Sends generated requests, each on a connection of its own, and measures them."""

import itertools
import select
import struct
import time
from contextlib import suppress
from dataclasses import dataclass

from growth.client import ADMIN, Client, errors
from growth.counter import Cost
from growth.node import LargeNode
from growth.preludes import PRELUDES
from growth.rule import SMALL
from growth.schema import APIS
from growth.shapes import Generator, Shape, matches
from growth.vocabulary import FRESH
from harness.waiting import CHANGE_SECONDS_MAX
from harness.wire import Writer

SERIALS = itertools.count()
# These may wait for the other members of a group. They count as served once the node has been found idle so often.
WAITING = ("JoinGroup", "SyncGroup")
IDLE_LOOKS_MAX = 10
LOOK_SECONDS = 0.02


def next_serial() -> str:
    return f"{next(SERIALS):0{len(FRESH)}}"


class RenamingClient(Client):
    def __init__(self, address: str, user: str):
        self.serial = next_serial().encode()
        super().__init__(address, user)

    def send_frame(self, frame: bytes) -> None:
        super().send_frame(frame.replace(FRESH.encode(), self.serial))


@dataclass
class Sender:
    node: LargeNode
    address: str
    user: str = ADMIN
    # As a broker forwards a request to the controller.
    in_envelope: bool = False

    def versions(self, name: str) -> range:
        with Client(self.address) as client:
            offered = {it.api_key: it for it in client.must("ApiVersions", 0).api_keys}
        assert offered.keys() <= {api.key for api in APIS.values()}, "the node offers an API without a schema"
        found = offered.get(APIS[name].key)
        return range(found.min_version, found.max_version + 1) if found else range(0)

    def plain_errors(self, generator: Generator) -> set[int]:
        with RenamingClient(self.address, self.user) as client:
            sent = self._send(client, generator, self._prepare(client, generator, Shape(), SMALL))
            return errors(client.receive(generator.api.name, generator.version, sent))

    def cost(self, generator: Generator, shape: Shape, size: int) -> Cost:
        with RenamingClient(self.address, self.user) as client:
            body = self._prepare(client, generator, shape, size)

            def exchange() -> None:
                # A node refuses by closing the connection if the response has no place for an error.
                with client, suppress(EOFError, ConnectionError):
                    self._send(client, generator, body)
                    if generator.api.name not in WAITING or self._is_answered(client):
                        client.receive_frame()

            cost = self.node.counter.measure(exchange)
        assert self.node.is_alive(), f"{shape} ended the node:\n{self.node.output_tail()}"
        return cost

    def _prepare(self, client: Client, generator: Generator, shape: Shape, size: int) -> bytes:
        values = generator.values(shape, size)
        for pattern, prelude in PRELUDES.items():
            if matches(pattern, generator.api.name):
                prelude(client, values)
        return generator.encode(values)

    def _send(self, client: Client, generator: Generator, body: bytes) -> int:
        key, version = generator.api.key, generator.version
        is_flexible = generator.api.is_flexible(version)
        if not self.in_envelope:
            return client.send_body(key, version, body, is_flexible)
        header = struct.pack(">hhih", key, version, 0, 0) + bytes(is_flexible)
        principal = Writer().integer("i16", 0)
        for text in "User", self.user:
            principal.unsigned_varint(len(text) + 1).raw(text.encode())
        origin = {"request_principal": principal.raw(bytes(2)).bytes(), "client_host_address": bytes([127, 0, 0, 1])}
        return client.send("Envelope", 0, request_data=header + body, **origin)

    def _is_answered(self, client: Client) -> bool:
        deadline, idle_looks = time.monotonic() + CHANGE_SECONDS_MAX, 0
        while idle_looks < IDLE_LOOKS_MAX:
            if select.select([client.socket], [], [], LOOK_SECONDS)[0]:
                return True
            assert time.monotonic() < deadline, "the node neither answers nor rests"
            idle_looks += self.node.counter.is_idle()
        return False
