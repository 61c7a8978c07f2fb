"""The forms for users and ACLs change only what they name, and add no ACL that matches nobody."""

from playwright.sync_api import expect

from console.lag import TOPIC, allow_describe
from console.site import PASSWORD
from harness.waiting import until_equal


def test_an_acl_that_matches_nobody_is_refused_with_its_right_spelling(tab, topic):
    tab.open("/acls")
    tab.button("New ACL").click()
    valid = {"principal": "User:alice", "host": "*", "permission": "DENY", "name": topic}
    valid |= {"pattern": "LITERAL", "operation": "READ"}
    for fields, saying in [
        ({"principal": "user:alice"}, "write User:alice"),
        ({"host": "localhost"}, "write 127.0.0.1"),
        ({"host": "10.0.0.0/8"}, "until metadata.version is 32"),
        ({"name": "sec*", "pattern": "PREFIXED"}, "`sec` with the pattern type prefixed"),
        ({"operation": "CLUSTER_ACTION"}, "no operation on a resource of type TOPIC"),
    ]:
        tab.refused("Add", saying, **valid | fields)
    tab.open("/acls", filter="alice")
    assert tab.table() == []


def test_the_acls_of_a_user_are_those_that_apply(site, tab, topic):
    site.add_user("rita")
    for user in ("rita", "rita2", "*"):
        allow_describe(site.broker.address, user, (TOPIC, topic))
    tab.open("/acls", filter=topic)
    tab.lists("User:*")
    tab.open("/users", filter="rita")
    tab.follow("Show ACLs")
    assert [row[0] for row in tab.table()] == ["User:*", "User:rita"]
    tab.submit("Delete", row="User:*")


def test_a_password_goes_only_to_the_user_that_the_form_names(site, tab, new_tab):
    name = " sam"
    site.add_user(name)
    site.add_user("sam")
    before = sorted(site.users())
    tab.open("/users", filter="sam")
    tab.button("New user").click()
    tab.refused("Save", "exists already", user="sam", password="other")
    tab.button("Cancel").click()

    tab.button("Change password").first.click()
    expect(tab.page.locator("#password [name=password]")).to_be_focused()
    with tab.page.expect_navigation():
        tab.page.keyboard.type("typed blindly\n")
    tab.lists("sam", "SCRAM-SHA-256 SCRAM-SHA-512")
    assert sorted(site.users()) == before
    assert new_tab(site.url).post("/login", user="sam", password=PASSWORD).ok

    tab.open("/users", filter="sam")
    tab.button("Change password").last.click()
    tab.sees("Change the password of sam", "#password")
    assert tab.post("/users/delete", user=name).ok
    until_equal(lambda: name in site.users(), False)
    assert tab.post("/users/password", user=name, password="late").status == 404
