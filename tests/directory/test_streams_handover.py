"""Do Corelane and Kafka 4.4.0 continue each other's streams groups, even in the middle of a rebalance?"""

import pytest

from harness.broker import Corelane, NewestKafka
from harness.errors import GROUP_ID_NOT_FOUND, STALE_MEMBER_EPOCH
from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session
from harness.streams_group import StreamsGroup, subtopology
from harness.topics import create_topic

SETTINGS = QUICK_GROUPS | {"group.streams.num.standby.replicas": 1}
TASKS = sorted(f"{part}_{partition}" for part in range(2) for partition in range(6))


def stored(group):
    described = group.describe()
    return described.state, described.epoch, described.assignment_epoch, {it.member_id: it for it in described.members}


def begin_rebalance(group, members, name):
    """Leaves a member in each state, and the tombstones of a member and of a converted group."""
    group.join("passing").leave()
    endpoint, tags = {"host": name, "port": 1}, [{"key": "k", "value": name}]
    members.append(group.join(name, instance_id=name, rack_id="r", user_endpoint=endpoint, client_tags=tags))
    members[0].beat()
    gone = StreamsGroup(group.session, "gone", subtopology("in"))
    assert gone.commit("in") == 0
    gone.join("m").leave()
    assert group.session.call("DeleteGroups", 2, groups=["gone"]).results[0].error == 0


@pytest.mark.full_only
def test_each_loads_the_records_of_the_other(brokers, tmp_path):
    corelane, kafka = Corelane(tmp_path / "data", 2, SETTINGS), NewestKafka(tmp_path / "data", SETTINGS)
    brokers.started += [corelane, kafka]
    create_topic(corelane.start(), "in", partitions=6)
    parts = subtopology("in", writes=["r"]), subtopology(reads=["r"], logs=["z", "c"], joins=True)
    group = StreamsGroup(Session(corelane.address), "app", *parts)
    members = [group.join("first")]
    group.settle(*members)
    since = members[0].epoch
    for name, old, new in [("second", corelane, kafka), ("third", kafka, corelane)]:
        begin_rebalance(group, members, name)
        before = stored(group)
        group.session.socket.close()
        old.stop()
        group.session = Session(new.start().address)
        assert stored(group) == before and before[0] == "Reconciling"
        assert StreamsGroup(group.session, "gone").describe().error == GROUP_ID_NOT_FOUND
        group.settle(*members)
        assert sorted(task for member in members for task in member.active) == TASKS
        assert [members[0].commit("in", generation_id=epoch) for epoch in (since, since - 1)] == [0, STALE_MEMBER_EPOCH]
    group.session.socket.close()
