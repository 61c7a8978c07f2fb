"""Do brokers of both kinds have the same records, whoever leads?"""

import re
import subprocess

from harness.batch import decode_all
from harness.drivers import CODECS, Confluent
from harness.paths import KAFKA
from harness.records import assert_same, by_partition, every_shape, numbered

THEIRS, OURS = 1, 2


def test_one_broker_has_a_partition_alone(cluster):
    """It serves clients that know any broker, and still has the records after a stop and after a kill."""
    cluster.create_topic("alone", [OURS])
    client = Confluent()
    expected = []
    for number, broker in cluster.brokers.items():
        records = numbered(10)
        expected += by_partition(records, client.produce(broker.address, "alone", records, idempotent=True))[0]
        assert_same(expected, client.consume(cluster.brokers[1 + number % 3].address, "alone", 0))
    for end in (cluster.brokers[OURS].stop, lambda: cluster.kill(OURS)):
        end()
        cluster.start_broker(OURS)
        cluster.await_leader("alone", OURS)
        assert_same(expected, client.consume(cluster.brokers[THEIRS].address, "alone", 0))


def test_replicas_are_equal_byte_by_byte(cluster):
    """Each broker leads one partition and follows in two, with all codecs and shapes of records."""
    cluster.create_topic("equal", [1, 2, 3], [2, 3, 1], [3, 1, 2], segment_bytes=1 << 20)
    client = Confluent()
    for codec in CODECS:
        client.produce(cluster.address, "equal", every_shape(3), codec=codec, idempotent=True)
    for partition in range(3):
        assert len(decode_all(cluster.await_equal_logs("equal", partition))) >= len(CODECS)

    verification = subprocess.Popen(
        [
            KAFKA / "tool", "kafka-replica-verification", "--broker-list", cluster.address, "--topics-include", "equal",
            "--report-interval-ms", "1000",
        ],
        stdout=subprocess.PIPE, text=True,
    )
    try:
        lines = iter(verification.stdout.readline, "")
        reports = (line for line in lines if "max lag is" in line)
        assert re.search(r"max lag is 0 for partition equal-\d at offset \d+ among 3 partitions", next(reports))
    finally:
        verification.kill()
        verification.wait()


def test_a_follower_has_written_leader_epochs_down_when_it_stops(cluster):
    """Otherwise Apache Kafka, started on the directory, cuts the log where the last epoch begins that the file has."""
    cluster.create_topic("epochs", [THEIRS, OURS])
    Confluent().produce(cluster.address, "epochs", numbered(10))
    cluster.await_equal_logs("epochs")
    cluster.brokers[OURS].stop()
    directories = (cluster.brokers[number].directory / "epochs-0" for number in (THEIRS, OURS))
    theirs, ours = ((directory / "leader-epoch-checkpoint").read_text() for directory in directories)
    cluster.start_broker(OURS)
    assert ours == theirs
