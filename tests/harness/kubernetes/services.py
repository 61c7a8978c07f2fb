"""Stands in for cluster DNS and kube-proxy. Like them, it knows only the ready addresses of the EndpointSlices."""

import select
import socket
import socketserver
import struct
import threading
import time
from contextlib import ExitStack, suppress
from typing import Any

from harness.kubernetes.control_plane import CORE, NAMESPACE, ControlPlane

GATEWAY = "10.86.0.1"
DNS_CACHE_SECONDS = 5
TYPE_A = b"\0\1"
NO_ERROR = 0x8580
NXDOMAIN = 0x8583


class Services:
    def __init__(self, plane: ControlPlane, stack: ExitStack) -> None:
        self._plane = plane
        self._stack = stack
        self._names: dict[str, list[str]] = {}
        self._cache: dict[str, tuple[float, list[str]]] = {}
        self._targets: dict[int, tuple[str, int]] = {}
        self._open_ports: set[int] = set()
        self._serve(socketserver.ThreadingUDPServer((GATEWAY, 53), self._resolve))

    def refresh(self) -> None:
        services = self._plane.named(f"{CORE}/services")
        names: dict[str, list[str]] = {}
        targets = {}
        for found in self._plane.named(f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices").values():
            name = found["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in found["endpoints"] or []:
                if name not in services or not endpoint["conditions"]["ready"]:
                    continue
                if port := services[name]["spec"]["ports"][0].get("nodePort"):
                    targets[port] = (endpoint["addresses"][0], found["ports"][0]["port"])
                else:
                    for host in (name, f"{endpoint['hostname']}.{name}"):
                        names.setdefault(f"{host}.{NAMESPACE}.svc.cluster.local", []).extend(endpoint["addresses"])
        self._names = names
        self._targets = targets
        for port in targets.keys() - self._open_ports:
            self._open_ports.add(port)
            self._serve(socketserver.ThreadingTCPServer(("", port), self._forward))

    def _serve(self, server: socketserver.ThreadingTCPServer | socketserver.ThreadingUDPServer) -> None:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self._stack.callback(self._stack.enter_context(server).shutdown)

    def _resolve(self, request: Any, client: Any, _: Any) -> Any:
        query, channel = request
        labels = []
        end = 12
        while size := query[end]:
            labels.append(query[end + 1 : end + 1 + size].decode())
            end += size + 1
        name = ".".join(labels)
        if name not in self._cache or self._cache[name][0] < time.monotonic():
            self._cache[name] = (time.monotonic() + DNS_CACHE_SECONDS, self._names.get(name, []))
        known = self._cache[name][1]
        addresses = known if query[end + 1 : end + 3] == TYPE_A else []
        header = query[:2] + struct.pack(">5H", NO_ERROR if known else NXDOMAIN, 1, len(addresses), 0, 0)
        # Each record points at the question's name.
        records = b"".join(struct.pack(">3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(it) for it in addresses)
        channel.sendto(header + query[12 : end + 5] + records, client)

    def _forward(self, client: socket.socket, *_: Any) -> Any:
        target = self._targets.get(client.getsockname()[1])
        if target is None:
            return
        with suppress(OSError), socket.create_connection(target, timeout=5) as pod:
            other = {client: pod, pod: client}
            while True:
                for source in select.select(list(other), [], [])[0]:
                    if not (data := source.recv(65_536)):
                        return
                    other[source].sendall(data)
