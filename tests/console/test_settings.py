"""Settings have units and help, and the changed ones come first."""

from playwright.sync_api import expect

from harness.topics import create_topic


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
