"""The Connect pages in front of mock workers: lists, rights, secrets, odd names and faults."""

import html
import re
from contextlib import closing
from urllib.parse import quote

import pytest
from playwright.sync_api import expect

from console.browser import Tab
from console.connect_site import console_for
from console.connect_worker import SILENCE, MockWorker
from console.test_access import routes
from console.test_hostile import MARKUP, assert_is_text
from harness.waiting import until_equal

SECRET = "hunter2-x9"
TRACE = f"""org.apache.kafka.connect.errors.ConnectException: No driver for jdbc:mysql://db.internal/shop?p={SECRET}
\tat com.example.SinkTask.put(SinkTask.java:88)
Caused by: java.sql.SQLException: Access denied for 'carol' with {SECRET}
\t... 11 more
"""
RESTART_FAILED = "restart?includeTasks=true&onlyFailed=true"


@pytest.fixture(scope="module")
def setup(site, browser, tmp_path_factory):
    directory = tmp_path_factory.mktemp("connect")
    with closing(MockWorker()) as one, closing(MockWorker()) as two:
        lines = [f"{it}.url={one.url}\r\n{it}.error.messages={it}\r\n" for it in ("masked", "hidden")]
        (config := directory / "connect.properties").write_text("\r\n".join(lines), encoding="utf-16")
        clusters = ["--connect", f"main={one.url}/", "--connect", f"pair={one.url}, {two.url}"]
        with console_for(site, directory, *clusters, "--connect-config", config) as url:
            tab = Tab(browser, url).log_in()
            yield tab, one, two
            tab.page.close()


@pytest.fixture
def tab(setup):
    yield setup[0]
    # An open page would go on polling.
    setup[0].page.goto("about:blank")
    assert setup[0].problems == []


@pytest.fixture
def workers(setup):
    for worker in setup[1:]:
        worker.reset()
    return setup[1:]


@pytest.fixture
def worker(workers):
    return workers[0]


def tasks(tab, connector="a", cluster="main"):
    return tab.page.request.get("/connect/tasks", params={"cluster": cluster, "connector": connector})


def change(tab, action, connector="a", cluster="main", **more):
    return tab.post("/connect/connector", cluster=cluster, connector=connector, do=action, **more)


def test_a_console_without_clusters_says_how_to_add_one(admin_tab):
    admin_tab.open("/connect")
    admin_tab.sees("corelane.console.connect.main.url=")


def test_connectors_are_listed_with_failures_first(tab, worker):
    for index in range(1000):
        worker.add(f"sink-{index:03}", "RUNNING")
    worker.add("y", state="FAILED")
    worker.add("z", "RUNNING", "FAILED", "FROM_THE_FUTURE")
    tab.open("/connect")
    tab.sees("Tasks running1001 of 1003", "[aria-label=main]")
    tab.follow("main")
    tab.sees("50 of 1002")
    assert [row[:4] for row in tab.table()[:3]] == [
        ["y", "sink", "failed", "none"],
        ["z", "sink", "running", "1 failed 1 running 1 unknown"],
        ["sink-000", "sink", "running", "1 running"],
    ]
    tab.follow("Next")
    tab.submit("Pause", row="sink-050")
    tab.sees("100 of 1002")
    tab.fill(filter="Failed")
    tab.page.keyboard.press("Enter")
    tab.sees("2 of 2")
    tab.submit("Restart all failed")
    tab.sees("restart 2 of 2 connectors")
    restarts = [f"POST /connectors/{name}/{RESTART_FAILED}" for name in "yz"]
    assert worker.changes() == ["PUT /connectors/sink-050/pause", *restarts]

    worker.faults["POST /connectors/y/"] = (500, b"")
    tab.refused("Restart all failed", "restart 1 of 2 connectors with failures.\nConnector y: ")


