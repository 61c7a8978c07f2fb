"""Share groups, streams groups, and the groups of a topic."""

import pytest

from harness.session import Session
from harness.share_group import ShareGroup
from harness.streams_group import StreamsGroup, subtopology
from harness.topics import create_topic


def test_a_share_group_is_shown_reset_and_deleted(site, tab):
    topic = create_topic(site.broker, "jobs")
    site.produce("jobs", [{"value": b"job"}] * 10)
    group = ShareGroup(site.broker.address, "<i>workers")
    assert group.reset("jobs", {0: 4}).error == 0
    group.store_acknowledgement(topic, 6)
    for member in ("<b>first", "second"):
        group.beat(member, "jobs")
    group.settle({topic: 1})
    tab.open("/groups", filter="workers")
    tab.lists(group.name, "share", "Stable", "jobs", "2", "5")
    tab.follow(group.name)
    tab.sees("Start offset")
    assert [row[:5] for row in tab.table(".positions")] == [["0", "raw, raw", "4", "10", "5"]]
    assert [row[2:] for row in tab.table("#members")] == [["<b>first", "jobs-0"], ["second", "jobs-0"]]
    tab.refused("Delete group", "active members")
    tab.follow("Reset offsets")
    tab.submit("Preview", to="shift", shift=-3)
    tab.refused("Commit offsets", "active members")

    for member in list(group.epochs):
        group.leave(member)
    tab.submit("Commit offsets")
    assert group.offsets() == {("jobs", 0): (1, 9)}
    tab.submit("Delete group")
    tab.lists(group.name, count=0)


def test_a_streams_group_is_shown_reset_and_deleted(site, tab, topic):
    if site.broker.is_reference:
        pytest.skip("the member speaks a version of Kafka 4.4")
    site.produce(topic, [{"partition": 0}] * 5)
    with Session(site.broker.address) as session:
        group = StreamsGroup(session, "counter", subtopology(topic, "narrow", logs=["counter-changelog"]))
        assert group.configure(initial_rebalance_delay_ms=0, assignment_interval_ms=0).error == 0
        assert group.configure(num_standby_replicas=1).error == 0
        members = [group.join(name) for name in ("first", "second")]
        tab.open("/group", group="counter")
        tab.sees("A topic of this application is missing")
        create_topic(site.broker, "narrow")
        group.settle(*members)
        assert members[0].commit(topic, offset=2) == 0
        tab.open("/groups", filter="counter")
        tab.lists("counter", "streams", "Stable", f"narrow, {topic}", "2", "3")
        tab.follow("counter")
        assert [row[:2] for row in tab.table(".positions")] == [[index, "raw"] for index in "0012"]
        for it in members:
            assert it.standby
            tab.lists("raw", "127.0.0.1", it.name, ", ".join(sorted(it.active)), ", ".join(sorted(it.standby)))
        tab.refused("Delete group", "active members")
        assert "active members" in tab.post("/group/reset", group="counter", topic=topic, **{"partition-0": 0}).text()
        for member in members:
            member.leave()
    tab.open("/topic/groups", topic=topic)
    tab.follow("counter")
    tab.follow("Reset offsets")
    tab.submit("Commit offsets")
    assert site.committed("counter", topic, 3) == [5, 0, 0]
    tab.submit("Delete group")
    tab.lists("counter", count=0)


def test_a_topic_lists_its_groups_on_several_pages(site, tab, topic):
    create_topic(site.broker, "other")
    for name in (topic, "other"):
        site.produce(name, [{"partition": 0}] * 5)
    queues = [ShareGroup(site.broker.address, f"queue-{number:02}") for number in range(55)]
    for queue in queues:
        assert queue.reset("other" if queue is queues[0] else topic, {0: 1}).error == 0
    site.commit("both", topic, [2])
    site.commit("both", "other", [0])
    site.commit("elsewhere", "other", [0])
    tab.open("/topic/partitions", topic=topic)
    with tab.page.expect_navigation():
        tab.page.get_by_label("Topic", exact=True).get_by_role("link", name="Groups").click()
    assert tab.page.locator(".warning").all_inner_texts() == []
    assert [(*row[:2], row[5]) for row in tab.table()[:2]] == [("both", "classic", "3"), ("queue-01", "share", "4")]
    tab.follow("Next")
    assert [row[0] for row in tab.table()] == [queue.name for queue in queues[50:]]
    assert {queue.delete() for queue in queues} == {0}
