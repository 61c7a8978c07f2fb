"""The default engine under real load. It needs a machine and a disk that are fast enough, so only --full runs it."""

import os
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from crash.journal_files import token_files
from crash.write_behind import (
    ADMIN_ADDRESS,
    KILLS_MAX,
    TOPIC,
    Ledger,
    direct_bytes,
    logs_behind,
    stored_end,
    traces,
)
from harness.batch import decode_all, small
from harness.broker import free_port
from harness.machine import own_mounts
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import CHANGE_SECONDS_MAX

pytestmark = [pytest.mark.full_only, pytest.mark.alone]

MIB = 1 << 20
# It is less than an eighth of the pool, also in 128 MiB.
VALUE = os.urandom(500_000)
BURST_BATCHES, BURSTS_MAX = 64, 40


@pytest.fixture
def broker(brokers):
    return brokers.create("corelane-1", **{ADMIN_ADDRESS: f"127.0.0.1:{free_port()}"})


def flood(broker, batches):
    """Returns the offsets that were acknowledged before the last batch, or before the broker's end."""
    batch, acknowledged = small(VALUE).encode(), []
    with suppress(ConnectionError, EOFError), Session(broker.address, CHANGE_SECONDS_MAX) as session:
        for _ in range(batches):
            answer = session.produce(TOPIC, batch)
            assert answer.error == 0, answer
            acknowledged.append(answer.base_offset)
    return acknowledged


def flood_until_behind(broker, beside=lambda: None):
    for _ in range(BURSTS_MAX):
        flood(broker, BURST_BATCHES)
        beside()
        if direct_bytes(broker) and logs_behind(broker):
            return
    if "the disk writes less than" in (output := broker.output_tail()):
        pytest.skip("this disk is too slow")
    pytest.fail(f"the log is not written behind:\n{output}")


def assert_flooded(broker, end):
    with Session(broker.address) as session:
        assert session.end_offset(TOPIC) >= end
        for offset in range(end):
            batch = decode_all(session.fetch(TOPIC, offset).records)[0]
            is_equal = (batch.base_offset, batch.values) == (offset, [VALUE])
            assert is_equal, offset


def test_a_small_stream_keeps_the_page_cache(broker):
    create_topic(broker.start(), TOPIC)
    Ledger(partitions=1, value_bytes_max=1_000).write(broker, 5_000)
    assert traces(broker.directory) == []
    assert direct_bytes(broker) == 0


def test_only_the_busy_log_is_written_behind_and_survives_a_kill(broker):
    create_topic(broker.start(), TOPIC)
    create_topic(broker, "quiet")
    quiet = Ledger("quiet", 1, value_bytes_max=100)
    for _ in range(KILLS_MAX):
        flood_until_behind(broker, lambda: quiet.write(broker))
        with ThreadPoolExecutor(1) as thread:
            flooding = thread.submit(flood, broker, BURST_BATCHES * BURSTS_MAX)
            acknowledged = flood(broker, BURST_BATCHES)
            quiet.write(broker)
            broker.kill()
        end = max(acknowledged + flooding.result()) + 1
        assert {token.parent.name for token in token_files(broker.directory)} <= {f"{TOPIC}-0"}
        is_lacking = stored_end(broker.directory, TOPIC, 0) < end
        assert_flooded(broker.start(), end)
        quiet.assert_kept(broker)
        if is_lacking:
            return
    pytest.fail("after each kill, the segment had all records")


def peak_bytes(broker):
    status = Path(f"/proc/{broker.process.pid}/status").read_text()
    peak, files = (int(re.search(rf"{name}:\s*(\d+) kB", status)[1]) << 10 for name in ("VmHWM", "RssFile"))
    return peak - files


@pytest.mark.parametrize("engine", ["auto", "behind"])
def test_a_flooded_node_and_its_replay_fit_into_128_mib(broker, engine):
    """Files stand in for a control group, so nothing enforces the limit, and the page cache is not counted."""
    script = f'mount -t tmpfs none /sys/fs/cgroup && echo {128 * MIB} >/sys/fs/cgroup/memory.max && exec "$@"'
    broker.before = [*own_mounts(), "sh", "-c", script, "sh"]
    broker.settings["corelane.append.engine"] = engine
    create_topic(broker.start(), TOPIC)
    end = len(flood(broker, 800))
    assert engine == "auto" or direct_bytes(broker)
    assert peak_bytes(broker) < 96 * MIB
    broker.kill()
    assert_flooded(broker.start(), end)
    assert peak_bytes(broker) < 96 * MIB
