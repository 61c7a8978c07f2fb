"""The top of the first page on one broker. Faults of brokers are in cluster/test_console_health.py."""

from playwright.sync_api import expect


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
