"""The kernel takes no default action for a signal to process 1, which is the command of a container."""

import os
import subprocess
from contextlib import contextmanager
from pathlib import Path
from signal import SIGINT, SIGTERM

import pytest

from harness.broker import Corelane
from harness.dev_broker import DevBroker
from harness.waiting import CHANGE_SECONDS_MAX


@contextmanager
def first_process(*arguments: str):
    unshare = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"]
    with subprocess.Popen([*unshare, Corelane.binary, *arguments], stdout=subprocess.PIPE, text=True) as parent:
        try:
            yield parent
        finally:
            parent.kill()


def end(parent: subprocess.Popen, signal: int) -> int:
    os.kill(int(subprocess.check_output(["pgrep", "--parent", str(parent.pid)])), signal)
    return parent.wait(CHANGE_SECONDS_MAX)


@pytest.mark.parametrize("signal", [SIGINT, SIGTERM], ids=["INT", "TERM"])
def test_a_signal_ends_a_consumer_and_lets_a_member_commit(tmp_path: Path, signal):
    with DevBroker(tmp_path, "--temporary") as broker:
        topic = ("-b", broker.ready()["bootstrap_servers"], "--topic", "orders")
        for value, options, code in [("a", (), 128 + signal), (None, ("--group=g",), 0), ("b", ("--group=g",), 0)]:
            if value:
                subprocess.run([Corelane.binary, "produce", *topic], input=value, text=True, check=True)
            with first_process("consume", *topic, "--from-beginning", *options) as consumer:
                assert consumer.stdout.readline().strip() == (value or "a")
                assert end(consumer, signal) == code
