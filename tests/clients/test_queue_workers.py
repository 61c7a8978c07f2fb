"""Do real share consumers get the jobs of a key in order, and do healthy jobs survive one that kills its workers?"""

import subprocess
import time
from contextlib import ExitStack
from itertools import pairwise

import pytest

from crash.queue_work import kill
from harness.batch import small
from harness.broker import Corelane
from harness.newest_kafka import QUICK_GROUPS
from harness.ordered_jobs import BACKOFF_MS, OrderedJobs, out_of_order
from harness.records import HOUR_MS
from harness.session import Session
from harness.share_consumers import ACCEPT, SHARE_CLIENTS, ShareConsumer, configure_group
from harness.share_group import ShareGroup
from harness.topics import create_topic
from harness.waiting import CHANGE_SECONDS_MAX, until

ASKS_KAFKA = False
BROKER_SETTINGS = QUICK_GROUPS | {
    "group.share.record.lock.duration.ms": HOUR_MS,
    "group.share.max.record.lock.duration.ms": HOUR_MS,
}

pytestmark = pytest.mark.in_turn


def run_jobs(broker, topic, name, order):
    create_topic(broker, topic, 1)
    configure_group(broker.address, topic, corelane_share_order=order, corelane_share_retry_backoff_ms=BACKOFF_MS)
    with OrderedJobs(broker.address, topic, 1) as jobs:
        jobs.callback(kill, client := SHARE_CLIENTS[name]())
        jobs.start_worker(client)
        jobs.produce(range(8), 8)
        jobs.await_all()
    return jobs.runs


@pytest.mark.default_cases(name=["java", "librdkafka", "franz-go"])
@pytest.mark.parametrize("name", SHARE_CLIENTS)
def test_a_failing_job_pauses_and_holds_its_key_back(broker, topic, name):
    runs = run_jobs(broker, topic, name, "key")
    assert not out_of_order(runs)
    retries = [(failed, run) for failed, run in pairwise(sorted(runs)) if run.attempt > 1]
    assert {run.attempt for _, run in retries} == {2, 3}
    for failed, run in retries:
        assert run.began_at - failed.ended_at >= BACKOFF_MS / 1000 * 2 ** (failed.attempt - 1)


def test_without_order_later_jobs_overtake_a_failing_one(broker, topic):
    assert out_of_order(run_jobs(broker, topic, "franz-go", "none"))


def test_the_console_consumer_gets_a_record_after_the_last_attempt_of_its_predecessor(broker, topic, tmp_path):
    create_topic(broker, topic, 2)
    configure_group(broker.address, topic, corelane_share_order="key", share_delivery_count_limit=2)
    OrderedJobs(broker.address, topic, 2).produce(range(4), 3)
    (script := tmp_path / "kafka-console-share-consumer").symlink_to(Corelane.binary)
    line = [script, "--bootstrap-server", broker.address, "--topic", topic, "--group", topic, "--release"]
    printed = subprocess.check_output([*line, "--max-messages", "24"], text=True, timeout=CHANGE_SECONDS_MAX)
    jobs = [tuple(map(int, each.split())) for each in printed.splitlines()]
    for key in range(4):
        assert [number for other, number in jobs if other == key] == [0, 0, 1, 1, 2, 2]


@pytest.mark.default_cases(name=["franz-go"], order=["none"], limit=[2])
@pytest.mark.parametrize(("order", "limit"), [("none", 2), ("none", 5), ("key", 2)])
@pytest.mark.parametrize("name", SHARE_CLIENTS)
def test_a_job_that_kills_its_workers_takes_no_other_with_it(broker, topic, name, order, limit):
    partitions = 4
    create_topic(broker, topic, partitions)
    ordered = {"corelane_share_order": order, "corelane_share_order_takeover_ms": 100} if order == "key" else {}
    configure_group(broker.address, topic, share_delivery_count_limit=limit, share_session_timeout_ms=1500, **ordered)
    values = ["poison" if number == partitions else str(number) for number in range(3 * partitions)]
    with Session(broker.address) as session:
        for index in range(partitions):
            batch = small(*map(str.encode, values[index::partitions]))
            assert session.produce(topic, batch, partition=index).error == 0
    group, done, crashes = ShareGroup(broker.address, topic), [], []

    def is_empty():
        return [lag for _, lag in group.offsets().values()] == [0] * partitions

    def work(consumer):
        """Returns whether the worker ends."""
        while polled := consumer.poll():
            if poison := [each.attempt for each in polled if each.value == "poison"]:
                crashes.extend(poison)
                # The job runs for a moment, in which franz-go fetches ahead.
                time.sleep(0.1)
                return True
            done.extend(each.value for each in polled)
            consumer.settle([ACCEPT] * len(polled))
        return crashes and is_empty()

    def live():
        with ExitStack() as stack:
            stack.callback(kill, client := SHARE_CLIENTS[name]())
            consumer = ShareConsumer(client, broker.address, topic, [topic])
            until("the worker crashes, or no job is left", lambda: work(consumer))
        return is_empty()

    assert any(live() for _ in range(limit + 1)), crashes
    assert sorted([*done, "poison"]) == sorted(values)
    assert crashes == list(range(1, limit + 1))
