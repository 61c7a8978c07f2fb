"""Do a search, an export and a replay have each record once if the leader changes under them?"""

import json

import pytest
from confluent_kafka import Producer

from console.browser import Tab, chromium
from console.replaying import copied, ends, messages, start
from console.site import PASSWORD, WAIT_SECONDS_MAX
from harness.waiting import until
from harness.web import served

CLUSTERS = ["corelane"]
VALUES = [f"{'odd' if index % 2 else 'even'} {index}" for index in range(600)]
CHANGES = ["elected", "killed"]


@pytest.fixture(scope="module")
def browser():
    with chromium() as browser:
        yield browser


@pytest.fixture
def tab(cluster, topic, browser):
    """Broker 1 leads the topic, which has the records."""
    cluster.create_topic(topic, [1, 2, 3])
    producer = Producer({"bootstrap.servers": cluster.address, "enable.idempotence": True, "batch.num.messages": 20})
    for value in VALUES:
        producer.produce(topic, value)
    assert producer.flush(WAIT_SECONDS_MAX) == 0
    password = {"CORELANE_CONSOLE_PASSWORD": PASSWORD}
    with served("console", "-b", cluster.address, "--address", "127.0.0.1:0", env=password) as web:
        tab = Tab(browser, web.urls["console"]).log_in()
        yield tab
        tab.page.close()
    assert tab.problems == []


def change_leader(cluster, change, *topics):
    if change == "killed":
        cluster.kill(1)
    else:
        for topic in topics:
            cluster.elect(topic, 2, 1, 3)


@pytest.mark.default_cases(change=["killed"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_search_and_its_export_go_on_at_the_new_leader(cluster, topic, tab, change):
    matches = VALUES[::-2]
    tab.open("/messages", topic=topic, search="odd")
    assert tab.values() == matches[:50]
    change_leader(cluster, change, topic)
    tab.button("Load more").click()
    assert tab.values() == matches[:100]
    assert [json.loads(line)["value"] for line in tab.download(tab.button("Export JSON lines")).splitlines()] == matches
    assert tab.page.inner_text("#problems") == ""


@pytest.mark.default_cases(change=["elected"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_replay_goes_on_at_the_new_leaders_of_source_and_target(cluster, topic, tab, change):
    target = f"{topic}-copy"
    cluster.create_topic(target, [1, 2, 3])
    start(tab, topic, target, rate=150)
    until("some copies", lambda: copied(tab))
    change_leader(cluster, change, topic, target)
    assert ends(tab) == len(VALUES)
    assert [message.value().decode() for message in messages(cluster.address, target)] == VALUES
