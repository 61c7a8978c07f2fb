"""Do followers leave to leaders what is theirs, and does one slow partition, cleaning or peer delay only itself?"""

import os
import subprocess
import time

import pytest

from harness.batch import small
from harness.cluster import Cluster
from harness.errors import (
    KAFKA_STORAGE_ERROR,
    LEADER_NOT_AVAILABLE,
    NOT_LEADER_OR_FOLLOWER,
    OFFSET_NOT_AVAILABLE,
    REQUEST_TIMED_OUT,
)
from harness.session import PRODUCE_VERSION, Session
from harness.slow_disk import stalling
from harness.waiting import until

CLUSTERS = ["corelane"]
ASKS_KAFKA = False
HOUR_MS = 3_600_000
SEGMENT_BYTES = 1 << 20
MAGIC_POSITION = 16
EPOCHS_IN_WRITING = "leader-epoch-checkpoint.tmp"
TOPIC_ID_IN_WRITING = "partition.metadata.tmp"
LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
IDLE = {"log.initial.task.delay.ms": HOUR_MS, "log.cleaner.backoff.ms": HOUR_MS}
BUSY = {
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 50,
    "log.cleaner.backoff.ms": 50,
    "log.cleaner.io.max.bytes.per.second": 1,
}


@pytest.fixture(scope="module")
def shared_cluster(cluster_kind, controller_kind, cluster_toolbox, tmp_path_factory):
    """Only broker 2 applies retention, and its cleaner never ends a pass. It has one shard, the others have two."""
    directory = tmp_path_factory.mktemp("followers")
    cluster = Cluster(directory, [cluster_kind] * 3, cluster_toolbox, controller=controller_kind, settings=IDLE)
    cluster.brokers[2].settings |= BUSY
    with cluster:
        yield cluster.start()


def ask(cluster, number, question, *arguments, **how):
    """Calls a method of `Session` on a broker."""
    with Session(cluster.brokers[number].address) as session:
        return getattr(session, question)(*arguments, **how)


def produce(cluster, number, topic, value=b"value", acks=-1, **fields):
    assert ask(cluster, number, "produce", topic, small(value, **fields), acks=acks).error == 0


def delete_records(cluster, number, topic, offset):
    topics = [{"name": topic, "partitions": [{"index": 0, "offset": offset}]}]
    return ask(cluster, number, "call", "DeleteRecords", 2, topics=topics).topics[0].partitions[0]


def folder(cluster, number, topic):
    return cluster.brokers[number].directory / f"{topic}-0"


def test_only_the_leader_deletes_records(cluster):
    cluster.create_topic("erased", [1, 2, 3])
    for _ in range(2):
        produce(cluster, 1, "erased")
    for follower in (2, 3):
        until("the follower shows both", lambda number=follower: ask(cluster, number, "fetch", "erased", 1).records)
        assert delete_records(cluster, follower, "erased", 1).error == NOT_LEADER_OR_FOLLOWER
        assert ask(cluster, follower, "fetch", "erased", 0).log_start_offset == 0
    deleted = delete_records(cluster, 1, "erased", 1)
    assert (deleted.error, deleted.low_watermark) == (0, 1)
    assert [ask(cluster, number, "fetch", "erased", 1).log_start_offset for number in (1, 2, 3)] == [1, 1, 1]


def test_deleted_records_stay_deleted_after_a_kill_of_all_replicas(cluster):
    cluster.create_topic("killed", [1, 3], min_insync_replicas=1)
    for _ in range(2):
        produce(cluster, 1, "killed")
    assert delete_records(cluster, 1, "killed", 1).error == 0
    cluster.kill(1)
    cluster.await_leader("killed", 3)
    cluster.kill(3)
    cluster.start_broker(3)
    cluster.await_leader("killed", 3)
    assert ask(cluster, 3, "list_offset", "killed", EARLIEST).offset == 1


def test_a_former_leader_sends_producers_away(cluster):
    """Also if too few replicas were in sync when it last led."""
    cluster.create_topic("former", [1, 2, 3], min_insync_replicas=3)
    cluster.links.silence(1, 3)
    produce(cluster, 1, "former", acks=1)
    cluster.await_isr("former", 1, 2)
    cluster.elect("former", 2, 1, 3)
    assert ask(cluster, 1, "produce", "former", small(b"value")).error == NOT_LEADER_OR_FOLLOWER