def test_every_request_needs_alter_on_the_cluster(site, tab, new_tab, worker):
    worker.add("a", "FAILED", consumer_override_group_id="chosen-group")
    site.add_user("operator")
    user = new_tab(tab.url).log_in("operator")
    fields = {"cluster": "main", "connector": "a", "do": "pause"}

    def statuses():
        pages = [user.page.request.get(it, params=fields) for it in routes("get") if it.startswith("/connect")]
        actions = [user.post(it, **fields) for it in routes("post") if it.startswith("/connect")]
        assert not any("chosen-group" in it.url + it.text() for it in pages)
        return sorted(it.status for it in pages + actions)

    def add_acl(operation, permission="ALLOW"):
        acl = {"principal": "User:operator", "host": "*", "resource": "CLUSTER", "pattern": "LITERAL"}
        assert tab.post("/acls", operation=operation, permission=permission, **acl).ok

    add_acl("DESCRIBE")
    add_acl("ALTER_CONFIGS")
    assert set(statuses()) == {403}
    assert not any("/a/" in line for line in worker.requests)
    add_acl("ALTER")
    until_equal(statuses, [200] * 8 + [404])
    group = tab.page.request.get("/connect/group", params=fields)
    assert "A setting names the group" in group.text()
    assert "chosen-group" not in group.url + group.text()
    add_acl("ALTER", "DENY")
    until_equal(lambda: set(statuses()), {403})


def test_errors_do_not_show_settings(tab, worker):
    worker.add("a", "FAILED", state="FAILED", trace=TRACE, connection_user="carol", connection_password=SECRET)
    tab.open("/connect/connector", cluster="main", connector="a")
    tab.sees("Error of the connector")
    tab.sees("java.sql.SQLException: Access denied for [hidden]", "tr.failed")
    tab.page.get_by_text("Stack trace").last.click()
    expect(tab.page.get_by_text("SinkTask.java:88").last).to_be_visible()
    assert not any(it in tab.page.content() for it in (SECRET, "carol", "db.internal", "connection.password"))

    worker.add("provided", "FAILED", trace=TRACE, connection_password="${file:/secrets:db}")
    assert "Access denied" in tasks(tab, "provided", "masked").text()
    hidden = {"config provider": tasks(tab, "provided"), "turned them off": tasks(tab, cluster="hidden")}
    worker.faults["/config"] = (409, b"")
    for reason, response in (hidden | {"cannot read the settings": tasks(tab)}).items():
        assert reason in response.text()
        assert "SQLException: [hidden]" in response.text()
        assert SECRET not in response.text()


def shown_message(tab, worker, message, **config):
    worker.add("a", "FAILED", trace=f"a.BException: {message}", **config)
    return html.unescape(re.search("a.BException: ([^<]*)", tasks(tab).text())[1]).replace("[hidden]", "§")


@pytest.mark.parametrize(
    ("value", "message", "shown"),
    [
        ("carol:pw", "Invalid credentials Y2Fyb2w6cHc=", "Invalid credentials §"),
        ("db.internal", "Connection to /192.0.2.7:5432 timed out", "Connection to § timed out"),
        ("changed", "Login failed with old-Secret1! on database.internal", "Login failed §"),
        ("changed", "FATAL: Login failed for user connection", "§ Login failed for user §"),
        ("sa", "Invalid value sa for configuration some.setting", "Invalid value § for configuration some.setting"),
        ("true", "Expected 17 but got true", "§"),
        ("x", "Failed to write Struct{name=Zoë Ng,card=4111}", "Failed to write §"),
        ("x", "Login='open the big table' is not allowed", "§ is not allowed"),
        ("x", "Table events does not exist", "§ does not exist"),
        ("org.apache.kafka.connect.A", "Failed to connect", "Failed to connect"),
        ("x", "Bad password: open the table", "§"),
        ("x", "Invalid value 'broken pipe'", "Invalid value §"),
        ("Broken pipe!", "Invalid value Broken pipe!", "Invalid value §"),
        ("404,a.CError", "Status code 404 or a.CError", "Status code §"),
        ("${topic}-x:y", "Not found", "Not found"),
    ],
)
def test_a_message_hides_all_that_may_be_a_value(tab, worker, value, message, shown):
    assert shown_message(tab, worker, message, some_setting=value) == shown


