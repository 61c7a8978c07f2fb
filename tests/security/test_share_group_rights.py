"""Do the requests on an existing share group respect the rights on its topics? test_acls has those on the group."""

import pytest
from test_acls import ALL, DESCRIBE, GROUP, READ, TOPIC, Secured, acl

from harness.errors import TOPIC_AUTHORIZATION_FAILED as DENIED
from harness.newest_kafka import QUICK_GROUPS
from harness.session import until_ready
from harness.share_group import ShareGroup
from harness.topics import create_topic

pytestmark = pytest.mark.in_turn


def test_a_client_sees_and_changes_only_its_own_topics(brokers, broker_kind):
    secured = Secured(brokers.create(broker_kind, **QUICK_GROUPS))
    ids = {name: create_topic(secured.broker, name) for name in ("read", "seen", "hidden")}
    busy, idle = (ShareGroup(secured.broker.address, name) for name in ("busy", "idle"))
    assert {idle.reset(name, {0: 0}).error for name in ids} == {0}
    busy.beat("m", *ids)
    busy.settle(dict.fromkeys(ids.values(), 1))
    secured.give([acl(GROUP, "*", ALL), acl(TOPIC, "read", READ), acl(TOPIC, "seen", DESCRIBE)])

    with secured.connect() as session:

        def starts():
            answer = session.call("DescribeShareGroupOffsets", 1, groups=[{"group_id": "idle"}])
            return {topic.name: topic.partitions[0].start_offset for topic in answer.groups[0].topics}

        described = until_ready(lambda: session.call("ShareGroupDescribe", 1, groups=["busy"]).groups[0])
        assert (described.error, described.members) == (DENIED, [])
        errors = {"read": 0, "seen": DENIED, "hidden": DENIED}
        topics = [{"name": name, "partitions": [{"index": 0, "start_offset": 5}]} for name in ids]
        altered = until_ready(lambda: session.call("AlterShareGroupOffsets", 0, group_id="idle", topics=topics))
        assert {topic.name: topic.partitions[0].error for topic in altered.topics} == errors
        assert starts() == {"read": 5, "seen": 0}
        deleted = session.call("DeleteShareGroupOffsets", 0, group_id="idle", topics=[{"name": name} for name in ids])
        assert {topic.name: topic.error for topic in deleted.topics} == errors
        assert starts() == {"seen": 0}