def test_only_the_partition_with_a_silent_follower_times_out(cluster):
    cluster.create_topic("partly", [2, 1], [2, 3], min_insync_replicas=2)
    cluster.links.silence(2, 3)
    partitions = [{"index": index, "records": small(b"value").encode()} for index in range(2)]
    topics = [{"name": "partly", "partitions": partitions}]
    answer = ask(cluster, 2, "call", "Produce", PRODUCE_VERSION, timeout_ms=2_000, topics=topics)
    assert [partition.error for partition in answer.topics[0].partitions] == [0, REQUEST_TIMED_OUT]


def test_a_new_leader_does_not_deny_records_that_it_cannot_show_yet(cluster):
    now = int(time.time() * 1_000)
    cluster.create_topic("elected", [1, 2, 3], min_insync_replicas=3)
    produce(cluster, 1, "elected", base_timestamp=now)
    until("the next leader shows the first record", lambda: ask(cluster, 2, "fetch", "elected", 0).records)
    cluster.links.silence(3, 1)
    cluster.links.silence(3, 2)
    produce(cluster, 1, "elected", acks=1, base_timestamp=now + 1)
    until("it has the second", lambda: cluster.log(2, "elected") == cluster.log(1, "elected"))
    cluster.elect("elected", 2, 1, 3)

    def listed(timestamp, version=7):
        answer = ask(cluster, 2, "list_offset", "elected", timestamp, version=version)
        return answer.error, answer.offset

    assert listed(EARLIEST) == listed(now) == (0, 0)
    assert listed(LATEST) == listed(now + 1) == listed(MAX_TIMESTAMP) == (OFFSET_NOT_AVAILABLE, -1)
    assert listed(LATEST, version=4) == listed(now + 1, version=4) == (LEADER_NOT_AVAILABLE, -1)
    cluster.links.heal()
    until("the second record is found", lambda: listed(now + 1) == (0, 1))


def test_a_consumer_is_not_sent_to_a_follower_that_lacks_its_offset(cluster):
    cluster.create_topic("expired", [1, 2])
    produce(cluster, 1, "expired", base_timestamp=1)
    until("the follower's retention has run", lambda: ask(cluster, 2, "fetch", "expired", 1).log_start_offset == 1)
    until("the leader serves the record", lambda: ask(cluster, 1, "fetch", "expired", 0, rack_id="rack-2").records)
    assert ask(cluster, 1, "fetch", "expired", 1, rack_id="rack-2").preferred_read_replica == 2


