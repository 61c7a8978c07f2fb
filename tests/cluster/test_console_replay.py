"""Does a replay store each record once when its leaders are killed, and what does the death of the console leave?"""

import pytest
from confluent_kafka import Producer

from console.browser import Tab, chromium
from console.replaying import copied, ends, messages, start
from console.site import PASSWORD, WAIT_SECONDS_MAX
from harness.waiting import until
from harness.web import served

CLUSTERS = ["corelane"]
VALUES = [b"%d" % index for index in range(3000)]

pytestmark = pytest.mark.full_only


@pytest.fixture
def target(cluster, topic):
    """Broker 1 leads it, and the source, which has the records."""
    for name in (topic, f"{topic}-copy"):
        cluster.create_topic(name, [1, 2, 3])
    producer = Producer({"bootstrap.servers": cluster.address, "enable.idempotence": True, "compression.type": "zstd"})
    for value in VALUES:
        producer.produce(topic, value)
    assert producer.flush(WAIT_SECONDS_MAX) == 0
    return f"{topic}-copy"


@pytest.fixture
def web(cluster):
    password = {"CORELANE_CONSOLE_PASSWORD": PASSWORD}
    with served("console", "-b", cluster.address, "--address", "127.0.0.1:0", env=password) as web:
        yield web


@pytest.fixture
def tab(web):
    with chromium() as browser:
        yield Tab(browser, web.urls["console"]).log_in()


def values(cluster, topic):
    return [message.value() for message in messages(cluster.address, topic)]


def kill_leader_before_its_answer(cluster, tab, topic, target):
    tab.open("/replay", topic=topic, target=target, rate=500)
    # The first batch reaches the next leader, and waits for the third replica.
    cluster.links.silence(1, 3)
    tab.button("Start replay").click(no_wait_after=True)
    until("the batch is on broker 2", lambda: cluster.log(2, target))
    cluster.kill(1)
    cluster.links.heal()


def test_a_batch_that_a_killed_leader_has_not_confirmed_is_stored_once(cluster, topic, target, tab):
    kill_leader_before_its_answer(cluster, tab, topic, target)
    assert ends(tab) == len(VALUES)
    assert values(cluster, target) == VALUES


def test_a_replay_passes_over_a_silent_leader(cluster, topic, target, tab):
    start(tab, topic, target, rate=500)
    until("some copies", lambda: copied(tab))
    cluster.pause(1)
    assert ends(tab) == len(VALUES)
    cluster.resume(1)
    # Until then it may take itself for the leader, and tell a reader its old end.
    cluster.await_equal_logs(target)
    assert values(cluster, target) == VALUES


def test_a_killed_console_leaves_at_least_the_copies_that_it_showed(cluster, topic, target, web, tab):
    start(tab, topic, target, rate=20)
    until("some copies", lambda: copied(tab))
    web.process.kill()
    web.process.wait()
    tab.sees("last known figures")
    found = values(cluster, target)
    assert copied(tab) <= len(found)
    assert found == VALUES[: len(found)]


def test_a_cancel_without_an_answer_counts_unconfirmed_records_and_continue_settles_them(cluster, topic, target, tab):
    strict = f"{target}-strict"
    cluster.create_topic(strict, [1, 2, 3], min_insync_replicas=3)
    kill_leader_before_its_answer(cluster, tab, topic, strict)
    tab.submit("Cancel")
    assert ends(tab, "cancelled") == 0
    assert int(tab.page.locator("#unconfirmed").inner_text()) > 0
    cluster.start_broker(1)
    tab.submit("Continue")
    assert ends(tab) == len(VALUES)
    assert values(cluster, strict) == VALUES
