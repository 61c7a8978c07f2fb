"""Do share groups go on after a restart, also where Kafka 4.4.0 and Corelane take turns on one directory?"""

import pytest

from harness.broker import Corelane, NewestKafka
from harness.errors import GROUP_ID_NOT_FOUND
from harness.newest_kafka import QUICK_GROUPS
from harness.share_group import ShareGroup
from harness.topics import create_topic
from harness.waiting import until_equal


def membership(group):
    described = group.describe()
    return described.epoch, described.assignment_epoch, {
        it.member_id: (it.member_epoch, it.rack_id, [set(topic.partitions) for topic in it.assignment.topic_partitions])
        for it in described.members
    }


@pytest.mark.parametrize("other", [Corelane, pytest.param(NewestKafka, marks=pytest.mark.full_only)])
def test_groups_continue_with_the_next_broker(brokers, tmp_path, other):
    busy, idle, deleted = groups = [ShareGroup("", name) for name in ("busy", "idle", "deleted")]
    topic_id = before = None
    for turn, kind in enumerate([Corelane, other, Corelane]):
        broker = kind(tmp_path / "data", settings=QUICK_GROUPS)
        brokers.started.append(broker)
        broker.start()
        for group in groups:
            group.address = broker.address
        if turn == 0:
            topic_id = create_topic(broker, "jobs", 4)
        else:
            assert membership(busy) == before
            until_equal(idle.offsets, {("jobs", index): (0, 0) for index in range(turn)})
            assert deleted.describe().error == GROUP_ID_NOT_FOUND
        for group in (busy, deleted):
            group.beat("guest", "jobs")
            group.settle({topic_id: 4})
            group.leave("guest")
        assert (idle.reset("jobs", {turn: 0}).error, deleted.delete()) == (0, 0)
        busy.beat(f"member-{turn}", "jobs", rack_id=f"rack-{turn}")
        busy.settle({topic_id: 4})
        before = membership(busy)
        broker.stop()
