"""When does a node have a journal, and what does a start do with one that it finds?"""

import os
import subprocess

import pytest

from crash.journal_files import is_in_segment, journals, needed_frames, token_files
from crash.power import Rack
from crash.power_load import read_values
from directory.test_released import released
from harness.batch import small
from harness.broker import READY_SECONDS_MAX, ApacheKafka, Corelane
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session, begin_coordinating
from harness.topics import create_topic
from harness.waiting import until

ENGINE = "corelane.append.engine"
TOPIC, INDEXES = "there", range(4)


def write(broker):
    """Ten records for each partition, one at a time. Returns their values by partition and offset."""
    written = {}
    with Session(broker.address) as session:
        for index in [*INDEXES] * 10:
            value = os.urandom(500)
            answer = session.produce(TOPIC, small(value), partition=index)
            assert answer.error == 0, answer
            written[index, answer.base_offset] = value
    return written


def read(broker):
    with Session(broker.address) as session:
        logs = [read_values(session, TOPIC, index, 0, session.end_offset(TOPIC, index)) for index in INDEXES]
    return {(index, offset): value for index in INDEXES for offset, value in logs[index].items()}


def assert_no_journal(directory):
    # The first strict write begins to create a journal, and many synced writes have followed it.
    assert token_files(directory) == journals(directory) == []


def assert_journal(broker):
    """Returns the records that it writes. A log takes its token with a write after the journal is ready."""
    written = {}

    def all_have_tokens():
        written.update(write(broker))
        return len(token_files(broker.directory)) == len(INDEXES)

    until("each log has a token", all_have_tokens)
    assert len(journals(broker.directory)) == broker.shards
    return written


def write_strictly(broker):
    create_topic(broker, TOPIC, len(INDEXES), flush_messages=1)
    return write(broker)


def crash_until(broker, crash, is_as_wanted):
    """Returns the acknowledged records. A checkpoint or the kernel's writeback can spoil an attempt."""
    written = write_strictly(broker)
    for _ in range(10):
        written |= write(broker)
        crash()
        if is_as_wanted(written):
            return written
        broker.start()
    raise AssertionError("no crash has left the journal as the test needs it")


def kill_with_frames(broker):
    def have_frames(_):
        return sum(len(needed_frames(it)) >= 3 for it in journals(broker.directory)) == broker.shards

    return crash_until(broker, broker.kill, have_frames)


def lose_ends_of_segments(rack):
    def are_lost(written):
        return not all(is_in_segment(rack.machines[0].data, TOPIC, *at, value) for at, value in written.items())

    return crash_until(rack.nodes[0], rack.lose_power, are_lost)


@pytest.fixture
def rack(tmp_path):
    with Rack(tmp_path, "ext4") as rack:
        rack.start_single({"node.id": 1})
        yield rack


@pytest.mark.parametrize("engine", ["auto", "journal"])
def test_none_without_strict_topics(brokers, engine):
    broker = brokers.create("corelane-2", **QUICK_GROUPS, **{ENGINE: engine}).start()
    create_topic(broker, TOPIC, len(INDEXES))
    with Session(broker.address) as session:
        begin_coordinating(session)
    write(broker)
    assert_no_journal(broker.directory)


@pytest.mark.parametrize("engine", ["inline", "direct"])
def test_none_with_other_engines(brokers, engine):
    broker = brokers.create("corelane-2", **{ENGINE: engine}).start()
    write_strictly(broker)
    assert_no_journal(broker.directory)


def test_a_new_directory_has_one_in_each_run_and_none_after_a_clean_stop(brokers):
    broker = brokers.create("corelane-2").start()
    written = write_strictly(broker) | assert_journal(broker)
    broker.stop()
    assert_no_journal(broker.directory)
    assert read(broker.start()) == written
    write(broker)
    assert_journal(broker)


def assert_only_on_request(broker):
    write_strictly(broker.start())
    assert_no_journal(broker.directory)
    for engine in ("auto", "journal", "auto"):
        broker.stop()
        broker.settings[ENGINE] = engine
        write(broker.start())
        if engine == "journal":
            assert_journal(broker)
        else:
            assert_no_journal(broker.directory)


def test_a_directory_of_an_older_release_gets_one_only_on_request(brokers):
    assert_only_on_request(released(brokers, "corelane-2", "f55f2ce"))


@pytest.mark.full_only
def test_a_directory_of_kafka_gets_one_only_on_request(brokers):
    kafka = brokers.create("kafka").start()
    kafka.stop()
    broker = brokers.create("corelane-2")
    broker.directory, broker.log_path = kafka.directory, kafka.log_path
    assert_only_on_request(broker)


@pytest.mark.parametrize("shards", [1, 3])
def test_other_shards_after_a_kill(brokers, shards):
    broker = brokers.create("corelane-2").start()
    written = kill_with_frames(broker)
    broker.shards = shards
    assert read(broker.start()) == written
    assert journals(broker.directory) == []
    broker.stop()
    assert_no_journal(broker.directory)


@pytest.mark.parametrize(("shards", "engine"), [(1, "auto"), (3, "direct")])
def test_other_shards_and_engines_after_a_loss_of_power(rack, shards, engine):
    [broker], written = rack.nodes, lose_ends_of_segments(rack)
    broker.shards, broker.settings[ENGINE] = shards, engine
    assert read(broker.start()) == written


def test_a_loss_of_power_after_the_start_that_follows_a_kill(rack):
    [broker] = rack.nodes
    written = write_strictly(broker) | write(broker)
    broker.kill()
    broker.start()
    rack.lose_power()
    assert read(broker.start()) == written


def assert_no_replay_over(other, rack):
    [broker], [machine], ours = rack.nodes, rack.machines, lose_ends_of_segments(rack)
    rack.place(other, machine).start()
    until("its logs are open", lambda: is_open(other))
    assert write(other).keys() & ours.keys(), "it reuses offsets that the journal has"
    expected = read(other)
    other.stop()
    assert any(map(needed_frames, journals(machine.data)))
    assert read(broker.start()) == expected
    assert_no_journal(machine.data)


def is_open(broker):
    with Session(broker.address) as session:
        return not any(session.list_offset(TOPIC, -1, index).error for index in INDEXES)


def test_no_replay_over_the_records_of_kafka(rack, tmp_path):
    assert_no_replay_over(ApacheKafka(tmp_path / "kafka"), rack)


def test_no_replay_over_the_records_of_an_older_release(format_3_program, rack, tmp_path):
    older = Corelane(tmp_path / "older", 2)
    older.binary = format_3_program
    assert_no_replay_over(older, rack)


@pytest.mark.parametrize("remedy", ["Restore the file", "move it away"])
def test_damage_in_the_middle_refuses_the_start(brokers, remedy):
    broker = brokers.create("corelane-2").start()
    written = kill_with_frames(broker)
    journal = journals(broker.directory)[0]
    whole = journal.read_bytes()
    damaged = bytearray(whole)
    damaged[needed_frames(journal)[1] + 200] ^= 1
    journal.write_bytes(damaged)
    for _ in range(2):
        start = subprocess.run(broker.command(), capture_output=True, text=True, timeout=READY_SECONDS_MAX, check=False)
        assert start.returncode == 1, start.stderr
        assert all(words in start.stderr for words in (journal.name, "is corrupt", remedy)), start.stderr
        assert journal.read_bytes() == damaged
    if remedy == "move it away":
        journal.unlink()
    else:
        journal.write_bytes(whole)
    written |= write(broker.start())
    assert read(broker) == written
