"""A disk that is slow for one file."""

import fcntl
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def stalling(path: Path) -> Iterator[Callable[[], bool]]:
    """A process that opens this new file for writing has to wait, as for a slow disk (fcntl(2), leases). Gives a
    function that says whether one has tried."""
    before = signal.signal(signal.SIGIO, signal.SIG_IGN)
    descriptor = os.open(path, os.O_RDONLY | os.O_CREAT | os.O_EXCL)
    try:
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        yield lambda: fcntl.fcntl(descriptor, fcntl.F_GETLEASE) == fcntl.F_UNLCK
        assert path.exists(), "the kernel has ended the lease, so something has waited for it"
    finally:
        os.close(descriptor)
        signal.signal(signal.SIGIO, before)
