"""Disks on which every sync is slow, through a preloaded library. The nodes use epoll, since io_uring bypasses libc."""

import subprocess
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.nodes import Node


class SlowSyncs:
    """For nodes of Corelane that have not been formatted yet."""

    def __init__(self, nodes: Iterable[Node], directory: Path, seconds: float):
        library, source = directory / "slow_syncs.so", Path(__file__).with_suffix(".c")
        options = ["-shared", "-fPIC", "-Wall", f"-DSYNC_MS={round(seconds * 1_000)}"]
        subprocess.run(["cc", *options, "-o", library, source, "-ldl"], check=True)
        self._switches: dict[int, Path] = {}
        for node in nodes:
            switch = self._switches[node.node_id] = directory / f"slow-syncs-{node.node_id}"
            node.settings["corelane.io.engine"] = "epoll"
            node.before += ["env", f"LD_PRELOAD={library}", f"SLOW_SYNCS_SWITCH={switch}"]

    @contextmanager
    def on(self, numbers: Collection[int]) -> Iterator[None]:
        """Fails unless each of these nodes has begun a slow sync in the end."""
        for number in numbers:
            self._switches[number].touch()
        try:
            yield
            for number in numbers:
                assert self._switches[number].stat().st_size > 0, f"no sync of node {number} was slow"
        finally:
            for number in numbers:
                self._switches[number].unlink()
