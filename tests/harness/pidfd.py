"""Descriptors of processes, which no later process with the same id can be mistaken for.

Portable builds of Python lack `os.pidfd_open`, so these make the system calls themselves.
"""

import ctypes
import os
import signal

# The same on every architecture.
SYS_PIDFD_SEND_SIGNAL = 424
SYS_PIDFD_OPEN = 434


def opened(pid: int) -> int:
    """It becomes readable when the process ends."""
    return _call(SYS_PIDFD_OPEN, pid, 0)


def kill(descriptor: int) -> None:
    _call(SYS_PIDFD_SEND_SIGNAL, descriptor, signal.SIGKILL, 0, 0)


def _call(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
