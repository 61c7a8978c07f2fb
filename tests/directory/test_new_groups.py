"""A directory from before share groups and streams groups gets both by the command in docs/operate/upgrade.md."""

import subprocess

import pytest
from test_released import released

from harness import errors
from harness.broker import Corelane
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_session import ACCEPT, ShareSession, configure_group
from harness.streams_group import StreamsGroup, StreamsMember, subtopology
from harness.topics import create_topic

pytestmark = pytest.mark.in_turn

DIRECTORIES = ["6f66891", "6f66891-ordinary-internal-topics", "f55f2ce"]
# The directories have their own numbers of partitions for groups and transactions.
SETTINGS = {name: value for name, value in QUICK_GROUPS.items() if name.startswith(("group.", "share."))}


def corelane(broker, command, typed=b""):
    subprocess.run([Corelane.binary, *command.split(), "-b", broker.address], input=typed, check=True, timeout=60)


@pytest.mark.parametrize("directory", DIRECTORIES)
def test_one_command_turns_both_kinds_on(brokers, broker_kind, directory):
    if broker_kind == "kafka":
        pytest.skip("the directory is one of Corelane's")
    broker = released(brokers, broker_kind, directory)
    broker.settings |= SETTINGS
    jobs = create_topic(broker.start(), "jobs")
    workers = ShareGroup(broker.address, "workers")
    with Session(broker.address) as session:
        counters = StreamsGroup(session, "counters", subtopology("jobs", logs=["counters-changelog"]))
        counter = StreamsMember(counters, "counter", {})
        for kind, refusal in {"share": workers.beat("worker", "jobs"), "streams": counter.send()}.items():
            assert refusal.error == errors.UNSUPPORTED_VERSION
            assert f"corelane cluster features --set {kind}.version=1" in refusal.error_message

    def assert_both_work(offset):
        corelane(broker, "produce -t jobs", b"job\n")
        assert workers.beat("worker", "jobs").error == 0
        workers.settle({jobs: 1})
        with ShareSession(broker.address, "workers", "worker", jobs) as worker:
            assert configure_group(worker, "workers", auto_offset_reset="earliest") == 0
            assert worker.take() == [(offset, offset, 1)]
            assert worker.acknowledge((offset, offset, ACCEPT)) == 0
        with Session(broker.address) as counters.session:
            counters.settle(counter)
            assert counter.active == {"0_0"}
            assert counter.commit("jobs", offset=offset + 1) == 0

    corelane(broker, "cluster features --set share.version=1 --set streams.version=1")
    assert_both_work(0)
    broker.stop()
    broker.start()
    # The members keep their epochs, and the accepted job does not come again.
    assert_both_work(1)
