"""A member must see all topics of its topology, and the broker creates topics only with the member's rights."""

import pytest
from test_acls import CREATE, DESCRIBE, GROUP, PREFIXED, READ, TOPIC, Secured, acl

from harness.errors import TOPIC_AUTHORIZATION_FAILED
from harness.newest_kafka import QUICK_GROUPS
from harness.streams_group import MISSING_INTERNAL_TOPICS, StreamsGroup, StreamsMember, subtopology

pytestmark = pytest.mark.in_turn

REFERENCE = "kafka-4.4"


def test_rights_on_the_topics_of_a_topology(brokers, broker_kind):
    secured = Secured(brokers.create(broker_kind, **QUICK_GROUPS))
    part = subtopology("there", logs=["app-changelog"])
    reader = [acl(GROUP, "app", READ), acl(TOPIC, "there", READ)]
    describe, create = (acl(TOPIC, "app-", operation, pattern=PREFIXED) for operation in (DESCRIBE, CREATE))

    secured.give([*reader, describe])
    with secured.connect() as session:
        detail = "Internal topics are missing: app-changelog; Unauthorized to CREATE on topics app-changelog."
        assert StreamsGroup(session, "app", part).join("m").statuses == {MISSING_INTERNAL_TOPICS: detail}

    secured.give(reader)
    with secured.connect() as session:
        group = StreamsGroup(session, "app", part)
        assert StreamsMember(group, "m", {}).send().error == TOPIC_AUTHORIZATION_FAILED
        hidden = group.describe()
        assert (hidden.error, hidden.topology, hidden.members) == (TOPIC_AUTHORIZATION_FAILED, None, [])

    secured.give([*reader, describe, create])
    with secured.connect() as session:
        group = StreamsGroup(session, "app", part)
        member = group.join("m")
        assert MISSING_INTERNAL_TOPICS in member.statuses
        group.settle(member)
        assert member.active == {"0_0"}