def test_common_messages_stay_readable(tab, worker):
    config = {"connector_class": "io.confluent.connect.jdbc.JdbcSinkConnector", "topics": "orders", "tasks_max": "1"}
    messages = [
        "Tolerance exceeded in error handler",
        "Unknown magic byte!",
        "Subject not found.; error code: 40401",
        "java.net.ConnectException: Connection refused (Connection refused)",
        "duplicate key value violates unique constraint",
        "remaining connection slots are reserved",
        "ORA-00942: table or view does not exist",
        "PKIX path building failed: unable to find valid certification path to requested target",
        "The specified bucket does not exist (Status Code: 404)",
        "Communications link failure",
        "No space left on device",
    ]
    assert [shown_message(tab, worker, message, **config) for message in messages] == messages


def test_names_stay_text_and_stay_in_their_path(tab, worker):
    markup = MARKUP.replace("/", "")
    worker.add(markup + "\u202e", "FAILED", trace=MARKUP + "\n<b>\x1b", **{"<b>\x1b": "1"})
    tab.open("/connect/cluster", cluster="main")
    assert_is_text(tab, markup)
    tab.follow(markup + r"\u{202e}")
    tab.submit("Restart task")
    tab.sees(r"<b>\u{1b}", "tr.failed")
    assert_is_text(tab, markup)

    for name in ("a.b", "a b+c", "a?x=1#", "é\r\nX: y", "%2e%2e", "a;b", "{a}"):
        worker.add(name, "RUNNING")
        assert change(tab, "restart-task", name, task=0).ok
        query = "?forward=false" if set(name) & set("%;{") else ""
        assert worker.changes()[-1] == f"POST /connectors/{quote(name, safe='')}/tasks/0/restart{query}"

    tab.page.goto("about:blank")
    worker.reset()
    for name in ("", ".", "..", "..;", "a/tasks/0", "../admin", "a\\b"):
        worker.add(name, "RUNNING")
        assert "cannot pause or restart" in tasks(tab, name).text()
        assert change(tab, "restart", name).status == 400
    assert change(tab, "stop").status == change(tab, "restart-task", task="0/..").status == 400
    assert tasks(tab, cluster=worker.url).status == 404
    assert all(line.startswith("GET /connectors?expand=") for line in worker.requests)
    assert "has no connector" in change(tab, "pause", "missing").text()


def test_bad_responses_are_explained_and_not_quoted(tab, worker):
    quoting = f'{{"message": "{SECRET}", "connector": "{SECRET}"}}'.encode()
    for status, body, saying in [
        (200, quoting, "not that of Kafka Connect"),
        (200, b" " * (17 << 20), "more than 16 MiB"),
        (307, quoting, "follows no redirect"),
        (401, quoting, "username and password"),
        (404, quoting, "may still be starting"),
        (500, quoting, "Its log has the cause"),
    ]:
        worker.faults["GET"] = (status, body)
        response = tasks(tab)
        assert response.status == 502
        assert saying in response.text()
        assert SECRET not in response.text()
    assert "GET /redirected" not in worker.requests


def test_a_change_avoids_a_silent_worker_and_outlasts_a_rebalance(tab, workers):
    silent, other = workers
    silent.faults["/"] = (SILENCE, b"")
    other.add("a", "RUNNING")
    other.conflicts = 1
    assert change(tab, "restart", cluster="pair").ok
    assert (silent.changes(), other.changes()) == ([], ["POST /connectors/a/restart?includeTasks=true"] * 2)
    other.faults["POST"] = (204, b"")
    assert "restarted no task" in change(tab, "restart", cluster="pair").text()


@pytest.mark.full_only
def test_every_wait_for_a_worker_ends(tab, worker):
    worker.add("a", "RUNNING")
    worker.faults["GET"] = (SILENCE, b"")
    tab.open("/connect/connector", cluster="main", connector="a")
    tab.sees("did not answer within 5 s")
    worker.faults = {"PUT": (SILENCE, b""), "POST": (409, b"")}
    tab.refused("Pause", "Check whether the change took effect")
    assert worker.changes() == ["PUT /connectors/a/pause"]
    tab.refused("Restart", "The workers are rebalancing")
