"""The top of the first page on one broker. Faults of brokers are in cluster/test_console_health.py."""

from playwright.sync_api import expect

from console.site import PASSWORD
from harness.broker import Corelane, free_port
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
