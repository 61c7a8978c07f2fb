"""Do the console and the command line show why a queue waits, and its key only to those who may read it?"""

import pytest

from harness.record_commands import Commands
from harness.share_group import ShareGroup
from harness.share_queue import ENDLESS_BACKOFF, Queue, keyed
from harness.share_session import RELEASE
from harness.waiting import until_equal

KEY = "<b>key\u202e"


def test_the_key_needs_the_right_to_read(site, new_tab, tmp_path):
    if site.broker.is_reference:
        pytest.skip("Kafka has no order by key")
    site.add_user("dispatcher", "secret")
    config = tmp_path / "client.properties"
    config.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"
        "sasl.username=dispatcher\nsasl.password=secret\n"
    )
    dispatcher = Commands(site.broker.settings["listeners"].rsplit("//", 1)[1])

    def allow(operation, *resources):
        words = ("--allow-principal", "User:dispatcher", "--operation", operation, *resources)
        Commands(site.broker.address).run("acls", "add", *words)

    def shown():
        assert group.beat("<i>m", "stuck").error == 0
        tab.open("/group", group="stuck")
        [row] = dispatcher.rows("groups", "describe", "stuck", "--command-config", config)
        return row["wait"]["key"], [cells[:3] + cells[4:] for cells in tab.table("#waits")]

    def settings():
        tab.open("/group", group="stuck")
        return tab.page.locator("#queue-settings dd").all_inner_texts()

    with Queue(site.broker, "stuck") as queue:
        group = ShareGroup(site.broker.address, "stuck")
        assert group.reset("stuck", {0: 0}).error == 0
        allow("Describe", "--group", "stuck", "--topic", "stuck")
        queue.configure(order="key", **ENDLESS_BACKOFF)
        queue.append(keyed([KEY] * 3))
        member = queue.member("<i>m")
        member.hold()
        assert member.acknowledge((0, 0, RELEASE)) == 0
        tab = new_tab(site.url).log_in("dispatcher", "secret")
        until_equal(shown, (None, [["stuck-0", "0", "\N{EN DASH}", "raw on 127.0.0.1 <i>m", "2"]]))
        tab.sees("It pauses after attempt 1")
        allow("Read", "--topic", "stuck")
        until_equal(shown, (KEY, [["stuck-0", "0", r"<b>key\u{202e}", "raw on 127.0.0.1 <i>m", "2"]]))
        tab.sees("You need DescribeConfigs on the group to see its order")
        allow("DescribeConfigs", "--group", "stuck")
        until_equal(settings, ["by key", "30 s", "1 h", "1 h", "off"])
        queue.configure(order="none", retry_backoff_ms=0, delivery_delay_ms=90_000)
        until_equal(settings, ["off", "off", "1 min 30 s"])
        tab.open("/topics")
        group.leave("<i>m")
        Commands(site.broker.address).run("groups", "delete", "stuck")
