"""The top of the first page on one broker. Faults of brokers are in cluster/test_console_health.py."""

import time

import pytest
from playwright.sync_api import expect

from console.site import PASSWORD
from harness.broker import Corelane, free_port
from harness.record_commands import Commands
from harness.session import Session
from harness.share_group import ShareGroup
from harness.share_session import configure_group
from harness.waiting import until_equal
from harness.web import served


def test_a_group_that_is_behind_is_named_only_to_users_who_may_see_it(site, tab, new_tab, topic):
    group = '<i>late</i> & "slow"'
    # No other test has an older record, so this group is listed first.
    site.produce(topic, [{"partition": 0, "timestamp": 1}] * 5)
    site.commit(group, topic, [1])
    tab.open("/")
    tab.sees("Brokers up1 of 1")
    tab.sees("Offline0")
    tab.follow(f"Group {group} is behind")
    tab.sees(group, "h1")

    site.add_user("nina")
    nina = new_tab(site.url).log_in("nina")
    nina.open("/")
    for text in ("Groups behind0", "Topics0", "Partitions0", "Quorum\N{EN DASH}", "Reassignments\N{EN DASH}"):
        nina.sees(text)
    expect(nina.page.locator(".finding")).to_have_count(0)
    expect(nina.page.locator(".charts > :visible").first).to_be_in_viewport(ratio=1)
    nina.open("/reassignments")
    nina.sees("not allowed")
    assert tab.post("/group/delete", group=group).ok


def test_a_queue_is_behind_only_beyond_its_delay(site, new_tab, topic):
    if site.broker.is_reference:
        pytest.skip("Kafka has no delay")
    commands = Commands(site.broker.address)
    site.add_user("dora")
    rights = ("--operation", "Describe", "--operation", "DescribeConfigs", "--group", "delayed", "--topic", topic)
    commands.run("acls", "add", "--allow-principal", "User:dora", *rights)
    site.produce(topic, [{"partition": 0, "timestamp": int(time.time() - 1800) * 1000}] * 5)
    assert ShareGroup(site.broker.address, "delayed").reset(topic, {0: 0}).error == 0
    dora = new_tab(site.url).log_in("dora")
    with Session(site.broker.address) as session:
        for minutes, is_behind in [(10, True), (60, False)]:
            assert configure_group(session, "delayed", delivery_delay_ms=minutes * 60_000) == 0
            until_equal(lambda: "delayed is behind" in dora.page.request.get("/health/groups").text(), is_behind)
    dora.open("/")
    dora.sees("Groups behind0")
    commands.run("groups", "delete", "delayed")


def test_the_console_does_not_move_to_another_cluster(site, new_tab, topic, tmp_path):
    """Behind a tunnel, the address that a broker advertises may be that of a local broker."""
    remote, tunnel = Corelane(tmp_path / "remote"), f"127.0.0.1:{free_port()}"
    remote.settings |= {
        "listeners": f"PLAINTEXT://{remote.address},TUNNEL://{tunnel}",
        "advertised.listeners": f"PLAINTEXT://{remote.address},TUNNEL://{site.broker.address}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,TUNNEL:PLAINTEXT",
    }
    options = ["-b", tunnel, "--address", "127.0.0.1:0"]
    try:
        remote.start()
        with served("console", *options, env={"CORELANE_CONSOLE_PASSWORD": PASSWORD}) as web:
            tab = new_tab(web.urls["console"]).log_in()
            tab.open("/topics")
            remote.kill()
            assert "retention.ms" not in tab.page.request.get("/topic/settings", params={"topic": topic}).text()
            assert tab.page.request.get("/topics").status == 503
    finally:
        remote.end()
