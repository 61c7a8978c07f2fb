"""The rights that ShareFetch and ShareAcknowledge need, also when they change within a session."""

from harness import errors
from harness.newest_kafka import QUICK_GROUPS
from harness.share_queue import Queue
from harness.share_session import ACCEPT, GROUP_RESOURCE, acquired, rows
from harness.waiting import until_equal

REFERENCE = "kafka-4.4"
BROKER_SETTINGS = QUICK_GROUPS | {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
TOPIC, GROUP = 2, 3
READ, WRITE, DESCRIBE, DESCRIBE_CONFIGS = 3, 4, 8, 10
ALLOW = 3


def allow(queue, resource_type, operation):
    """The first ACL of a resource takes all other rights on it away."""
    acl = {
        "resource_type": resource_type, "resource_name": queue.name, "principal": "User:ANONYMOUS", "host": "*",
        "operation": operation, "permission_type": ALLOW,
    }
    assert queue.admin.call("CreateAcls", 3, creations=[acl]).results[0].error == 0


def test_a_member_needs_read_on_the_group_and_on_the_topic(broker, topic):
    with Queue(broker, topic) as queue:
        member = queue.member()
        queue.produce(1)
        member.take()

        allow(queue, TOPIC, WRITE)
        until_equal(lambda: [row.error for row in rows(member.fetch())], [errors.TOPIC_AUTHORIZATION_FAILED])
        queue.produce(1)
        [row] = rows(member.fetch((0, 0, ACCEPT)))
        assert row.error == row.acknowledge_error == errors.TOPIC_AUTHORIZATION_FAILED
        assert member.acknowledge((0, 0, ACCEPT)) == errors.TOPIC_AUTHORIZATION_FAILED
        assert (row.records, acquired(queue.member("new").fetch())) == (b"", [])
        allow(queue, TOPIC, READ)
        assert member.take() == [(1, 1, 1)]

        allow(queue, GROUP, DESCRIBE)
        until_equal(lambda: member.fetch().error, errors.GROUP_AUTHORIZATION_FAILED)
        assert member.acknowledge((0, 1, ACCEPT)) == errors.GROUP_AUTHORIZATION_FAILED
        allow(queue, GROUP, READ)
        until_equal(lambda: member.acknowledge((0, 1, ACCEPT)), 0)


def test_a_wait_needs_describe_on_the_group_and_on_the_topic(broker, topic):
    def ask():
        keys = [f"corelane.share.wait:{topic}:0"]
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": topic, "configuration_keys": keys}
        [result] = queue.admin.call("DescribeConfigs", 4, resources=[resource]).results
        return result.error, len(result.configs)

    with Queue(broker, topic) as queue:
        assert ask() == (0, 0 if broker.is_reference else 1)
        allow(queue, TOPIC, DESCRIBE_CONFIGS)
        until_equal(ask, (0, 0))
        allow(queue, GROUP, DESCRIBE_CONFIGS)
        until_equal(ask, (0 if broker.is_reference else errors.GROUP_AUTHORIZATION_FAILED, 0))
