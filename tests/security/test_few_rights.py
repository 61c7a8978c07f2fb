"""What a client with few rights or none gets from patterns, and what it can write into the log."""

import select
import time

import pytest
from test_acls import DESCRIBE, GROUP, PREFIXED, READ, TOPIC, Secured, acl

from harness.session import Session, begin_coordinating, until_ready
from harness.topics import create_topic
from harness.waiting import until

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False
TOPIC_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED, INVALID_REGULAR_EXPRESSION = 29, 30, 128
COSTLY_PATTERNS = ["(?i)" + r"\p{Any}" * 20, "a" * 5_000, "a)|(b"]


@pytest.fixture(scope="module")
def secured(module_brokers, broker_kind) -> Secured:
    """Its client may read the group `g` and the topic `there`, and describe `thin`, but not `those`."""
    secured = Secured(module_brokers.create(broker_kind))
    secured.thin_id = create_topic(secured.broker, "thin")
    create_topic(secured.broker, "those")
    secured.give([acl(GROUP, "g", READ), acl(TOPIC, "the", READ, pattern=PREFIXED), acl(TOPIC, "thin", DESCRIBE)])
    return secured


def join(session: Session, pattern: str):
    return until_ready(lambda: session.call(
        "ConsumerGroupHeartbeat", 1, group_id="g", member_id="m", member_epoch=0, rebalance_timeout_ms=60_000,
        subscribed_topic_regex=pattern, topic_partitions=[],
    ))


def test_a_pattern_gives_the_topics_that_the_member_may_describe(secured):
    with secured.connect() as session:
        joined = join(session, "th.*")
    assert joined.error == 0, joined
    assert {topic.topic_id for topic in joined.assignment.topic_partitions} == {secured.topic_id, secured.thin_id}


def test_invalid_and_costly_patterns_are_refused(secured):
    with secured.connect() as session:
        for pattern in ["th(", *COSTLY_PATTERNS]:
            assert session.call("ListTransactions", 2, pattern=pattern).error == INVALID_REGULAR_EXPRESSION, pattern
            assert join(session, pattern).error == INVALID_REGULAR_EXPRESSION, pattern


def test_a_slow_pattern_holds_up_no_other_client_of_its_shard(brokers):
    broker = brokers.create("corelane-1").start()
    for number in range(40):
        create_topic(broker, f"{number:a>240}")
    with Session(broker.address, timeout_seconds=300) as slow, Session(broker.address) as other:
        begin_coordinating(slow)
        join(slow, "none")
        asked = slow.send(
            "ConsumerGroupHeartbeat", 1, group_id="g", member_id="n", member_epoch=0, rebalance_timeout_ms=60_000,
            subscribed_topic_regex="(?:[a-z]?){900}7", topic_partitions=[],
        )
        for _ in range(10):
            other.call("ApiVersions", 0)
        assert not select.select([slow.socket], [], [], 0)[0], "the shard served nobody until the pattern was matched"
        assert slow.receive("ConsumerGroupHeartbeat", 1, asked).error == 0


def test_a_denied_topic_does_not_end_the_wait_for_another(secured):
    """A client that goes on asking for it would spin."""
    with Session(secured.broker.address) as owner, secured.connect() as session:
        offsets = {"thin": 0, "there": owner.end_offset("there")}
        topics = [{"name": name, "partitions": [{"index": 0, "fetch_offset": at}]} for name, at in offsets.items()]
        begun = time.monotonic()
        answer = session.call("Fetch", 12, max_wait_ms=300, min_bytes=1, topics=topics)
        assert time.monotonic() - begun >= 0.29
    errors = {topic.name: topic.partitions[0].error for topic in answer.topics}
    assert errors == {"thin": TOPIC_AUTHORIZATION_FAILED, "there": 0}


def test_a_name_begins_no_line_of_the_log_and_is_cut(secured):
    with secured.connect() as session:
        for name in ("x\nforged line\r\x1b[2J", "long" * 8_000):
            assert session.call("FindCoordinator", 3, key=name).error == GROUP_AUTHORIZATION_FAILED
    until("the refusals are logged", lambda: "longlong" in secured.broker.output_tail())
    lines = secured.broker.output_tail().splitlines()
    (forged,) = (line for line in lines if "forged line" in line)
    assert r"Group:LITERAL:x\nforged line\r\u{1b}[2J for request = FindCoordinator" in forged
    (long,) = (line for line in lines if "longlong" in line)
    assert len(long) < 600
    assert long.endswith("long… for request = FindCoordinator with resourceRefCount = 1 based on rule DefaultDeny")
