"""A log is opened again after a failed write, while a batch waits for its transaction coordinator."""

from harness.batch import small
from harness.errors import KAFKA_STORAGE_ERROR, NOT_ENOUGH_REPLICAS
from harness.session import Session
from harness.transactor import END_RAISING, PRODUCE_ADDING, Transactor
from harness.waiting import until, until_equal

TOPIC = "reopened"
# Two such records do not fit into one segment.
LARGE = bytes(600_000)
# On a slow machine, the verification times out first.
RETRIABLE = (KAFKA_STORAGE_ERROR, NOT_ENOUGH_REPLICAS)


def test_the_producer_may_retry(patient_cluster):
    cluster = patient_cluster
    cluster.create_topic(TOPIC, [1], segment_bytes=1 << 20)
    leader, coordinator = cluster.brokers[1], cluster.brokers[4]
    producer = Transactor(coordinator.address, cluster.transactional_id(TOPIC, [4, 3]))
    with Session(leader.address) as waiting, Session(leader.address) as other:
        assert other.produce(TOPIC, small(LARGE)).error == 0
        # The coordinator cannot replicate its record, so it does not answer.
        cluster.pause(3)
        before = cluster.log(4, "__transaction_state", 2)
        sent = waiting.send("Produce", PRODUCE_ADDING, **producer.produce_request(TOPIC))
        until("the coordinator is asked", lambda: cluster.log(4, "__transaction_state", 2) != before)

        # This fails the roll, and the reopening removes it. A lasting failure would take the whole directory offline.
        obstacle = leader.directory / f"{TOPIC}-0" / f"{1:020}.snapshot"
        obstacle.symlink_to("missing/file")
        assert other.produce(TOPIC, small(LARGE)).error == KAFKA_STORAGE_ERROR
        until_equal(lambda: other.produce(TOPIC, small(b"again")).error, 0)

        cluster.resume(3)
        assert waiting.receive("Produce", PRODUCE_ADDING, sent).topics[0].partitions[0].error in RETRIABLE
    until_equal(lambda: producer.write(leader.address, PRODUCE_ADDING, TOPIC), {0})
    producer.end(END_RAISING, committed=True)
