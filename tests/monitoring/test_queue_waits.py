"""Do `groups describe` and the metrics tell why a queue waits, and which records it has lost?"""

import pytest

from clients.test_command_line import Ours
from harness.batch import Batch
from harness.broker import free_port
from harness.errors import INVALID_REQUEST
from harness.monitoring import scraped
from harness.record_commands import Commands
from harness.share_consumers import configure_group
from harness.share_group import ShareGroup
from harness.share_queue import COMPACTED, ENDLESS_BACKOFF, HOUR_MS, PATIENT_QUEUES, Queue, keyed
from harness.share_session import ACCEPT, GROUP_RESOURCE, REJECT, RELEASE
from harness.waiting import until, until_equal

ASKS_KAFKA = False


class WatchedQueue(Queue):
    def __init__(self, broker, name, partitions=1, **topic_settings):
        super().__init__(broker, name, partitions, **topic_settings)
        self.group, self.commands = ShareGroup(broker.address, name), Commands(broker.address)
        assert self.group.reset(name, dict.fromkeys(range(partitions), 0)).error == 0

    def waits(self, *fields):
        rows = self.commands.rows("groups", "describe", self.name)
        return [row["wait"] and tuple(row["wait"][field] for field in fields) for row in rows]

    def scrape(self):
        return scraped(int(self.broker.settings["corelane.admin.address"].split(":")[1]))

    def metric(self, name, more=""):
        labels = f'consumergroup="{self.name}",topic="{self.name}",partition="0"{more}'
        return self.scrape().get(f"corelane_share_{name}{{{labels}}}")

    def lost(self, cause):
        return self.scrape()[f'corelane_share_lost_records_total{{cause="{cause}"}}']

    def warnings(self, words):
        lines = self.broker.log_path.read_text().splitlines()
        return [line for line in lines if words in line and f'"{self.name}"' in line and f"{self.name}-0" in line]


@pytest.fixture
def node(brokers):
    address = {"corelane.admin.address": f"127.0.0.1:{free_port()}"}
    return brokers.create("corelane-2", **PATIENT_QUEUES, **address).start()


@pytest.fixture
def queue(node):
    with WatchedQueue(node, "jobs") as queue:
        yield queue


def test_each_shard_names_its_blocking_record_and_the_table_stays(node, tmp_path):
    with WatchedQueue(node, "jobs", 4) as queue:
        queue.configure(order="key")
        for partition, key in enumerate([b"\x1b[2J\n", b"\xff\x00", b"k" * 300]):
            queue.append(Batch([(b"other", b"job")] + [(key, b"job")] * (partition + 2)), partition=partition)
        member = queue.member("m\x1b")

        def causes():
            member.fetch()
            assert queue.group.beat(member.member, "jobs").error == 0
            return queue.waits("cause", "member", "client_id", "host")

        until_equal(causes, [("lock", "m\x1b", "raw", "/127.0.0.1")] * 3 + [None])
        expected = [(1, 1, "\x1b[2J\n"), (1, 2, "0xff00"), (1, 3, "k" * 256 + "…"), None]
        assert queue.waits("offset", "behind", "key") == expected
        done = queue.commands.run("groups", "describe", "jobs")
        assert b"jobs-0: offset 1 is locked in attempt 1" in done.stderr
        assert rb"\u{1b}[2J\n" in done.stderr
        assert b"\x1b" not in done.stderr
        words = ("--bootstrap-server", node.address, "--describe", "--group", "jobs")
        assert Ours(tmp_path).run("kafka-share-groups", *words) == (0, done.stdout.decode(), "")
        assert (queue.metric("blocking_offset"), queue.metric("blocked_records", ',cause="lock"')) == (1, 1)
        assert queue.metric("window_full") == 0
        assert queue.scrape()["corelane_share_cached_bytes"] > 0


def test_a_pause_a_takeover_and_a_dead_letter_are_causes(queue):
    queue.configure(order="key", **ENDLESS_BACKOFF)
    queue.append(keyed("aaa"))
    member = queue.member()
    member.hold()
    assert member.acknowledge((0, 0, RELEASE)) == 0
    assert queue.waits("cause", "member", "client_id", "delivery_count", "behind") == [("backoff", "m", None, 1, 2)]
    queue.kill_and_start()
    member = queue.member()
    until_equal(lambda: member.gets_nothing() and queue.waits("cause", "behind", "key"), [("takeover", 2, None)])
    queue.configure(order="none", retry_backoff_ms=0, partition_max_record_locks=100)
    configure_group(queue.broker.address, "jobs", errors_deadletterqueue_topic_name="dlq.missing")
    queue.produce(97, 5)
    member.hold(100)
    assert member.acknowledge((0, 0, REJECT), (1, 99, ACCEPT)) == 0
    assert queue.waits("cause", "offset", "behind") == [("dead_letter", 0, 5)]


