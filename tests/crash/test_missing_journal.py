"""A start notices that a journal is gone, as after a copy without hidden files."""

import subprocess

import pytest

from crash.journal_files import journals, token_files
from crash.power import Rack
from crash.test_journal import INDEXES, TOPIC, lose_ends_of_segments, read, write
from harness.broker import READY_SECONDS_MAX
from harness.waiting import until

ACCEPTANCE = "accept-journal-loss"
LOST = "log has lost its journal"


@pytest.fixture
def rack(tmp_path):
    with Rack(tmp_path, "ext4") as rack:
        yield rack


def crash_single(rack):
    rack.start_single({"node.id": 1})
    return rack.nodes[0], rack.machines[0].data, lose_ends_of_segments(rack)


def remove(paths):
    for path in list(paths):
        path.unlink()


def assert_refused(broker, *words):
    command = [*broker.before, *broker.command()]
    start = subprocess.run(command, capture_output=True, text=True, timeout=READY_SECONDS_MAX, check=False)
    assert start.returncode == 1, start.stderr
    assert all(it in start.stderr for it in ("is missing", "hidden files", ACCEPTANCE, *words)), start.stderr


def test_the_start_is_refused_until_every_journal_is_back(rack):
    broker, data, written = crash_single(rack)
    saved = {path: path.read_bytes() for path in journals(data)}
    remove(data.glob(".*"))
    assert_refused(broker, f"{TOPIC}-0")
    first, second = saved
    first.write_bytes(saved[first])
    assert_refused(broker, second.name)
    second.touch()
    assert_refused(broker, second.name)
    second.write_bytes(saved[second])
    assert read(broker.start()) == written
    assert LOST not in broker.log_path.read_text()


def test_an_accepted_loss_names_its_logs_and_counts_once(rack):
    broker, data, written = crash_single(rack)
    remove(journals(data))
    (data / ACCEPTANCE).touch()
    assert read(broker.start()).items() < written.items()
    assert broker.log_path.read_text().count(LOST) == len(INDEXES)
    assert token_files(data) == []
    until("the logs have tokens again", lambda: write(broker) and token_files(data))
    rack.lose_power()
    remove(journals(data))
    assert_refused(broker)


def test_tokens_of_an_earlier_release_only_warn(rack):
    broker, data, _ = crash_single(rack)
    remove(journals(data))
    for token in token_files(data):
        token.rename(token.with_name("09123456789012345678.txnindex.cleaned"))
    assert "a release of format version 4 has used a journal here" in broker.start().log_path.read_text()
    assert token_files(data) == []


def test_this_release_and_the_last_replay_each_other(released_program, rack):
    broker, data, written = crash_single(rack)
    for program in (released_program, broker.binary):
        broker.binary = program
        assert read(broker.start()) == written
        assert token_files(data) == journals(data) == []
        written |= write(broker) | write(broker)
        rack.lose_power()


@pytest.mark.cluster
@pytest.mark.full_only
def test_a_leader_that_accepts_the_loss_fetches_the_records_again(rack, toolbox):
    rack.start_cluster({}, toolbox)
    rack.cluster.create_topic(TOPIC, *[[1, 2, 3]] * len(INDEXES), flush_messages=1)
    leader, data = rack.nodes[0], rack.machines[0].data
    written = write(leader) | write(leader)
    rack.lose_power()
    remove(journals(data))
    (data / ACCEPTANCE).touch()
    rack.start()
    for index in INDEXES:
        rack.cluster.await_leader(TOPIC, 1, index=index)
    assert read(leader) == written
    assert LOST in leader.log_path.read_text()
