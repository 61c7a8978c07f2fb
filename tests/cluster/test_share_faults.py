"""Does a share group get every unfinished record, and no confirmed one, whichever broker is killed or falls silent?

Each broker leads partitions of the queue and of the share state. With three groups, each also coordinates one.
"""

from functools import partial

import pytest

from crash.queue_work import PARTITIONS, TOPIC, QueueWork
from harness.share_consumers import SHARE_CLIENTS
from harness.voting_cluster import BROKERS
from harness.waiting import until


@pytest.fixture
def queue_cluster(group_cluster):
    replicas = ([BROKERS[(index + turn) % 3] for turn in range(3)] for index in range(PARTITIONS))
    group_cluster.create_topic(TOPIC, *replicas, min_insync_replicas=2)
    return group_cluster


def restore_leaders(cluster):
    places = [
        (topic, index)
        for topic in (TOPIC, "__consumer_offsets", "__share_group_state")
        for index in range(cluster.partitions(topic))
    ]
    for topic, index in places:
        cluster.await_isr(topic, *BROKERS, index=index)

    def are_preferred():
        cluster.change("ElectLeaders", 2, election_type=0, topics=None)
        return all(each.leader_id == each.replicas[0] for each in (cluster.partition(*place) for place in places))

    until("the preferred replicas lead", are_preferred)


@pytest.mark.default_cases(layout=["own"], fault=["kill"])
@pytest.mark.parametrize("fault", ["kill", "pause"])
@pytest.mark.parametrize("layout", ["own", "beside-kafka", "with-a-kafka-broker"])
def test_the_loss_of_each_broker(queue_cluster, layout, fault, full):
    def lose(number):
        getattr(queue_cluster, fault)(number)
        queue_cluster.await_leader(TOPIC, *(set(BROKERS) - {number}), index=number - 1)
        work.await_progress()
        queue_cluster.repair()
        restore_leaders(queue_cluster)

    groups, clients = (3, list(reversed(SHARE_CLIENTS))) if full else (1, ["franz-go", "librdkafka"])
    if layout != "own":
        # Kafka sends most errors with leader 0 where it means none. franz-go then waits for broker 0 until the leader
        # epoch changes (crash/test_queue_diagnosis.py).
        clients.remove("franz-go")
    with QueueWork(queue_cluster.address, groups, clients) as work:
        for number in BROKERS if full else BROKERS[:1]:
            work.go_through(partial(lose, number))
        work.finish()