def test_a_window_counts_as_full_while_it_holds_records_back(queue):
    queue.configure(partition_max_record_locks=100)
    queue.produce(100)
    member = queue.member('"m"')
    member.hold(100)
    assert queue.waits() == [None]
    queue.produce(7)
    assert queue.waits("cause", "behind", "is_window_full") == [("lock", 7, True)]
    assert queue.metric("window_full") == queue.metric("blocking_holder", r',member="\"m\""') == 1
    assert queue.scrape()["corelane_share_full_windows"] == 1
    assert member.acknowledge((0, 99, ACCEPT)) == 0
    until_equal(lambda: queue.metric("window_full"), None)


def test_a_delayed_record_becomes_overdue_without_workers(node):
    with WatchedQueue(node, "jobs", message_timestamp_type="LogAppendTime") as queue:
        queue.configure(delivery_delay_ms=HOUR_MS)
        queue.produce(3)
        with queue.member() as member:
            until_equal(lambda: member.gets_nothing() and queue.waits("cause", "behind"), [("delay", 2)])
        assert queue.metric("overdue_seconds") == 0
        queue.configure(delivery_delay_ms=1)
        until("it is overdue", lambda: 0 < queue.metric("overdue_seconds") < 600)
        queue.member("next").hold(3)
        until_equal(lambda: queue.metric("overdue_seconds"), 0)


def test_losses_are_counted_and_each_cause_warns_once(queue):
    queue.configure(delivery_count_limit=2)
    queue.produce(1)
    with queue.member() as member:
        member.hold()
        assert member.acknowledge((0, 0, RELEASE)) == 0
        member.hold()
    # The share partition leaves the memory with this loss.
    until_equal(lambda: queue.lost("delivery_limit"), 1)
    until_equal(queue.states[0].start, 1)
    queue.produce(3, 1)
    queue.delete_before(4)
    assert queue.member("next").finished(1) == [4]
    queue.produce(2)
    queue.delete_before(7)
    until_equal(lambda: queue.lost("retention"), 5)
    until_equal(lambda: [len(queue.warnings(it)) for it in ("retention.ms", "deadletterqueue.topic.name")], [1, 1])
    assert (queue.lost("delivery_limit"), queue.lost("compaction")) == (1, 0)


def test_a_loss_to_compaction_is_counted(node):
    with WatchedQueue(node, "jobs", **COMPACTED) as queue:
        queue.append(keyed("a"))
        queue.compact_away("a")
        first = min(queue.member().hold())
        assert queue.lost("compaction") >= first > 0
        until("it warns", lambda: queue.warnings("min.compaction.lag.ms"))


def test_a_request_gets_only_partitions_that_exist(queue):
    def ask(*partitions):
        keys = [f"corelane.share.wait:{it}" for it in partitions]
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": "jobs", "configuration_keys": keys}
        return queue.admin.call("DescribeConfigs", 4, resources=[resource]).results[0]

    rows = ask("jobs:0", "jobs:1", "jobs:-1", "absent:0").configs
    assert [(row.name, row.value) for row in rows] == [("corelane.share.wait:jobs:0", None)]
    assert ask("jobs").error == ask(*["jobs:0"] * 201).error == INVALID_REQUEST


@pytest.mark.full_only
def test_many_waits_have_a_bounded_number_of_series(node):
    with WatchedQueue(node, "jobs", 1010, message_timestamp_type="LogAppendTime") as queue:
        queue.configure(delivery_delay_ms=HOUR_MS)
        for partition in range(1010):
            queue.produce(1, partition=partition)
        member = queue.member()
        until_equal(lambda: member.gets_nothing() and queue.waits("cause").count(("delay",)), 1010)
        assert "990 other partitions" in queue.commands.errors("groups", "describe", "jobs", status=0)
        samples = queue.scrape()
        assert sum(name.startswith("corelane_share_blocking_offset") for name in samples) == 1000
        assert samples['corelane_metrics_left_out{what="share_waits"}'] == 10
