"""What becomes of a partition whose last replica in sync is gone, with and without unclean elections?"""

import pytest

from harness.batch import decode_all, small
from harness.session import Session
from harness.waiting import until

# Who has everything, and who lacks the last record: a broker of each kind in both places, and two of Corelane.
PAIRS = [(1, 2), (2, 1), (2, 3)]


def write(broker, topic, value):
    with Session(broker.address) as session:
        assert session.produce(topic, small(value)).error == 0


def values(log):
    return [value for batch in decode_all(log) for value in batch.values]


def lose_the_last_in_sync(cluster, topic, complete, behind, unclean):
    """Only one broker has the second record, and is dead when the other comes back."""
    cluster.create_topic(topic, [complete, behind], min_insync_replicas=1, unclean_leader_election_enable=unclean)
    write(cluster.brokers[complete], topic, b"on both")
    cluster.kill(behind)
    cluster.await_isr(topic, complete)
    write(cluster.brokers[complete], topic, b"on one")
    cluster.kill(complete)
    cluster.start_broker(behind)


@pytest.mark.parametrize(("complete", "behind"), PAIRS)
@pytest.mark.default_cases(behind=[2])
def test_a_topic_may_prefer_to_lose_records(cluster, complete, behind):
    topic = f"available-{complete}-{behind}"
    lose_the_last_in_sync(cluster, topic, complete, behind, "true")
    leader = cluster.await_leader(topic, behind)
    write(leader, topic, b"afterwards")
    cluster.start_broker(complete)
    cluster.await_isr(topic, complete, behind)
    assert values(cluster.await_equal_logs(topic)) == [b"on both", b"afterwards"]


def test_other_topics_wait_for_the_complete_replica(cluster):
    lose_the_last_in_sync(cluster, "patient", 2, 3, "false")
    until("nobody leads", lambda: cluster.partition("patient").leader_id == -1)
    cluster.start_broker(2)
    cluster.await_leader("patient", 2)
    cluster.await_isr("patient", 2, 3)
    assert values(cluster.await_equal_logs("patient")) == [b"on both", b"on one"]
