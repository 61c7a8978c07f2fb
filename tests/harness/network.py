"""Hosts in network namespaces, and a router between them that drops packets when a test says so.

The calling thread moves into the router's namespace, and so do the threads and processes that it starts from then on.
They reach every host at all times, and nothing else. The network of this machine does not change.
"""

import ctypes
import os
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest

# linux/sched.h
CLONE_NEWNET = 0x4000_0000
LIBC = ctypes.CDLL(None, use_errno=True)


def ip(*commands: str, inside: Iterable[str] = ()) -> None:
    line = [*inside, "ip", "-batch", "-"]
    done = subprocess.run(line, input="\n".join(commands), text=True, capture_output=True, check=False)
    assert done.returncode == 0, f"ip {commands}: {done.stderr}"


class Network:
    """Skips the test where namespaces cannot be made. The thread that made it must close it."""

    def __init__(self) -> None:
        self._holders: dict[int, subprocess.Popen[bytes]] = {}
        self._dropped: set[tuple[int, int]] = set()
        self._home = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        # The first call shows that the thread may come back.
        if LIBC.setns(self._home, CLONE_NEWNET) != 0 or LIBC.unshare(CLONE_NEWNET) != 0:
            reason = os.strerror(ctypes.get_errno())
            os.close(self._home)
            pytest.skip(f"no network namespace ({reason}); run pytest under `unshare --map-root-user --net`")

    def add_hosts(self, numbers: Iterable[int]) -> None:
        ip("link set lo up")
        settings = Path("/proc/sys/net/ipv4")
        (settings / "ip_forward").write_text("1")
        # The filter would drop the way back too.
        for interfaces in ("all", "default"):
            (settings / "conf" / interfaces / "rp_filter").write_text("0")
        for number in numbers:
            self._add_host(number)

    def _add_host(self, number: int) -> None:
        # The namespace lives as long as this process, which ends when its input closes.
        holder = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "echo ready && exec cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self._holders[number] = holder
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"ready\n", "the namespace of a host was not made"
        link, router = f"host{number}", f"10.0.{number}.1"
        ip(
            f"link add name {link} type veth peer name uplink netns {holder.pid}",
            f"address add {router}/24 dev {link}",
            f"link set {link} up",
        )
        ip(
            "link set lo up",
            f"address add {self.host(number)}/24 dev uplink",
            "link set uplink up",
            f"route add 10.0.0.0/16 via {router}",
            inside=self.inside(number),
        )

    @staticmethod
    def host(number: int) -> str:
        return f"10.0.{number}.2"

    def inside(self, number: int) -> list[str]:
        """The words before a command that is to run on this host."""
        return ["nsenter", f"--target={self._holders[number].pid}", "--net", "--"]

    def drop(self, source: int, target: int) -> None:
        """Packets from the one to the other vanish, and neither is told. The way back stays open."""
        ip(f"rule add {self._rule(source, target)}")
        self._dropped.add((source, target))

    def heal(self) -> None:
        while self._dropped:
            ip(f"rule delete {self._rule(*self._dropped.pop())}")

    def _rule(self, source: int, target: int) -> str:
        return f"from {self.host(source)} to {self.host(target)} priority 100 blackhole"

    def close(self) -> None:
        for holder in self._holders.values():
            holder.communicate()
        if LIBC.setns(self._home, CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns")
        os.close(self._home)
