"""One shard still opens the log of a new topic, while another already assigns its partition."""

from contextlib import ExitStack

from harness.newest_kafka import QUICK_GROUPS
from harness.session import Session, until_ready
from harness.slow_disk import stalling
from harness.streams_group import StreamsGroup, subtopology
from harness.topics import create_topic
from harness.transactor import Transactor
from harness.waiting import until


def test_every_shard_takes_the_commit_of_an_assigned_partition(brokers):
    broker = brokers.create("corelane-2", **QUICK_GROUPS).start()
    create_topic(broker, "in")
    with ExitStack() as stack:
        # Both shards get connections, and both coordinate groups.
        sessions = [stack.enter_context(Session(broker.address)) for _ in range(4)]
        until_ready(lambda: sessions[0].call("FindCoordinator", 3, key_type=1, key="writer"))
        producer = Transactor(broker.address, "writer")
        parts = subtopology("in", writes=["late"]), subtopology(reads=["late"])
        groups = [StreamsGroup(sessions[0], name, *parts) for name in "abcd"]
        for group in groups:
            producer.add_group(group.name)
        (broker.directory / "late-0").mkdir()
        is_stalled = stack.enter_context(stalling(broker.directory / "late-0" / "partition.metadata.tmp"))
        members = [group.join("only") for group in groups]
        until("a shard opens the log", is_stalled)
        member, *_ = until("a member has its tasks", lambda: [it for it in members if it.beat() and it.active])
        commit = producer.named | {
            "group_id": member.group.name, "member_id": member.name, "generation_id": member.epoch,
            "topics": [{"name": "late", "partitions": [{"index": 0, "offset": 1}]}],
        }

        def errors(session):
            member.group.session = session
            answer = until_ready(lambda: session.call("TxnOffsetCommit", 3, **commit).topics[0].partitions[0])
            return member.commit("late"), answer.error

        assert list(map(errors, sessions)) == [(0, 0)] * len(sessions)
