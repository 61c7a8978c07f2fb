"""Settings have units and help, and the changed ones come first."""

from playwright.sync_api import expect

from console.test_cluster import setting
from harness.connection import Connection
from harness.topics import create_topic
from harness.waiting import until_equal

BROKER = 4


def row(tab, name):
    return tab.page.locator("tr", has=tab.page.get_by_text(name, exact=True))


def test_the_settings_of_a_topic(site, tab):
    create_topic(site.broker, "tuned", segment_bytes=64 << 20)
    tab.open("/topic/settings", topic="tuned")
    name, value, *_ = tab.table()[0]
    assert (name.split()[0], value) == ("segment.bytes", "64.0 MiB 67108864")
    expect(row(tab, "segment.ms")).to_contain_text("7 d 604800000")
    expect(row(tab, "retention.bytes")).to_contain_text("unlimited")
    assert [cells[0] for cells in tab.table() if len(cells[0].split()) < 4] == [], "each has help"
    row(tab, "delete.retention.ms").get_by_role("button").click()
    tab.sees("tombstone", "#edit")


def test_the_defaults_of_a_broker_are_folded_until_one_is_searched(site, tab):
    tab.open("/broker", id=1)
    expect(row(tab, "offsets.topic.num.partitions")).to_be_visible()
    assert tab.page.locator("#settings tbody tr:visible").count() < 50
    tab.page.get_by_label("Filter settings").fill(" Tombstone")
    expect(row(tab, "log.cleaner.delete.retention.ms")).to_be_visible()
    expect(row(tab, "offsets.topic.num.partitions")).to_be_hidden()
    assert ("No effect in Corelane" in row(tab, "num.io.threads").text_content()) != site.broker.is_reference


def edit(tab, name):
    tab.page.get_by_label("Filter settings").fill(name)
    row(tab, name).get_by_role("button", name="Edit").click()


def test_a_value_can_be_typed_as_it_is_shown(site, tab):
    name = "log.cleaner.io.max.bytes.per.second"
    tab.open("/broker", id=1)
    for typed, stored, shown in [
        ("10.0 MiB/s", "1.048576E7", "10.0 MiB/s 10485760"),
        ("unlimited", "1.7976931348623157E308", "unlimited"),
    ]:
        edit(tab, name)
        tab.submit("Save", value=typed)
        until_equal(lambda: setting(site, "broker", "1", name), stored)
        tab.page.reload()
        expect(row(tab, name).locator("[data-label=Value]")).to_have_text(shown)
        expect(row(tab, name)).not_to_contain_text("E308")
    tab.submit("Reset", row=name)


def test_an_edit_undoes_no_change_that_was_made_meanwhile(site, tab, topic):
    tab.open("/topic/settings", topic=topic)
    edit(tab, "cleanup.policy")
    assert tab.post("/topic/settings", topic=topic, name="cleanup.policy", value="compact").ok
    until_equal(lambda: setting(site, "topic", topic, "cleanup.policy"), "compact")
    tab.refused("Save", 'cleanup.policy is now "compact"')
    assert setting(site, "topic", topic, "cleanup.policy") == "compact"


def test_a_broker_accepts_each_setting_that_offers_edit(site, tab):
    tab.open("/broker", id=1)
    script = "buttons => buttons.map(it => [it.dataset.name, it.dataset.value])"
    offered = dict(tab.page.locator("[data-open=edit]").evaluate_all(script))
    assert "log.retention.ms" in offered and "ssl.key.password" not in offered
    if site.broker.is_reference:
        return
    assert "listeners" not in offered

    def refusal(name):
        configs = [{"name": name, "operation": 0, "value": setting(site, "broker", "1", name)}]
        resources = [{"type": BROKER, "name": "1", "configs": configs}]
        [result] = connection.call("IncrementalAlterConfigs", 1, resources=resources, validate_only=True).results
        return result.error and result.error_message

    with Connection(site.broker.address) as connection:
        assert [why for name, value in offered.items() if value and (why := refusal(name))] == []


def test_a_missing_topic_has_no_settings_and_no_buttons(tab):
    tab.open("/topic/settings", topic="never-created")
    tab.sees('There is no topic "never-created"')
    expect(tab.page.locator("main button")).to_have_count(0)
