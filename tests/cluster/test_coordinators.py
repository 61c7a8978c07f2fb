"""Do groups and transactions go on while their coordinators move from broker to broker?"""

from collections import Counter

import pytest

from crash.check import assert_copied_once, values_of
from harness.copier import Copier
from harness.drivers import Confluent
from harness.records import numbered
from harness.waiting import until

CLUSTERS = ["mixed", "corelane"]
INTERNAL = ["__consumer_offsets", "__transaction_state"]
RECORDS = 600
MOVES = 4


def lead_by_the_next(cluster, turn):
    """Each partition of the internal topics gets another leader."""
    topics = [
        {
            "name": topic,
            "partitions": [
                {"index": index, "replicas": [(index + turn + place) % 3 + 1 for place in range(3)]}
                for index in range(cluster.partitions(topic))
            ],
        }
        for topic in INTERNAL
    ]
    assert cluster.change("AlterPartitionReassignments", 0, topics=topics).error == 0
    until("the replicas are in sync", lambda: all(
        set(cluster.partition(topic, index).isr) == {1, 2, 3} for topic in INTERNAL for index in (0, 1)
    ))
    cluster.elect_preferred_leaders()


@pytest.mark.default_cases(cluster_kind=["corelane"])
def test_a_copy_job_goes_on_while_coordinators_move(cluster, tmp_path):
    cluster.create_topic("source", [1, 2, 3])
    cluster.create_topic("target", [1, 2, 3], [2, 3, 1], [3, 1, 2])
    records = numbered(RECORDS)
    Confluent().produce(cluster.address, "source", records, idempotent=True)
    copier = Copier(cluster.address, "source", "target", tmp_path, transaction_records=5)
    try:
        until("the coordinators are there", lambda: all(cluster.partitions(topic) for topic in INTERNAL))
        for turn in range(1, MOVES + 1):
            lead_by_the_next(cluster, turn)
            enough = copier.copied + 10
            until("transactions go on", lambda wanted=enough: copier.copied >= wanted)
        copier.finish(RECORDS)
    finally:
        copier.end()
    assert values_of(cluster, "source") == Counter(record.value for record in records)
    assert_copied_once(cluster, "source", "target")
