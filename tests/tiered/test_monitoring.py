"""Do the metrics, the health report and the console show the state of tiered storage?"""

import pytest

from cluster.test_findings import DEGRADED, report, run, status
from harness.monitoring import scraped
from harness.session import Session
from harness.waiting import until, until_equal
from harness.web import web_broker
from tiered.logs import SEGMENT_RECORDS, TOPIC_RESOURCE, Log, alter, tiered_settings

METADATA_TOPIC = "__remote_log_metadata"
INVALID_CONFIG = 40
POLICY_VIOLATION = 44


class Node:
    def __init__(self, web):
        self.web = web
        self.broker = web.broker

    def metrics(self):
        return scraped(int(self.web.admin.url.rpartition(":")[2]))

    def metric(self, name, topic=None):
        labels = f'{{topic="{topic}"}}' if topic else ""
        return self.metrics().get(f"kafka_server_brokertopicmetrics_{name}{labels}")

    def page(self, path):
        response, text = self.web.console.send(f"GET {path}", **self.web.log_in())
        assert response.status == 200, text
        return text.decode()

    def finding(self, kind):
        return next((it for it in report(self.broker)["findings"] if it["kind"] == kind), None)

    def shows(self, kind, seconds=60):
        """Waits until the command, the metrics and the console have this degraded finding, and returns it."""
        found = until(f"the command has {kind}", lambda: self.finding(kind), seconds)
        assert status(self.broker, "--check").returncode == DEGRADED
        until_equal(lambda: self.metrics()[f'corelane_health_findings{{kind="{kind}",severity="degraded"}}'], 1)
        until("the console has the finding", lambda: found["title"] in self.page("/"))
        return found

    def ends(self, kind):
        until_equal(lambda: self.finding(kind), None)

    def delete(self, topic):
        with Session(self.broker.address) as session:
            return session.call("DeleteTopics", 5, topic_names=[topic]).topics[0].error


@pytest.fixture
def node(brokers, store):
    return Node(web_broker(brokers, **tiered_settings(store)))


def test_a_broker_without_tiering_has_no_such_metric(brokers):
    names = Node(web_broker(brokers)).metrics()
    assert "kafka_server_brokertopicmetrics_bytesin_total" in names
    assert not [name for name in names if "_remote" in name or '"remote_' in name]


def test_the_metrics_and_the_console_follow_a_tiered_topic(node, store):
    first = Log.create(node.broker, "kept", partitions=2)
    logs = [first, first.at(1)]
    for log in logs:
        log.fill(4)
        log.await_tiered()
    stored_bytes = sum(file.stat().st_size for log in logs for file in log.objects(store, "*.log"))
    expected = {
        "remotelogsizebytes": stored_bytes, "remotelogmetadatacount": 6, "remotecopybytes_total": stored_bytes,
        "remotecopyrequests_total": 6, "remotecopyerrors_total": 0, "remotecopylagbytes": 0,
        "remotecopylagsegments": 0, "remotefetchbytes_total": 0,
    }
    for topic in ("kept", None):
        until_equal(lambda topic=topic: {name: node.metric(name, topic) for name in expected}, expected)
    for log in logs:
        log.check(0, 4 * SEGMENT_RECORDS)
    until("the downloads are counted", lambda: node.metric("remotefetchbytes_total", "kept") >= stored_bytes)
    assert node.page("/topics").count("+ remote") == 1
    assert "Older segments move to the remote store" in node.page("/topic/settings?topic=kept")

    first.alter(retention_bytes=1)
    until_equal(lambda: [node.metric(name) for name in ("remotedeleterequests_total", "remotelogsizebytes")], [6, 0])
    assert node.delete("kept") == 0
    until_equal(lambda: node.metric("remotecopybytes_total", "kept"), None)
    assert node.metric("remotecopybytes_total") == stored_bytes


def test_a_missing_object_is_a_finding_until_it_is_restored(node, store):
    log = Log.create(node.broker, "holed")
    end = log.fill(3)
    log.await_tiered()
    lost = log.objects(store, "*.log")[0]
    backup = lost.rename(store.parent / "backup")
    with Session(node.broker.address) as session:
        assert not session.fetch(log.topic, 0, max_wait_ms=100, min_bytes=1).records
    found = node.shows("remote_segment_missing")
    assert "in topic holed" in found["cause"] and lost.name in found["cause"]
    backup.rename(lost)
    log.check(0, end)
    node.ends("remote_segment_missing")


def test_a_finite_retention_of_the_metadata_topic_is_refused_or_reported(node):
    log = Log.create(node.broker, "first")
    log.fill(2)
    log.await_tiered()
    finite = {"retention.ms": 3_600_000}
    assert alter(node.broker, TOPIC_RESOURCE, METADATA_TOPIC, finite).error == INVALID_CONFIG
    assert node.delete(METADATA_TOPIC) == POLICY_VIOLATION
    with Session(node.broker.address) as session:
        topics = [{"name": METADATA_TOPIC, "partitions": [{"index": 0, "offset": -1}]}]
        assert session.call("DeleteRecords", 2, topics=topics).topics[0].partitions[0].error == POLICY_VIOLATION

    assert node.delete(log.topic) == 0
    assert alter(node.broker, TOPIC_RESOURCE, METADATA_TOPIC, finite).error == 0
    run(node.broker, node.shows("remote_metadata_unavailable")["command"])
    node.ends("remote_metadata_unavailable")


@pytest.mark.full_only
def test_a_store_that_is_gone_is_a_finding_after_a_minute(node, store):
    log = Log.create(node.broker, "waiting")
    log.fill(2)
    log.await_tiered()
    away = store.rename(store.parent / "away")
    end = log.fill(2)
    found = node.shows("remote_store_failing", seconds=180)
    assert "the remote store fail on broker 1" in found["title"] and "The error is" in found["cause"]
    assert node.metric("remotecopylagsegments", log.topic) == 2
    away.rename(store)
    log.await_tiered()
    node.ends("remote_store_failing")
    log.check(0, end)
