"""A limit on threads makes a node slower, and fails none of its logs."""

import os
import subprocess
from pathlib import Path

import pytest

from harness.batch import small
from harness.broker import Broker
from harness.session import Session
from harness.topics import create_topic

# Linux counts the threads of each user but root. This user has no others, and may read the test's files.
USER = 2_000_000 + os.getpid()
AS_USER = ["setpriv", f"--reuid={USER}", "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]


@pytest.fixture(params=["io_uring", "epoll"])
def broker(brokers, request):
    if request.param == "io_uring" and Broker.in_child:
        pytest.skip("io_uring is forbidden")
    if subprocess.run([*AS_USER, "true"], check=False).returncode != 0:
        pytest.skip("only root can run the broker as another user")
    broker = brokers.create("corelane-2", **{"corelane.io.engine": request.param})
    broker.shards = 4
    broker.before = list(AS_USER)
    return broker


def threads(broker):
    return len(list(Path(f"/proc/{broker.process.pid}/task").iterdir()))


def use_strict_topic(broker, partitions):
    """Large batches take direct writes, so they are read from the device."""
    create_topic(broker, "strict", partitions, flush_messages=1)
    value = os.urandom(100_000)
    batch = small(value).encode()
    with Session(broker.address) as session:
        for partition in range(broker.shards):
            assert [session.produce("strict", batch, partition=partition).error for _ in range(6)] == [0] * 6
            assert session.fetch("strict", 0, partition).records.count(value) == 6
    assert "ERROR" not in broker.log_path.read_text()


def test_shards_share_the_limit(broker):
    broker.before += ["prlimit", "--nproc=64"]
    use_strict_topic(broker.start(), 200)
    assert threads(broker) <= 56
    assert "limit=64" in broker.log_path.read_text()
    assert "could not start a worker" not in broker.log_path.read_text()


def test_logs_work_when_no_further_thread_can_start(broker):
    subprocess.run([*AS_USER, "prlimit", "--nproc=1", f"--pid={broker.start().process.pid}"], check=True)
    use_strict_topic(broker, 8)
    if broker.settings["corelane.io.engine"] == "io_uring":
        assert broker.log_path.read_text().count("could not start a worker") == 1
    broker.stop()


def test_a_start_with_too_few_threads_names_the_remedy(broker):
    broker.before += ["prlimit", "--nproc=12"]
    with pytest.raises(AssertionError, match=r"(?s)status 1 .*only 12 threads are allowed.*TasksMax"):
        broker.start()
