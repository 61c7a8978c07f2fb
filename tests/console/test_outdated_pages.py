"""A button does what its page shows, also after Back and after somebody else's change."""

import json

from playwright.sync_api import expect

from console.replaying import ends, messages
from console.site import WAIT_SECONDS_MAX
from console.test_messages import numbered, values
from console.test_settings import edit, row
from harness.topics import create_topic
from harness.waiting import until_equal
from harness.web import CONSOLE_PASSWORD, avro, served

RECREATED = "deleted and created again"


def recreate(site, topic):
    site.admin.delete_topics([topic])[topic].result(WAIT_SECONDS_MAX)
    until_equal(lambda: topic in site.admin.list_topics(timeout=WAIT_SECONDS_MAX).topics, False)
    create_topic(site.broker, topic, 3)


def test_after_back_a_reset_commits_the_target_that_it_shows(site, tab, topic):
    site.produce(topic, numbered(range(9)))
    site.commit(topic, topic, [1, 1, 1])
    tab.open("/group/reset", group=topic, topic=topic, to="time", time="1970-01-01 00:00:07")
    tab.fill(**{"partition-0": 3})
    tab.submit("Preview", time="1970-01-01 00:00:01")
    tab.submit("Preview", to="latest")
    for time in ("1970-01-01 00:00:01", "1970-01-01 00:00:07"):
        tab.go_back()
        assert [tab.page.get_by_label(name, exact=True).input_value() for name in ("Target", "Time")] == ["time", time]
    tab.submit("Commit offsets")
    assert site.committed(topic, topic, 3) == [2, 2, 2]


def test_a_reset_is_refused_once_its_group_has_moved_or_is_gone(site, tab, topic):
    site.produce(topic, numbered(range(9)))
    site.commit(topic, topic, [1, 1, 1])
    tab.open("/group/reset", group=topic, topic=topic, to="shift", shift=-1)
    site.commit(topic, topic, [1, 3])
    tab.refused("Commit offsets", "partition 1 has changed")
    assert site.committed(topic, topic, 3) == [1, 3, 1]
    tab.submit("Preview")
    site.admin.delete_consumer_groups([topic])[topic].result(WAIT_SECONDS_MAX)
    tab.refused("Commit offsets", "There is no group")
    assert max(site.committed(topic, topic, 3)) < 0


def test_after_back_a_replay_is_not_offered_again(site, tab, topic):
    site.produce(topic, numbered(range(3)))
    create_topic(site.broker, f"{topic}-copy")
    tab.open("/replay", topic=topic, target=f"{topic}-copy")
    tab.submit("Preview", times="keep")
    tab.submit("Start replay")
    assert ends(tab) == 3
    for _ in range(2):
        tab.go_back()
        assert tab.button("Start replay").count() == 0
        tab.sees("You may have started this replay already")
    tab.submit("Preview")
    tab.sees("would get its records twice")
    expect(tab.button("Start replay")).to_be_enabled()


def test_no_button_acts_on_a_newer_topic_of_the_same_name(site, tab, topic):
    def renew():
        recreate(site, topic)
        site.produce(topic, numbered(range(60)))

    site.produce(topic, numbered(range(60)))
    tab.open("/messages", topic=topic)
    assert len(tab.values()) == 50
    renew()
    for button in ("Load more", "Export CSV"):
        tab.refused(button, RECREATED)
    tab.page.locator("[data-record]").first.click()
    tab.sees(RECREATED, ".detail")
    for verb in ("Empty", "Delete"):
        tab.button(f"{verb} topic").click()
        tab.fill(confirmation=topic)
        tab.button(verb).click()
        tab.sees(RECREATED, "dialog[open]")
        tab.button("Cancel").click()

    create_topic(site.broker, f"{topic}-source")
    site.produce(f"{topic}-source", [{"value": "copy"}])
    for path, query, buttons in [
        ("/produce", {"topic": topic}, ["Send"]),
        ("/topic/partitions", {"topic": topic}, ["Add partitions", "Add"]),
        ("/group/reset", {"topic": topic, "group": topic}, ["Commit offsets"]),
        ("/replay", {"topic": f"{topic}-source", "target": topic}, ["Start replay"]),
    ]:
        site.commit(topic, f"{topic}-source", [0])
        tab.open(path, **query)
        renew()
        for button in buttons:
            tab.button(button).click()
        expect(tab.page.get_by_role("alert")).to_contain_text(RECREATED)
    assert len(messages(site.broker.address, topic)) == 60

    tab.open("/topic/settings", topic=topic)
    edit(tab, "retention.bytes")
    recreate(site, topic)
    tab.refused("Save", RECREATED, value=1)


def test_a_live_tail_goes_on_at_the_start_of_a_recreated_topic(site, tab, topic):
    tab.open("/messages", topic=topic, **{"from": "live"})
    tab.sees("Live · 0 records")
    site.produce(topic, [{"value": "old", "partition": 0}] * 8)
    tab.sees("Live · 8 records")
    tab.button("Stop").click()
    expect(tab.button("Continue")).to_be_visible()
    recreate(site, topic)
    site.produce(topic, [record | {"partition": 0} for record in numbered(range(12))])
    tab.button("Continue").click()
    tab.sees("Live · 12 records")
    tab.sees(RECREATED)
    saved = [json.loads(line)["value"] for line in tab.download(tab.button("Export JSON lines")).splitlines()]
    assert saved == [cells[4] for cells in tab.table()] == values(11, -1, -1)

    site.admin.delete_topics([topic])[topic].result(WAIT_SECONDS_MAX)
    tab.sees("Trying again")
    create_topic(site.broker, topic, 1)
    site.produce(topic, [{"value": "third"}])
    tab.sees("Live · 1 record")
    tab.button("Stop").click()
    assert tab.values() == ["third"]


def test_the_topics_that_the_cluster_needs_are_kept(site, tab, new_tab, topic):
    site.registry.register(topic, avro())
    site.commit(topic, topic, [0])
    options = ("--address", "127.0.0.1:0", "--registry-address", "127.0.0.1:0", "--registry-topic", topic)
    password = {"CORELANE_CONSOLE_PASSWORD": CONSOLE_PASSWORD}
    with served("console", "-b", site.broker.address, *options, env=password) as command:
        other = new_tab(command.urls["console"]).log_in(password=CONSOLE_PASSWORD)
        for viewer, name in [(tab, "_schemas"), (tab, "__consumer_offsets"), (other, topic)]:
            viewer.open("/topic/partitions", topic=name)
            assert viewer.page.locator("main button:visible").count() == 0
            viewer.sees(f"{name} holds the", "#protected")
            for action in ("delete", "empty", "partitions"):
                response = viewer.post(f"/topic/{action}", topic=name, confirmation=name, partitions=9)
                assert "does not delete, empty or grow it" in response.text()
            viewer.open("/topic/settings", topic=name)
            settings = ("cleanup.policy", "retention.ms", "flush.ms")
            assert [row(viewer, it).locator("button").count() for it in settings] == [0, 0, 1]
            response = viewer.post("/topic/settings", topic=name, name="cleanup.policy", reset=1)
            assert "change its retention" in response.text()
