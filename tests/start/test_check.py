"""`corelane check` on machines that lack something for real.

tools/bin/tests/commands/check.rs has its output and exit status.
"""

import errno
import json
import os
import subprocess

from harness.broker import Corelane
from harness.machine import own_mounts, without_io_uring

ENDS_SECONDS_MAX = 120


def check(directory, *, before=(), **how) -> dict[str, dict]:
    """What it finds with a data directory, by the name of the check."""
    command = [*before, Corelane.binary, "check", "--json", "--dir", str(directory)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=ENDS_SECONDS_MAX, check=False, **how)
    rows = [json.loads(line) for line in ended.stdout.splitlines()]
    assert ended.returncode == any(row["verdict"] == "costs" for row in rows), ended
    return {row["check"]: row for row in rows}


def test_io_uring_forbidden_by_a_filter_of_system_calls(tmp_path):
    found = check(tmp_path, preexec_fn=without_io_uring(errno.EPERM))["io_uring"]
    assert found["verdict"] == "costs"
    assert "io_uring_setup" in found["fix"] and "seccomp" in found["fix"]
    assert check(tmp_path)["io_uring"]["verdict"] != "costs"


def can_read_without_waiting(directory, before=()) -> bool:
    """The same question, asked by another program."""
    script = """
import ctypes, errno, os, sys, tempfile
RWF_NOWAIT = 8
with tempfile.TemporaryFile(dir=sys.argv[1]) as file:
    file.write(b"x")
    file.flush()
    byte = ctypes.c_char()
    vector = (ctypes.c_size_t * 2)(ctypes.addressof(byte), 1)
    # Portable builds of Python lack the flag.
    read = ctypes.CDLL(None, use_errno=True).preadv2(file.fileno(), vector, 1, ctypes.c_long(0), RWF_NOWAIT)
    if read < 0 and ctypes.get_errno() != errno.EAGAIN:
        sys.exit(os.strerror(ctypes.get_errno()))
"""
    return subprocess.run([*before, "python3", "-c", script, str(directory)], check=False).returncode == 0


def test_data_in_the_image_of_a_container(tmp_path):
    """The writable layer of a container cannot read without waiting; other file systems can."""
    layers = [tmp_path / name for name in ("lower", "upper", "work", "merged")]
    for layer in layers:
        layer.mkdir()
    script = """
        mount -t tmpfs none "$3" && mkdir "$3/upper" "$3/work" &&
        mount -t overlay -o "lowerdir=$1,upperdir=$3/upper,workdir=$3/work" none "$4" && shift 4 && exec "$@"
    """
    before = [*own_mounts(), "sh", "-c", script, "sh", *map(str, layers)]
    found = check(layers[-1], before=before)
    assert found["file system"]["found"] == f"overlay at {layers[-1]}"
    assert (found["reads"]["verdict"] == "fine") == can_read_without_waiting(layers[-1], before)
    if found["reads"]["verdict"] == "costs":
        assert "docker run --volume" in found["reads"]["fix"]
    assert (check(tmp_path)["reads"]["verdict"] == "fine") == can_read_without_waiting(tmp_path)
    assert sorted(os.listdir(tmp_path)) == ["lower", "merged", "upper", "work"]
