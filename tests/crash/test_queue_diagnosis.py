"""Does the diagnosis of unfinished records recognise a client that has stopped fetching?"""

import time

import pytest

from crash.queue_diagnosis import Place, diagnose
from crash.queue_work import TOPIC, kill
from harness.batch import small
from harness.drivers import Franz
from harness.errors import INVALID_RECORD_STATE
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.share_consumers import RENEW, ShareConsumer, configure_group
from harness.topics import create_topic

SILENCE_SECONDS = 5


def assert_silence(consumer):
    end = time.monotonic() + SILENCE_SECONDS
    while time.monotonic() < end:
        assert consumer.poll() == []


@pytest.mark.full_only
def test_franz_go_abandons_a_partition_after_an_error_from_kafka(brokers, request):
    """Once this fails, franz-go can work beside Kafka in cluster/test_share_faults.py."""
    kafka = brokers.create("kafka-4.4", **QUICK_GROUPS).start()
    create_topic(kafka, TOPIC, 1)
    configure_group(kafka.address, "g", share_renew_acknowledge_enable="false")
    client = Franz()
    request.addfinalizer(lambda: kill(client))
    # With record_limit, franz-go does not fetch ahead.
    consumer = ShareConsumer(client, kafka.address, "g", [TOPIC], record_limit=True)
    with Session(kafka.address) as session:
        assert session.produce(TOPIC, small(b"a")).error == 0
        consumer.acknowledge(RENEW for _ in consumer.take())
        assert consumer.commit_sync() == [(TOPIC, 0, INVALID_RECORD_STATE)]
        # The client moves the partition in the background.
        assert_silence(consumer)
        assert session.produce(TOPIC, small(b"b")).error == 0
    assert_silence(consumer)

    diagnosis = diagnose(kafka.address, "g", TOPIC, {Place(0, 1)}, {})
    assert "has the members [('kgo', [0])]" in diagnosis
    assert "(1, 1, 1)] and the errors []" in diagnosis
