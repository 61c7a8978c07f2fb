"""A start cuts only what a crash can have torn. A log that it cannot use stays as it is, and offline alone."""

import shutil
import socket
import subprocess
import time
from dataclasses import replace
from pathlib import Path

import pytest

from harness.batch import Batch, decode_all, with_crc
from harness.broker import Corelane
from harness.errors import KAFKA_STORAGE_ERROR, LEADER_NOT_AVAILABLE
from harness.old_logs import replace_segments
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until

ASKS_KAFKA = False
pytestmark = pytest.mark.in_turn

BATCHES = 6
SEGMENT = f"{0:020}.log"
REFUSED = "log is refused"
FIRST_MS = int(time.time() * 1000)


def batch(offset: int = 0) -> bytes:
    return Batch([(None, b"x" * 300)], base_offset=offset).encode()


BATCH_BYTES = len(batch())


def with_records(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    with Session(broker.address) as session:
        for topic in ["t", "other"]:
            create_topic(broker, topic)
            for _ in range(BATCHES):
                assert session.produce(topic, batch()).error == 0
    return broker


def end(broker, how: str) -> None:
    if how == "stop":
        broker.stop()
        return
    broker.kill()
    if how == "loss of power":
        (broker.directory / ".corelane_run").unlink()


def flip(path: Path, position: int, bits: int = 1) -> None:
    data = bytearray(path.read_bytes())
    data[position] ^= bits
    path.write_bytes(data)


def files(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def assert_only_t_is_offline(broker) -> None:
    with Session(broker.address) as session:
        assert session.produce("t", batch()).error == KAFKA_STORAGE_ERROR
        assert session.fetch("t", 0).error == KAFKA_STORAGE_ERROR
        assert session.produce("other", batch()).error == 0


@pytest.mark.parametrize(
    ("ending", "is_synced", "byte", "bits"),
    [
        pytest.param("stop", True, 16, 1, id="an unknown format after a clean stop"),
        pytest.param("kill", False, 200, 1, id="a checksum after a kill"),
        pytest.param("kill", False, 9, 1, id="a length after a kill"),
        pytest.param("loss of power", True, 16, 2, id="a synced header after a loss of power"),
    ],
)
def test_damage_that_no_crash_explains_is_refused(brokers, broker_kind, ending, is_synced, byte, bits):
    broker = with_records(brokers, broker_kind)
    if is_synced:
        broker.stop()
        broker.start()
    end(broker, ending)
    partition, position = broker.directory / "t-0", 3 * BATCH_BYTES
    flip(partition / SEGMENT, position + byte, bits)
    before = files(partition)
    for _ in range(2):
        broker.start()
        assert_only_t_is_offline(broker)
        end(broker, "stop" if ending == "stop" else "kill")
        assert files(partition) == before
    told = [line for line in broker.log_path.read_text().splitlines() if REFUSED in line]
    assert len(told) == 2 and f"{partition / SEGMENT} is corrupt at byte {position}" in told[0]

    # The remedy that the message names.
    assert f"truncate the file to {position} bytes" in told[0]
    (partition / SEGMENT).write_bytes(before[SEGMENT][:position])
    broker.start()
    with Session(broker.address) as session:
        assert session.produce("t", batch()).base_offset == 3


@pytest.mark.parametrize(
    ("byte", "is_copied", "cause"),
    [
        pytest.param(5, False, f"{SEGMENT} is corrupt at byte {BATCH_BYTES}, where offset 1 is next", id="base offset"),
        pytest.param(24, False, f"{SEGMENT} is corrupt at byte {BATCH_BYTES}, where offset 1 is next", id="count"),
        pytest.param(5, True, "but the active segment begins at 3; move the .swap files", id="in the cleaner's copy"),
    ],
)
def test_a_raised_offset_at_the_end_of_a_segment_costs_no_later_one(brokers, broker_kind, byte, is_copied, cause):
    broker = with_records(brokers, broker_kind)
    broker.stop()
    partition = broker.directory / "t-0"
    replace_segments(partition, {0: batch(0) + batch(1), 2: batch(2), 3: batch(3)})
    flip(partition / SEGMENT, BATCH_BYTES + byte)
    if is_copied:
        shutil.copy(partition / SEGMENT, partition / f"{SEGMENT}.swap")
    before = files(partition)
    assert_only_t_is_offline(broker.start())
    assert files(partition) == before
    assert cause in broker.log_path.read_text()


@pytest.mark.parametrize(("ending", "is_synced"), [("stop", True), ("kill", False), ("loss of power", True)])
def test_a_raised_offset_in_the_last_batch_is_refused(brokers, broker_kind, ending, is_synced):
    broker = with_records(brokers, broker_kind)
    if is_synced:
        broker.stop()
        broker.start()
    end(broker, ending)
    partition = broker.directory / "t-0"
    position = (BATCHES - 1) * BATCH_BYTES
    flip(partition / SEGMENT, position + 6)
    before = files(partition)
    assert_only_t_is_offline(broker.start())
    assert files(partition) == before
    assert f"{SEGMENT} is corrupt at byte {position}, where offset {BATCHES - 1} is next" in broker.log_path.read_text()
    broker.kill()


def keyed(offset: int, *keys: bytes) -> Batch:
    return Batch([(key, b"value") for key in keys], base_offset=offset, base_timestamp=FIRST_MS + offset)


@pytest.mark.parametrize("kept", [[b"a", b"b"], [b"a"], []], ids=["whole", "thinned", "emptied"])
def test_a_raised_offset_in_the_cleaners_copy_removes_no_other_segment(brokers, broker_kind, kept):
    broker = brokers.create(broker_kind).start()
    for topic in ["t", "other"]:
        create_topic(broker, topic, cleanup_policy="compact")
    broker.stop()
    last = replace(keyed(2, *kept), last_offset_delta=1)
    for topic, offset in [("t", 6), ("other", 2)]:
        partition = broker.directory / f"{topic}-0"
        replace_segments(partition, {base: keyed(base, b"a", b"b").encode() for base in range(0, 10, 2)})
        (partition / f"{SEGMENT}.swap").write_bytes(replace(last, base_offset=offset).encode())
    before = files(broker.directory / "t-0")
    with Session(broker.start().address) as session:
        assert session.fetch("t", 0).error == KAFKA_STORAGE_ERROR
        assert session.fetch("other", 0).records == last.encode()
    assert files(broker.directory / "t-0") == before
    assert sorted(int(path.stem) for path in broker.directory.glob("other-0/*.log")) == [0, 4, 6, 8]


def test_a_raised_offset_that_was_not_synced_is_cut_after_a_loss_of_power(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "t", cleanup_policy="compact")
    with Session(broker.address) as session:
        assert session.end_offset("t") == 0
    end(broker, "loss of power")
    for later in [{}, {2: batch(2), 3: batch(3)}]:
        replace_segments(broker.directory / "t-0", {0: batch(0) + batch(5), **later})
        with Session(broker.start().address) as session:
            assert session.end_offset("t") == 1
        end(broker, "loss of power")


def test_a_torn_base_offset_does_not_blame_the_synced_batch_before_it(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "t")
    first = Batch([(None, b"x")] * 300).encode()
    with Session(broker.address) as session:
        assert session.produce("t", first).error == 0
    broker.stop()
    with Session(broker.start().address) as session:
        assert session.end_offset("t") == 300
    end(broker, "loss of power")
    # Only the last byte of the base offset has reached the disk, so it names an offset of the first batch.
    with open(broker.directory / "t-0" / SEGMENT, "r+b") as segment:
        segment.seek(len(first))
        segment.write(bytes(7) + batch(300)[7:])
    with Session(broker.start().address) as session:
        assert session.produce("t", batch()).base_offset == 300


def with_a_refused_log(brokers, broker_kind):
    broker = with_records(brokers, broker_kind)
    broker.stop()
    (broker.directory / "t-0" / "partition.metadata").write_text("damaged")
    return broker.start()


def test_clients_and_tools_see_that_a_refused_log_is_offline(brokers, broker_kind, tmp_path):
    broker = with_a_refused_log(brokers, broker_kind)
    with Session(broker.address) as session:
        topics = session.call("Metadata", 12, topics=[{"name": "t"}, {"name": "other"}]).topics
    refused, other = (topic.partitions[0] for topic in topics)
    assert (refused.error, refused.leader_id, refused.isr) == (LEADER_NOT_AVAILABLE, -1, [])
    assert refused.offline_replicas == refused.replicas
    assert (other.error, other.isr, other.offline_replicas) == (0, other.replicas, [])

    with open(tmp_path / "errors", "w") as errors:
        consumer = subprocess.Popen([Corelane.binary, "consume", "-t", "t", "-b", broker.address], stderr=errors)
    try:
        told = until("the consumer says why it waits", (tmp_path / "errors").read_text)
    finally:
        consumer.kill()
        consumer.wait()
    assert told.startswith("Waiting for topic t, partition 0: ") and "LEADER_NOT_AVAILABLE" in told


def test_refused_logs_of_every_shard_are_offline(brokers):
    broker = brokers.create("corelane-2").start()
    create_topic(broker, "t", partitions=2)
    broker.stop()
    for index in range(2):
        (broker.directory / f"t-{index}" / "partition.metadata").write_text("damaged")
    with Session(broker.start().address) as session:
        partitions = session.call("Metadata", 12, topics=[{"name": "t"}]).topics[0].partitions
    assert [(partition.error, partition.leader_id) for partition in partitions] == [(LEADER_NOT_AVAILABLE, -1)] * 2


def test_a_refused_log_is_deleted_with_its_topic(brokers, broker_kind):
    broker = with_a_refused_log(brokers, broker_kind)
    with Session(broker.address) as session:
        assert session.call("DeleteTopics", 6, topics=[{"name": "t"}]).topics[0].error == 0
        until("its files are gone", lambda: not list(broker.directory.glob("t-0*")))
        create_topic(broker, "t")
        assert session.produce("t", batch()).base_offset == 0
    broker.stop()
    assert (broker.directory / ".kafka_cleanshutdown").exists()


def test_a_log_that_was_cut_by_hand_forgets_the_batches_that_are_gone(brokers, broker_kind):
    """The producer snapshot of the last stop still has them."""
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "t")
    with Session(broker.address) as session:
        producer, epoch = session.producer_id()
        batches = [
            Batch([(None, b"x")], producer_id=producer, producer_epoch=epoch, base_sequence=sequence).encode()
            for sequence in range(2)
        ]
        for one in batches:
            assert session.produce("t", one).error == 0
    broker.stop()
    segment = broker.directory / "t-0" / SEGMENT
    segment.write_bytes(segment.read_bytes()[: len(batches[0])])
    broker.start()
    with Session(broker.address) as session:
        assert session.produce("t", batches[1], acks=1).base_offset == 1
        assert session.end_offset("t") == 2


def test_a_refused_segment_gets_no_indexes_that_the_next_start_would_trust(brokers, broker_kind):
    broker = with_records(brokers, broker_kind)
    broker.stop()
    partition = broker.directory / "t-0"
    replace_segments(partition, {0: batch(0) + b"\xff" * 100, 2: batch(2)})
    before = files(partition)
    broker.start()
    assert_only_t_is_offline(broker)
    assert files(partition) == before


@pytest.mark.parametrize("ending", ["kill", "loss of power"])
def test_what_a_crash_can_have_torn_is_cut(brokers, broker_kind, ending):
    broker = with_records(brokers, broker_kind)
    end(broker, ending)
    segment = broker.directory / "t-0" / SEGMENT
    if ending == "kill":
        segment.write_bytes(segment.read_bytes()[: 3 * BATCH_BYTES + 200])
    else:
        flip(segment, 3 * BATCH_BYTES + 200)
        segment.with_name(f"{BATCHES:020}.log").write_bytes(batch(BATCHES))
    broker.start()
    with Session(broker.address) as session:
        assert session.produce("t", batch()).base_offset == 3
    assert list(segment.parent.glob("*.log")) == [segment]


@pytest.mark.parametrize("next_base", [1, 10], ids=["a far batch of an earlier release", "a gap between segments"])
def test_gaps_in_the_offsets_are_no_damage_after_a_kill(brokers, broker_kind, next_base):
    broker = with_records(brokers, broker_kind)
    broker.kill()
    offset = 3_000_000_000 if next_base == 1 else next_base
    replace_segments(broker.directory / "t-0", {0: batch(0), next_base: batch(offset), offset + 1: batch(offset + 1)})
    broker.start()
    with Session(broker.address) as session:
        assert session.end_offset("t") == offset + 2
        assert decode_all(session.fetch("t", 1).records)[0].base_offset == offset


def test_a_partition_of_a_tiered_topic_is_not_opened(brokers, broker_kind):
    broker = brokers.create(broker_kind).start()
    create_topic(broker, "t", min_compaction_lag_ms=1234)
    create_topic(broker, "other")
    broker.stop()
    # With tiered storage off, no request sets this. Its name and value are as long as those that it replaces.
    log = broker.directory / "__cluster_metadata-0" / SEGMENT
    rest, changed = log.read_bytes().replace(b"min.compaction.lag.ms\x051234", b"remote.storage.enable\x05true"), b""
    while rest:
        size = 12 + int.from_bytes(rest[8:12])
        changed, rest = changed + with_crc(rest[:size]), rest[size:]
    log.write_bytes(changed)
    replace_segments(broker.directory / "t-0", {500: batch(500)})
    before = files(broker.directory / "t-0")
    broker.start()
    assert_only_t_is_offline(broker)
    broker.stop()
    assert files(broker.directory / "t-0") == before
    assert any(REFUSED in line and "remote.storage.enable=true" in line for line in broker.log_path.open())
    # Without files, as on a broker that never had the topic, it does not keep a stop from being clean.
    shutil.rmtree(broker.directory / "t-0")
    broker.start().kill()
    broker.start().stop()
    assert (broker.directory / ".kafka_cleanshutdown").exists()


def test_a_start_trims_the_leader_epochs_to_the_start_of_the_log(brokers, broker_kind):
    """Retention writes them last, so a kill can leave epochs below the start."""
    broker = with_records(brokers, broker_kind)
    broker.stop()
    replace_segments(broker.directory / "t-0", {500: batch(500)})
    epochs = broker.directory / "t-0" / "leader-epoch-checkpoint"
    epochs.write_text("0\n1\n0 0\n")
    broker.start()
    assert epochs.read_text().splitlines()[2] == "0 500"


def test_a_start_that_fails_before_it_writes_keeps_the_clean_stop(brokers, broker_kind):
    broker = with_records(brokers, broker_kind)
    broker.stop()
    # The kernel closes the sockets of an io_uring some time after the end of its process.
    with until("the port is free", lambda: socket.create_server(("127.0.0.1", broker.port))):
        broker.spawn()
        assert broker.process.wait(60) != 0
    broker.process = None
    assert (broker.directory / ".kafka_cleanshutdown").exists()
    broker.start()
    assert not (broker.directory / ".kafka_cleanshutdown").exists()


def test_a_checkpointed_start_beyond_the_end_deletes_nothing(brokers, broker_kind):
    broker = with_records(brokers, broker_kind)
    broker.stop()
    checkpoint = broker.directory / "log-start-offset-checkpoint"
    checkpoint.write_text("0\n1\nt 0 100\n")
    for ending in ("stop", "kill", "loss of power", "kill"):
        assert_only_t_is_offline(broker.start())
        end(broker, ending)
    told = broker.log_path.read_text()
    assert f"gives this log the start 100, but it ends at {BATCHES}" in told and "with 0 the log keeps all" in told

    # The remedy that the message names.
    checkpoint.write_text(checkpoint.read_text().replace("t 0 100", "t 0 0"))
    with Session(broker.start().address) as session:
        assert len(decode_all(session.fetch("t", 0).records)) == BATCHES


def test_a_log_whose_offsets_would_overflow_is_refused(brokers, broker_kind):
    broker = with_records(brokers, broker_kind)
    broker.stop()
    (broker.directory / "t-0" / f"{2**63 - 1:020}.log").touch()
    assert_only_t_is_offline(broker.start())
    assert "which no log reaches" in broker.log_path.read_text()
