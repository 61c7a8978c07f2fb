"""Is a write refused whose transaction ends while the coordinator's confirmation is on its way (KIP-890)?"""

from harness.batch import small
from harness.errors import (
    CONCURRENT_TRANSACTIONS,
    INVALID_TXN_STATE,
    NOT_ENOUGH_REPLICAS,
    REQUEST_TIMED_OUT,
    TRANSACTION_ABORTABLE,
)
from harness.session import NOT_READY, Session, until_ready
from harness.transactor import END_KEEPING, END_RAISING, PRODUCE_ADDED, PRODUCE_ADDING, Transactor
from harness.waiting import until

LEADER, COORDINATOR = 1, 4
READ_COMMITTED = 1


def transactor(cluster, name):
    return Transactor(cluster.brokers[COORDINATOR].address, cluster.transactional_id(name, [COORDINATOR, 2]))


def write_marker(session, producer, topic, transaction_version=1, error=0):
    """An abort marker, as the coordinator sends it. The coordinator's own is held up on the silent link."""
    marker = {
        "producer_id": producer.producer_id,
        "producer_epoch": producer.epoch,
        "committed": False,
        "topics": [{"name": topic, "partitions": [0]}],
        "transaction_version": transaction_version,
    }
    assert session.call("WriteTxnMarkers", 2, markers=[marker]).markers[0].topics[0].partitions[0].error == error


def send_and_await_arrival(session, other, producer, topic, version):
    """Sends a first batch. A plain record behind it on the same connection shows that the leader holds it."""
    end = other.end_offset(topic)
    sent = session.send("Produce", version, **producer.produce_request(topic))
    session.send_produce(topic, small(b"behind it"))
    until("the leader has both", lambda: other.end_offset(topic) > end)
    return sent


def test_a_batch_is_refused_if_its_marker_overtakes_the_confirmation(patient_cluster):
    cluster, topic = patient_cluster, "overtaken"
    cluster.create_topic(topic, [LEADER])
    producer = transactor(cluster, topic)
    producer.add(topic)
    with Session(cluster.brokers[LEADER].address) as session, Session(cluster.brokers[LEADER].address) as other:
        cluster.links.silence(COORDINATOR, LEADER)
        sent = send_and_await_arrival(session, other, producer, topic, PRODUCE_ADDED)
        write_marker(other, producer, topic)
        cluster.links.heal()
        assert session.receive("Produce", PRODUCE_ADDED, sent).topics[0].partitions[0].error == INVALID_TXN_STATE
        assert other.list_offset(topic, -1, isolation_level=READ_COMMITTED).offset == other.end_offset(topic) == 2
    producer.end(END_KEEPING, committed=False)


def test_a_batch_is_refused_if_a_repeated_marker_overtakes_the_confirmation(patient_cluster):
    """The repetition is not appended, because it waits for the first marker."""
    cluster, topic, slow = patient_cluster, "overtaken-by-repetition", 3
    cluster.create_topic(topic, [LEADER, slow])
    producer, leader = transactor(cluster, topic), cluster.brokers[LEADER].address
    producer.add(topic)
    cluster.pause(slow)
    with Session(leader) as session, Session(leader, client_id=f"broker-{COORDINATOR}") as other:
        write_marker(other, producer, topic, error=REQUEST_TIMED_OUT)
        cluster.links.silence(COORDINATOR, LEADER)
        sent = session.send("Produce", PRODUCE_ADDED, **producer.produce_request(topic))
        session.send_produce(topic, small(b"behind it"), acks=1)
        until("the leader has both", lambda: b"behind it" in cluster.log(LEADER, topic))
        write_marker(other, producer, topic, error=REQUEST_TIMED_OUT)
        cluster.links.heal()
        assert session.receive("Produce", PRODUCE_ADDED, sent).topics[0].partitions[0].error == INVALID_TXN_STATE
    cluster.resume(slow)
    producer.end(END_KEEPING, committed=False)


def test_the_marker_of_the_transaction_before_refuses_nothing(patient_cluster):
    cluster, topic = patient_cluster, "back-to-back"
    cluster.create_topic(topic, [LEADER])
    producer = transactor(cluster, topic)
    with Session(cluster.brokers[LEADER].address) as session, Session(cluster.brokers[LEADER].address) as other:
        assert producer.write(cluster.brokers[LEADER].address, PRODUCE_ADDING, topic) == {0}
        cluster.links.silence(COORDINATOR, LEADER)
        producer.end(END_RAISING, committed=False)
        sent = send_and_await_arrival(session, other, producer, topic, PRODUCE_ADDING)
        write_marker(other, producer, topic, transaction_version=2)
        cluster.links.heal()
        error = session.receive("Produce", PRODUCE_ADDING, sent).topics[0].partitions[0].error
    # A slow coordinator may still be ending the first transaction. Clients send the batch again then.
    assert error in (0, CONCURRENT_TRANSACTIONS, NOT_ENOUGH_REPLICAS)


def test_an_offset_commit_is_refused_if_its_marker_overtakes_the_confirmation(patient_cluster):
    cluster, topic = patient_cluster, "overtaken-offsets"
    cluster.create_topic(topic, [LEADER])
    producer = transactor(cluster, topic)
    offsets = [{"name": topic, "partitions": [{"index": 0, "offset": 7}]}]
    commit = {"group_id": topic, "topics": offsets, **producer.named}
    with Session(cluster.brokers[LEADER].address) as session, Session(cluster.brokers[LEADER].address) as other:
        # This opens the leader's connection to the coordinator.
        refused = until_ready(lambda: session.call("TxnOffsetCommit", 4, **commit).topics[0].partitions[0])
        assert refused.error == TRANSACTION_ABORTABLE
        producer.add_group(topic)
        cluster.links.silence_one_way(COORDINATOR, LEADER)
        sent = session.send("TxnOffsetCommit", 4, **commit)
        cluster.settle()
        producer.end(END_KEEPING, committed=False)
        write_marker(other, producer, "__consumer_offsets")
        cluster.links.heal()
        error = session.receive("TxnOffsetCommit", 4, sent).topics[0].partitions[0].error
    # The other errors are the coordinator's own, if the question has reached it after the abort.
    assert error in {INVALID_TXN_STATE, TRANSACTION_ABORTABLE, CONCURRENT_TRANSACTIONS} | NOT_READY