def test_a_cleaning_delays_nothing_else(cluster):
    cluster.create_topic("beside", [1, 2], min_insync_replicas=2)
    cluster.create_topic(
        "cleaned", [1, 2], min_insync_replicas=2, cleanup_policy="compact,delete", segment_bytes=SEGMENT_BYTES
    )
    for _ in range(3):
        produce(cluster, 1, "cleaned", bytes(SEGMENT_BYTES * 2 // 3))
    # The cleaner writes the recovery point down just before it begins.
    points = cluster.brokers[2].directory / "recovery-point-offset-checkpoint"
    until("the follower cleans", lambda: any(f"cleaned 0 {end}\n" in points.read_text() for end in (1, 2, 3)))

    assert delete_records(cluster, 1, "cleaned", 1).error == 0
    produce(cluster, 1, "beside", base_timestamp=1)
    until("retention goes on", lambda: ask(cluster, 2, "fetch", "beside", 1).log_start_offset == 1)

    # A leadership without records is cut off again, which ends the cleaning.
    cluster.elect("cleaned", 2, 1)
    cluster.elect("cleaned", 1, 2)
    produce(cluster, 1, "cleaned")
    until("the deleted segment is gone", lambda: not (folder(cluster, 2, "cleaned") / f"{0:020}.log").exists())
    cluster.delete_topic("cleaned")


def test_a_slow_cut_delays_neither_other_partitions_nor_metadata(cluster):
    cluster.create_topic("unhindered", [1, 2], min_insync_replicas=2)
    cluster.create_topic("stalled", [1, 2], min_insync_replicas=2)
    produce(cluster, 1, "stalled")
    cluster.elect("stalled", 2, 1)
    with stalling(folder(cluster, 2, "stalled") / EPOCHS_IN_WRITING) as is_stalled:
        cluster.elect("stalled", 1, 2)
        until("the follower cuts its log", is_stalled)
        produce(cluster, 1, "unhindered")
        cluster.elect("stalled", 2, 1)
        cluster.create_topic("meanwhile", [2, 1])
    cluster.await_leader("stalled", 2)
    produce(cluster, 2, "stalled")
    cluster.await_equal_logs("stalled")


def send_unanswered(cluster, number, topic, value):
    """The disk may hold the answer back."""
    topics = [{"name": topic, "partitions": [{"index": 0, "records": small(value).encode()}]}]
    ask(cluster, number, "call", "Produce", PRODUCE_VERSION, timeout_ms=1, topics=topics)


def test_an_election_waits_for_no_file_and_its_epoch_survives_a_kill(cluster):
    """The kill comes during a roll, whose producer snapshot would make the next start skip the epoch's first batch."""
    cluster.create_topic("prompt", [1, 2], segment_bytes=SEGMENT_BYTES)
    produce(cluster, 1, "prompt")
    with stalling(folder(cluster, 2, "prompt") / EPOCHS_IN_WRITING) as is_stalled:
        cluster.elect("prompt", 2, 1)
        epoch = cluster.partition("prompt").leader_epoch
        for _ in range(4):
            produce(cluster, 2, "prompt", bytes(SEGMENT_BYTES // 5))
        assert not is_stalled()
        send_unanswered(cluster, 2, "prompt", bytes(SEGMENT_BYTES // 2))
        until("the roll writes the epochs", is_stalled)
        cluster.kill(2)
    cluster.start_broker(2)
    assert f"\n{epoch} 1\n" in (folder(cluster, 2, "prompt") / "leader-epoch-checkpoint").read_text()


def test_a_leader_steps_down_although_its_disk_is_slow(cluster):
    cluster.create_topic("deposed", [2, 1, 3], segment_bytes=SEGMENT_BYTES)
    produce(cluster, 2, "deposed")
    with stalling(folder(cluster, 2, "deposed") / EPOCHS_IN_WRITING) as is_stalled:
        # The removal of a replica begins a new epoch under the same leader.
        cluster.elect("deposed", 2, 1)
        produce(cluster, 2, "deposed", bytes(SEGMENT_BYTES * 2 // 3))
        send_unanswered(cluster, 2, "deposed", bytes(SEGMENT_BYTES * 2 // 3))
        until("the roll writes the epochs", is_stalled)
        cluster.elect("deposed", 1, 2)
        assert ask(cluster, 2, "produce", "deposed", small(b"late"), acks=1).error == NOT_LEADER_OR_FOLLOWER
    produce(cluster, 1, "deposed")
    cluster.await_isr("deposed", 1, 2)
    cluster.await_equal_logs("deposed")


def test_a_slow_deletion_delays_only_the_next_topic_of_its_name(cluster):
    cluster.create_topic("reborn", [1, 2], min_insync_replicas=2)
    produce(cluster, 1, "reborn", b"old")
    with stalling(folder(cluster, 2, "reborn") / EPOCHS_IN_WRITING) as is_stalled:
        cluster.elect("reborn", 2, 1)
        cluster.elect("reborn", 1, 2)
        until("the follower cuts its log", is_stalled)
        cluster.elect("reborn", 2, 1)
        cluster.delete_topic("reborn")
        create_without_waiting(cluster, "reborn", 2)
        cluster.create_topic("during-deletion", [2, 1], min_insync_replicas=2)
        produce(cluster, 2, "during-deletion")
        assert ask(cluster, 2, "produce", "reborn", small(b"early")).error == KAFKA_STORAGE_ERROR
    until("the new log is open", lambda: ask(cluster, 2, "produce", "reborn", small(b"new")).error == 0)
    assert ask(cluster, 2, "end_offset", "reborn") == 1
    assert (folder(cluster, 2, "reborn") / "leader-epoch-checkpoint").read_text() == "0\n1\n0 0\n"


def create_without_waiting(cluster, name: str, *replicas: int) -> None:
    topic = {"name": name, "assignments": [{"index": 0, "broker_ids": list(replicas)}]}
    assert cluster.change("CreateTopics", 7, topics=[topic]).topics[0].error == 0


def test_a_slow_creation_delays_only_its_own_log(cluster):
    cluster.create_topic("handed-over", [2, 1])
    folder(cluster, 2, "late").mkdir()
    with stalling(folder(cluster, 2, "late") / TOPIC_ID_IN_WRITING) as is_stalled:
        create_without_waiting(cluster, "late", 2, 1)
        assert is_stalled()
        cluster.elect("handed-over", 1, 2)
        assert ask(cluster, 2, "produce", "handed-over", small(b"lost"), acks=1).error == NOT_LEADER_OR_FOLLOWER
        assert ask(cluster, 2, "produce", "late", small(b"early")).error == NOT_LEADER_OR_FOLLOWER
        # The log must get the settings of the newest metadata, not of that which brought it.
        stamps = {"name": "message.timestamp.type", "value": "LogAppendTime"}
        change = {"type": 2, "name": "late", "configs": [stamps]}
        assert cluster.change("IncrementalAlterConfigs", 1, resources=[change]).results[0].error == 0
    until("the late log leads", lambda: ask(cluster, 2, "produce", "late", small(b"new")).error == 0)
    assert ask(cluster, 2, "produce", "late", small(b"stamped")).log_append_time_ms > 0
    cluster.await_equal_logs("late")
    assert "log is slow to open" in cluster.brokers[2].log_path.read_text()


def test_a_command_waits_some_seconds_for_a_log_that_is_being_created(cluster):
    broker = cluster.brokers[2]
    # The timeout of requests does not prolong that wait.
    command = [broker.binary, "offsets", "awaited", "-b", broker.address, f"--request-timeout-ms={HOUR_MS}"]
    folder(cluster, 2, "awaited").mkdir()
    with stalling(folder(cluster, 2, "awaited") / TOPIC_ID_IN_WRITING):
        create_without_waiting(cluster, "awaited", 2)
        began = time.monotonic()
        refused = subprocess.run(command, capture_output=True, text=True, timeout=40, check=False)
        assert "NOT_LEADER_OR_FOLLOWER" in refused.stderr, refused
        assert time.monotonic() - began >= 3
    until("it answers", lambda: subprocess.run(command, capture_output=True, check=False).stdout == b"awaited:0:0\n")


def test_a_log_that_is_deleted_during_its_creation_leaves_its_name_to_the_next(cluster):
    folder(cluster, 2, "stillborn").mkdir()
    with stalling(folder(cluster, 2, "stillborn") / TOPIC_ID_IN_WRITING) as is_stalled:
        create_without_waiting(cluster, "stillborn", 2)
        assert is_stalled()
        cluster.delete_topic("stillborn")
        create_without_waiting(cluster, "stillborn", 2)
        assert ask(cluster, 2, "produce", "stillborn", small(b"early")).error == KAFKA_STORAGE_ERROR
    until("the new log is open", lambda: ask(cluster, 2, "produce", "stillborn", small(b"new")).error == 0)
    data = folder(cluster, 2, "stillborn").parent
    until("the first log is gone", lambda: [path.name for path in data.glob("stillborn-*")] == ["stillborn-0"])


def test_a_stop_waits_for_a_log_that_was_deleted_during_its_creation(cluster):
    broker = cluster.brokers[2]
    folder(cluster, 2, "abandoned").mkdir()
    with stalling(folder(cluster, 2, "abandoned") / TOPIC_ID_IN_WRITING):
        create_without_waiting(cluster, "abandoned", 2)
        cluster.delete_topic("abandoned")
        broker.process.terminate()
        until("the broker has stopped serving", lambda: not answers(broker))
    assert broker.process.wait(60) == 0
    cluster.repair()


def answers(broker) -> bool:
    try:
        with Session(broker.address) as session:
            return bool(session.call("Metadata", 12, topics=[]))
    except (OSError, EOFError):
        return False


@pytest.mark.parametrize("records", [0, 1])
def test_a_cut_does_not_read_the_segment_from_its_start(cluster, records):
    """A wrong byte in the first batch shows it: a scan from there would notice."""
    topic = f"unread-{records}"
    cluster.create_topic(topic, [1, 2], min_insync_replicas=2)
    for _ in range(10):
        produce(cluster, 1, topic, b"v" * 5_000)
    if records:
        # A stop leaves a producer snapshot, behind which the producers are read again.
        cluster.brokers[2].stop()
        cluster.start_broker(2)
        cluster.await_isr(topic, 1, 2)
    with open(folder(cluster, 2, topic) / f"{0:020}.log", "r+b") as segment:
        os.pwrite(segment.fileno(), b"w", 1_000)
    cluster.elect(topic, 2, 1)
    if records:
        cluster.links.silence(1, 2)
        produce(cluster, 2, topic, b"lost" * 5_000, acks=1)
    cluster.elect(topic, 1, 2)
    cluster.links.heal()
    until("both have a new record", lambda: ask(cluster, 1, "produce", topic, small(b"new")).error == 0)
    leaders, followers = cluster.log(1, topic), cluster.log(2, topic)
    assert followers == leaders[:1_000] + b"w" + leaders[1_001:]
    assert b"lost" not in followers


def test_a_follower_that_finds_damage_during_a_cut_refuses_the_log(cluster):
    cluster.create_topic("damaged", [2, 1])
    for _ in range(3):
        produce(cluster, 2, "damaged")
    cluster.links.silence(1, 2)
    produce(cluster, 2, "damaged", b"lost", acks=1)
    segment = folder(cluster, 2, "damaged") / f"{0:020}.log"
    with open(segment, "r+b") as file:
        os.pwrite(file.fileno(), b"\x07", MAGIC_POSITION)
    kept = segment.read_bytes()[: len(cluster.log(1, "damaged"))]
    cluster.elect("damaged", 1, 2)
    cluster.links.heal()
    until("it is offline", lambda: cluster.partition("damaged", told_by=cluster.brokers[2]).offline_replicas == [2])
    cluster.await_isr("damaged", 1)
    assert segment.read_bytes().startswith(kept)
    cluster.create_topic("beside-damaged", [2, 1], min_insync_replicas=2)
    produce(cluster, 2, "beside-damaged")
    cluster.delete_topic("damaged")


def test_a_follower_that_begins_anew_forgets_its_leader_epochs(cluster):
    cluster.create_topic("anew", [1, 3, 2])
    produce(cluster, 1, "anew")
    cluster.brokers[2].stop()
    produce(cluster, 1, "anew")
    for replicas in ([3, 1, 2], [1, 3, 2]):
        cluster.elect("anew", *replicas)
        for _ in range(2):
            produce(cluster, replicas[0], "anew")
    assert delete_records(cluster, 1, "anew", 5).error == 0
    cluster.start_broker(2)
    cluster.await_isr("anew", 1, 2, 3)
    leaders, followers = (folder(cluster, number, "anew") / "leader-epoch-checkpoint" for number in (1, 2))
    cluster.brokers[2].stop()
    until("both have the same epochs", lambda: leaders.read_text() == followers.read_text())


@pytest.mark.parametrize("how", ["stops", "vanishes"])
def test_followers_do_not_ask_the_last_run_of_a_leader(cluster, how):
    """Such a request fails, at once or after half a minute, and the follower then rests."""
    cluster.create_topic(how, [3, 2], min_insync_replicas=2)
    produce(cluster, 3, how)
    if how == "stops":
        cluster.brokers[3].stop()
    else:
        cluster.links.strand(3)
        cluster.kill(3)
    until("the follower leads", lambda: cluster.partition(how).leader_id == 2)
    cluster.start_broker(3)
    cluster.await_isr(how, 2, 3)
    output = cluster.brokers[2].log_path
    before = output.stat().st_size
    cluster.elect(how, 3, 2)
    with Session(cluster.brokers[3].address, timeout_seconds=60) as session:
        until("both have a new record", lambda: session.produce(how, small(b"new")).error == 0)
    assert b"cannot be fetched" not in output.read_bytes()[before:]


def test_a_follower_names_the_address_that_it_cannot_reach(cluster):
    cluster.create_topic("unreached", [1, 3])
    address = cluster.brokers[1].settings["advertised.listeners"].rpartition("//")[2]
    cluster.links.refuse(1, 3)
    until("the log names it", lambda: f"address={address}" in cluster.brokers[3].log_path.read_text())


def test_a_clean_stop_under_load_is_no_failure_to_store(cluster):
    cluster.create_topic("busy", *[[1, 2]] * 20)
    output = cluster.brokers[2].log_path
    before = output.stat().st_size
    partitions = [{"index": index, "records": small(b"value").encode()} for index in range(20)]
    topics = [{"name": "busy", "partitions": partitions}]
    process = cluster.brokers[2].process
    with Session(cluster.brokers[1].address) as session:
        process.terminate()
        while process.poll() is None:
            session.call("Produce", PRODUCE_VERSION, acks=1, topics=topics)
    assert process.returncode == 0
    assert b"could not be stored" not in output.read_bytes()[before:]
