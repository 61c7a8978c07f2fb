"""Logins, sessions, users and ACLs: the console can do what its user may do, and no more."""

import re

from console.site import PASSWORD
from harness.broker import free_port
from harness.paths import REPOSITORY
from harness.secured import USER, WAYS, Secured
from harness.waiting import until_equal


def routes(method):
    source = (REPOSITORY / "server/console/src/pages/mod.rs").read_text()
    paths = re.findall(rf'\.route\("([^"]+)",.*\b{method}\(', source)
    assert len(paths) > 10
    return paths


def test_login_and_logout(site, new_tab):
    tab = new_tab(site.url)
    tab.open("/topics", filter="a b")
    tab.refused("Log in", "name or the password is wrong", user="admin", password="wrong")
    tab.submit("Log in", password=PASSWORD)
    assert tab.page.url == f"{site.url}/topics?filter=a+b"
    [cookie] = tab.page.context.cookies()
    assert (cookie["httpOnly"], cookie["sameSite"]) == (True, "Lax")

    tab.submit("Log out")
    tab.page.context.add_cookies([cookie])
    assert {tab.page.request.get(path).status for path in routes("get")} == {401}
    assert {tab.post(path).status for path in routes("post")} == {401}


def test_a_broker_without_logins_prints_a_password_and_limits_guesses(brokers, new_tab):
    address = f"127.0.0.1:{free_port()}"
    broker = brokers.create("corelane-1", **{"corelane.console.address": address}).start()
    password = re.search(r"with the password (\w+)", broker.output_tail())[1]
    tab = new_tab(f"http://{address}").log_in(password=password)
    tab.follow("ACLs")
    tab.sees("no authorizer")
    tab.follow("Schemas")
    tab.sees("no schema registry")
    assert tab.post("/login", user="other", password=password).status == 403
    assert [tab.post("/login", user="admin", password="guess").status for _ in range(6)] == [403] * 5 + [429]
    assert tab.post("/login", user="admin", password=password).status == 429


def test_login_by_https_as_a_user_of_plain(brokers, new_tab):
    way, address = WAYS["plain"], f"127.0.0.1:{free_port()}"
    key_store, authority = way.files
    stores = {"corelane.web.ssl.keystore.location": key_store, "ssl.truststore.location": authority}
    broker = brokers.create("corelane-1", **stores, **{"corelane.console.address": address})
    Secured().add_listener(broker, way)
    broker.start()
    tab = new_tab(f"https://{address}")
    tab.open("/")
    tab.refused("Log in", "name or the password is wrong", user=USER, password="wrong")
    tab.submit("Log in", password=way.password)
    tab.sees("Brokers up1")
    assert [cookie["secure"] for cookie in tab.page.context.cookies()] == [True]


def test_other_sites_cannot_send_changes(tab):
    for headers in ({}, {"Origin": "http://other.invalid"}, {"Origin": tab.url, "Sec-Fetch-Site": "same-site"}):
        paths = ["/login", "/logout", *routes("post")]
        assert {tab.page.request.post(path, headers=headers).status for path in paths} == {403}
    policy = tab.page.request.get("/").headers["content-security-policy"]
    assert "default-src 'self'" in policy
    assert "frame-ancestors 'none'" in policy


def test_a_user_can_do_what_the_acls_allow(site, tab, new_tab, topic):
    site.produce(topic, [{"value": "for ann"}])
    tab.open("/users")
    tab.button("New user").click()
    tab.submit("Save", user="ann", password="first")
    tab.lists("ann", "SCRAM-SHA-256 SCRAM-SHA-512")
    ann = new_tab(site.url).log_in("ann", "first")
    ann.sees("No topics to show")
    ann.sees("Sizes are not shown: Your user is not allowed")
    ann.follow("Cluster")
    ann.sees("Broker 1")
    if not site.broker.is_reference:
        ann.sees("not allowed", "#load")
    for path in ("/acls", "/users", "/schemas", f"/record?topic={topic}&partition=0&offset=0"):
        assert ann.page.request.get(path).status == 403, path

    tab.follow("ACLs")
    tab.button("New ACL").click()
    tab.refused("Add", "write User:ann", principal="ann", name=topic)
    tab.submit("Add", principal="User:ann")
    tab.lists("User:ann", "ALLOW", "READ", "TOPIC", topic, "LITERAL", "*")
    ann.open("/messages", topic=topic)
    assert ann.values() == ["for ann"]
    ann.follow("Produce")
    ann.refused("Send", "not allowed", value="x")
    assert ann.post("/topic/delete", topic=topic, confirmation=topic).status == 403

    tab.submit("Delete", row="User:ann")
    tab.lists("User:ann", count=0)
    assert ann.post("/messages/step", topic=topic).status == 403

    tab.follow("Users")
    tab.button("Change password", row="ann").click()
    tab.submit("Save", password="second")
    assert ann.page.request.get("/").status == 401
    until_equal(lambda: ann.post("/login", user="ann", password="first").status, 403)
    assert ann.post("/login", user="ann", password="second").ok
    tab.submit("Delete", row="ann")
    until_equal(lambda: "ann" in site.users(), False)
    assert ann.page.request.get("/").status == 401


def test_a_password_that_was_changed_elsewhere_ends_the_session(only_full, site, new_tab):
    site.add_user("bob")
    tab = new_tab(site.url).log_in("bob")
    site.add_user("bob", "another")
    tab.page.wait_for_timeout(60_000)
    until_equal(lambda: tab.page.request.get("/").status, 401)
