"""Can Kafka read our controller's log in the situations that the judge never reaches?

The judge sends one request at a time, so its changes never share a batch, and none is decided beside another in flight.
"""

import shutil
import signal
from contextlib import ExitStack
from random import Random

import pytest

from controller.broker_draws import BrokerDraws
from controller.judge import CLUSTER_ID, SETTINGS
from controller.model import Model
from harness.batch import CONTROL, Batch, decode_all
from harness.controller_session import FRAME_VERSION, ControllerSession, decode_record
from harness.errors import TOPIC_ALREADY_EXISTS, UNKNOWN_TOPIC_OR_PARTITION
from harness.links import NoLinks
from harness.nodes import CorelaneController, KafkaController

ROUNDS = 6
# So many that the clock moves between the decisions of a round.
PARTITIONS = 40
FEATURE_LEVEL_RECORD = 12


@pytest.fixture
def controller(tmp_path):
    controller = CorelaneController(tmp_path / "ours", NoLinks(), False, SETTINGS)
    controller.write_properties()
    controller.run("format", "-t", CLUSTER_ID, "-c", str(controller.properties_path), "--standalone")
    try:
        yield controller.start()
    finally:
        if controller.is_alive():
            controller.kill()


def segment_of(controller):
    (segment,) = controller.directory.glob("__cluster_metadata-0/*.log")
    return segment


def creation(name):
    return "CreateTopics", 7, {"topics": [{"name": name, "num_partitions": PARTITIONS, "replication_factor": 1}]}


def deletion(name):
    return "DeleteTopics", 6, {"topics": [{"name": name}]}


def at_once(controller, requests):
    """Sends each on a connection of its own while the controller is paused. Returns the results for the topics."""
    with ExitStack() as stack:
        sessions = [stack.enter_context(ControllerSession(controller.address)) for _ in requests]
        for session in sessions:
            session.call("ApiVersions", 0)
        sent = list(zip(sessions, requests, strict=True))
        controller.process.send_signal(signal.SIGSTOP)
        ids = [session.send(api, version, **fields) for session, (api, version, fields) in sent]
        controller.process.send_signal(signal.SIGCONT)
        return [
            session.receive(api, version, correlation_id).topics[0]
            for (session, (api, version, _)), correlation_id in zip(sent, ids, strict=True)
        ]


def join_brokers(controller):
    model = Model()
    with ControllerSession(controller.address) as session:
        for request in BrokerDraws(Random(0), model, CLUSTER_ID).join():
            assert session.call(request.api, request.version, **request.fields).error == 0
            for offset, record in session.read_records().items():
                model.apply(offset, record)


def change_concurrently(controller):
    """Checks the answers, and stops the controller. Returns the ids of the topics that must be left, by their names."""
    join_brokers(controller)
    (first,) = at_once(controller, [creation("contested-0")])
    topics = {first.name: first.topic_id}
    for number in range(1, ROUNDS + 1):
        old, new = f"contested-{number - 1}", f"contested-{number}"
        own = [creation(f"own-{number}-{each}") for each in range(3)]
        results = at_once(controller, [deletion(old), deletion(old), creation(old), creation(new), creation(new), *own])
        errors = [result.error for result in results]
        assert sorted(errors[3:5]) == [0, TOPIC_ALREADY_EXISTS] and not any(errors[5:]), errors
        # The creation of the old name comes first, last or between the deletions.
        assert (sorted(errors[:2]), errors[2]) in [
            ([0, UNKNOWN_TOPIC_OR_PARTITION], TOPIC_ALREADY_EXISTS), ([0, UNKNOWN_TOPIC_OR_PARTITION], 0), ([0, 0], 0)
        ]
        deleted = {result.topic_id for result in results[:2] if not result.error}
        assert topics[old] in deleted
        topics |= {result.name: result.topic_id for result in results[2:] if not result.error}
        topics = {name: topic_id for name, topic_id in topics.items() if topic_id not in deleted}
    controller.stop()
    return topics


def test_concurrent_changes(controller):
    topics = change_concurrently(controller)
    log, model, shared_batches = segment_of(controller).read_bytes(), Model(), 0
    for batch in decode_all(log):
        if batch.attributes & CONTROL:
            continue
        # Kafka's nodes end at a record with a timestamp delta, a key or a header.
        plain = Batch(
            [(None, value) for value in batch.values], batch.base_timestamp,
            base_offset=batch.base_offset, leader_epoch=batch.leader_epoch,
        )
        is_plain = plain.encode() in log
        assert is_plain, f"the batch at {batch.base_offset} has more than values and one timestamp"
        records = list(map(decode_record, batch.values))
        shared_batches += sum(record.kind == "Topic" for record in records) > 1
        for offset, record in enumerate(records, batch.base_offset):
            assert record.kind != "Topic" or record.name not in model.topics, f"{record} is there twice"
            model.apply(offset, record)
    assert model.topics == topics
    assert len(model.partitions) == len(topics) * PARTITIONS
    assert shared_batches


@pytest.mark.full_only
def test_kafka_replays_concurrent_changes(controller, tmp_path):
    topics = change_concurrently(controller)
    kafka = KafkaController(shutil.copytree(controller.directory, tmp_path / "theirs"), NoLinks(), False, SETTINGS)
    kafka.write_properties()
    try:
        kafka.start()
        with ControllerSession(kafka.address) as session:
            deleted = session.call("DeleteTopics", 6, topics=[{"name": name} for name in topics]).topics
    finally:
        if kafka.is_alive():
            kafka.kill()
    assert {topic.name: topic.topic_id for topic in deleted} == topics


def test_a_log_of_an_older_metadata_version_is_refused(controller):
    """Our records have the versions of level 30. The brokers of a cluster at level 29 may not know them."""
    controller.stop()
    segment = segment_of(controller)
    last = decode_all(segment.read_bytes())[-1]
    name = b"metadata.version"
    level_29 = bytes([FRAME_VERSION, FEATURE_LEVEL_RECORD, 0, len(name) + 1, *name, 0, 29, 0])
    with segment.open("ab") as file:
        file.write(Batch([(None, level_29)], base_offset=last.last_offset + 1, leader_epoch=last.leader_epoch).encode())
    log = segment.read_bytes()
    with pytest.raises(AssertionError, match=r"metadata\.version is 29"):
        controller.start()
    assert segment.read_bytes() == log
