"""Brokers and shards, topics with their settings, and consumer groups."""

import re

import pytest
from confluent_kafka.admin import ConfigResource

from console.site import WAIT_SECONDS_MAX
from harness.topics import create_topic
from harness.waiting import until_equal


def setting(site, kind, resource, name):
    [result] = site.admin.describe_configs([ConfigResource(kind, resource)]).values()
    return result.result(WAIT_SECONDS_MAX)[name].value


def first_setting(tab):
    tab.page.reload()
    return tab.table()[0][1:3]


def test_brokers_and_shards(site, tab, topic):
    tab.open("/")
    tab.sees(site.admin.list_topics(timeout=WAIT_SECONDS_MAX).cluster_id)
    tab.sees("Brokers up1")
    if site.broker.is_reference:
        tab.sees("when the console runs inside a Corelane broker")
    else:
        tab.page.get_by_text("Shard 0: latency").click()
        assert len(tab.table("#shards")) == site.broker.shards
        site.produce(topic, [{"value": bytes(100_000)}])
        until_equal(lambda: any(row[3].endswith("KiB") for row in tab.table("#shards")), True)
        until_equal(lambda: any(re.fullmatch(r"[\d.]+ [µm]?s", row[5]) for row in tab.table("#shards")), True)
        assert {"Produce", "append"} <= {row[0] for row in tab.table("details")}
        assert tab.page.locator("details[open]").count() == 1

    tab.follow("Broker 1")
    tab.lists(str(site.broker.directory))
    tab.page.get_by_label("Filter settings").fill("log.index.interval")
    assert len(tab.table("#settings")) == 1
    tab.button("Edit").click()
    tab.submit("Save", value=8192)
    until_equal(lambda: setting(site, "broker", "1", "log.index.interval.bytes"), "8192")


def test_the_life_of_a_topic(site, tab):
    tab.open("/topics")
    tab.button("New topic").click()
    tab.refused("Create", "INVALID_TOPIC", name="no spaces", partitions=2, settings="\ufeffretention.ms=2.5h\r\n")
    tab.submit("Create", name="life")
    tab.lists("life", "in sync", "2", "1", "0")
    tab.follow("life")
    tab.sees("0 records · end reached")

    tab.follow("Settings")
    until_equal(lambda: first_setting(tab), ["2 h 30 min 9000000", "topic overrides log.retention.ms=-1"])
    tab.button("Edit", row="9000000").click()
    tab.refused("Save", "soon", value="soon")
    tab.refused("Save", "is not a duration", value="1GiB")
    tab.submit("Save", value="8000 s")
    until_equal(lambda: first_setting(tab)[0], "2 h 13 min 20 s 8000000")
    assert setting(site, "topic", "life", "retention.ms") == "8000000"
    tab.submit("Reset")
    until_equal(lambda: setting(site, "topic", "life", "retention.ms"), "-1")

    site.produce("life", [{"value": "x", "partition": 1}] * 1200)
    tab.follow("Partitions")
    tab.lists("1", "1", "1", "1", "0", "1,200", "1,200")
    tab.button("Empty topic").click()
    tab.submit("Empty", confirmation="life")
    tab.lists("1", "1", "1", "1", "1,200", "1,200", "0")
    tab.button("Add partitions").click()
    tab.submit("Add", partitions=52)
    tab.lists("49")
    tab.follow("Next")
    assert [row[0] for row in tab.table()] == ["50", "51"]

    create_topic(site.broker, "first-by-name", 1)
    tab.follow("Topics")
    tab.follow("Partitions")
    counts = [int(row[2].replace(",", "")) for row in tab.table()]
    assert 52 in counts and counts == sorted(counts, reverse=True)
    with tab.page.expect_navigation():
        tab.fill(filter="LIFE")
        tab.page.keyboard.press("Enter")
    assert len(tab.table()) == 1
    tab.follow("life")
    tab.button("Delete topic").click()
    tab.refused("Delete", 'Type "life"', confirmation="yes")
    tab.submit("Delete", confirmation="life")
    tab.lists("life", count=0)
    tab.open("/messages", topic="life")
    tab.sees('There is no topic "life"')
    assert "life" not in site.admin.list_topics(timeout=WAIT_SECONDS_MAX).topics


def test_lag_and_offset_reset(site, tab, topic):
    records = [{"partition": index, "timestamp": 1000 * (second + 1)} for index in (0, 1) for second in range(10)]
    site.produce(topic, records[:15])
    site.commit("billing", topic, [4, 1, 0])
    tab.open("/groups")
    tab.lists("billing", "classic", "Empty", topic, "0", "10")
    tab.follow("billing")
    assert [row[2:5] for row in tab.table(".positions")] == [["4", "10", "6"], ["1", "5", "4"], ["0", "0", "0"]]

    def planned():
        return [int(field.input_value()) for field in tab.page.get_by_label("New offset").all()]

    tab.follow("Reset offsets")
    assert planned() == [10, 5, 0]
    tab.submit("Preview", to="earliest")
    assert planned() == [0, 0, 0]
    tab.submit("Preview", to="shift", shift=-2)
    assert planned() == [2, 0, 0]
    tab.submit("Preview", to="time", time="1970-01-01 00:00:08")
    assert planned() == [7, 5, 0]
    tab.refused("Commit offsets", "from 0 to 5", **{"partition-1": 6})
    assert site.committed("billing", topic, 3) == [4, 1, 0]
    tab.submit("Commit offsets", **{"partition-1": ""})

    tab.confirms = False
    tab.button("Delete group").click()
    assert site.committed("billing", topic, 3) == [7, 1, 0]
    tab.confirms = True
    tab.submit("Delete group")
    tab.lists("billing", count=0)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.default_cases(protocol=["consumer"])
def test_an_active_group_shows_its_members_and_is_not_changed(site, tab, topic, protocol):
    with site.consumer(topic, **{"group.protocol": protocol, "client.id": "<b>worker</b>"}) as consumer:
        consumer.subscribe([topic])
        until_equal(lambda: (consumer.poll(0.05), len(consumer.assignment()))[1], 3)
        tab.open("/group", group=topic)
        tab.sees(f"Type{protocol}")
        tab.lists("<b>worker</b>", "127.0.0.1")
        assert [row[1] for row in tab.table(".positions")] == ["<b>worker</b>"] * 3
        tab.refused("Delete group", "active members")
        assert "active members" in tab.post("/group/reset", group=topic, topic=topic, **{"partition-0": 0}).text()
