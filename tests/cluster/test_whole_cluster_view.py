"""Do one broker's console and lag metrics cover the others, with more brokers than replicas?"""

import html
import json
import re
import time
from contextlib import contextmanager

import pytest

from console.lag import commit, produce
from harness.broker import free_port
from harness.cluster import Cluster
from harness.monitoring import scraped
from harness.patient_cluster import PatientCluster
from harness.secure_cluster import SecureCluster
from harness.session import Session
from harness.waiting import until, until_equal
from harness.web import CONSOLE_PASSWORD, Registry, console_login

HOUR = 3600
# A scrape that waited for its request to a silent broker would take this long.
PEER_TIMEOUT_SECONDS = 10
# Rack and version, three more cells, free space and the used part of the disk.
BROKER_ROW = re.compile(r">rack-\d\n.*>\d+\.\d+\.\d+.*\n(?:.*\n){3}.*>[\d.]+ .iB\n.*>\d+ %")


class View:
    """The cluster as broker 1 shows it. That broker has the only console, and coordinates all groups."""

    def __init__(self, cluster, address):
        self.cluster, self.console = cluster, Registry(f"http://{address}")
        self.session = console_login(self.console, "admin", CONSOLE_PASSWORD)

    def get(self, path):
        def answered():
            response, body = self.console.send(f"GET {path}", **self.session)
            return response.status == 200 and body.decode()

        return until(f"the console serves {path}", answered)

    def chart(self, name, topic=None):
        return json.loads(self.get(f"/topic/history?topic={topic}" if topic else "/history"))["charts"][name]

    def values(self, name, topic=None):
        return self.chart(name, topic)["lines"][0]["values"]

    def await_traffic(self, topic, leader):
        # On a busy machine, any one batch may fall into a gap.
        def is_charted():
            produce(self.cluster.brokers[leader].address, topic, [0])
            return any(self.values("bytes", topic)) and any(self.values("bytes")) and any(self.values("latency"))

        until("the traffic is charted", is_charted)


@contextmanager
def view_of(cluster):
    address = f"127.0.0.1:{free_port()}"
    cluster.brokers[1].settings |= {"corelane.console.address": address, "corelane.console.password": CONSOLE_PASSWORD}
    try:
        yield View(cluster.start(), address)
    finally:
        cluster.end()


@pytest.fixture(scope="module")
def view(tmp_path_factory, cluster_toolbox):
    with view_of(PatientCluster(tmp_path_factory.mktemp("view"), cluster_toolbox, "corelane")) as started:
        yield started


def backlog(cluster, topic, *assignment):
    """A group of the topic's name lags by 20 records in each partition. Those of partition N are N + 1 hours old."""
    cluster.create_topic(topic, *assignment)
    for index, replicas in enumerate(assignment):
        produce(cluster.brokers[replicas[0]].address, topic, [9 * HOUR, (index + 1) * HOUR, 0], index)
    assert commit(cluster.brokers[1].address, topic, topic, *[10] * len(assignment)) == 1


def lag(cluster, topic):
    """Records, whole hours, and the numbers of unknown lags and of unknown ages."""
    now, labels = scraped(cluster.brokers[1].admin_port), f'{{consumergroup="{topic}",topic="{topic}"}}'
    seconds = now.get(f"corelane_consumergroup_lag_seconds{labels}")
    left_out = (now[f'corelane_metrics_left_out{{what="{what}"}}'] for what in ("lags", "lag_ages"))
    return now.get(f"kafka_consumergroup_lag_sum{labels}"), seconds and round(seconds / HOUR), *left_out


def test_the_charts_cover_a_broker_without_a_console(view):
    view.cluster.create_topic("charted", [4, 3, 2])
    view.await_traffic("charted", 4)
    brokers = view.cluster.brokers.items()
    shards = [f"Broker {number}, shard {shard}" for number, broker in brokers for shard in range(broker.shards)]
    until_equal(lambda: [line["name"] for line in view.chart("shards")["lines"]], shards)
    until_equal(lambda: {view.chart(name)["scope"] for name in ("bytes", "latency", "shards")}, {"whole cluster"})
    until_equal(lambda: view.values("bytes", "charted")[-1], 0)


def test_a_heavy_client_of_another_broker_is_named(view):
    row = re.compile(r"<td>ANONYMOUS\s*<td>&[#\w]+;b&[#\w]+;loader\s*<td>127[\d.]+\s*<td[^>]*>4\s")
    with Session(view.cluster.brokers[4].address, client_id="<b>loader") as session:

        def is_named():
            for _ in range(500):
                session.call("ApiVersions", 0)
            return row.search(view.get("/load"))

        until("the client is named", is_named)
    shards = sum(broker.shards for broker in view.cluster.brokers.values())
    until_equal(lambda: view.get("/load").partition('id="delays"')[2].count("</tr>"), shards)


def test_lag_is_complete_and_a_silent_leader_is_counted(view):
    cluster = view.cluster
    backlog(cluster, "late", [1, 2, 3], [2, 3, 4], [4, 2, 3])
    until_equal(lambda: lag(cluster, "late"), (60, 3, 0, 0))
    try:
        cluster.links.silence(1, 4)
        until_equal(lambda: lag(cluster, "late"), (40, 2, 1, 0))

        def is_new_and_quick():
            # Scrapes within half a second share one answer.
            time.sleep(0.6)
            start = time.monotonic()
            return lag(cluster, "late") == (40, 2, 1, 0) and time.monotonic() - start < PEER_TIMEOUT_SECONDS / 2

        until("a scrape does not wait for broker 4", is_new_and_quick)
        until_equal(lambda: view.chart("latency")["scope"], "no answer from broker 4")
        assert view.values("bytes")[-1] is None
    finally:
        cluster.links.heal()
    until_equal(lambda: lag(cluster, "late"), (60, 3, 0, 0))

    # Deleted records have no age.
    with Session(cluster.brokers[4].address) as session:
        session.call("DeleteRecords", 2, topics=[{"name": "late", "partitions": [{"index": 2, "offset": 30}]}])
    until_equal(lambda: lag(cluster, "late"), (60, 2, 0, 0))


def test_the_first_page_has_the_findings_of_cluster_status(view):
    view.cluster.create_topic("sole", [4])

    def differences():
        status, page = json.loads(view.cluster.corelane("status", "--json")), html.unescape(view.get("/health/cluster"))
        # The findings on the disk of this machine may change at any time.
        findings = [it for it in status["findings"] if it["kind"] in ("few_voters", "single_replica")]
        texts = [it[part] for it in findings for part in ("title", "cause", "remedy", "command")]
        return len(findings), [text for text in texts if text not in page]

    until_equal(differences, (2, []))
    until_equal(lambda: len(BROKER_ROW.findall(view.get("/health/cluster"))), 4)
    until("the free space", lambda: re.search(r"Free space</span><b[^>]*>[\d.]+ .iB", view.get("/health/cluster")))


@pytest.mark.full_only
def test_a_broker_of_kafka_has_lag_but_no_ages_or_counters(tmp_path, cluster_toolbox):
    cluster = Cluster(tmp_path, ["corelane"] * 3 + ["kafka"], cluster_toolbox, controller="corelane")
    with view_of(cluster) as view:
        cluster.create_topic("__consumer_offsets", [1], cleanup_policy="compact")
        backlog(cluster, "late", [2], [4])
        until_equal(lambda: lag(cluster, "late"), (40, 1, 0, 1))
        view.await_traffic("late", 2)
        until_equal(lambda: view.chart("latency")["scope"], "without broker 4 (Kafka)")
        until("the tables name it too", lambda: "Both tables lack broker 4 " in view.get("/load"))


@pytest.mark.full_only
def test_brokers_need_no_further_right_for_lag(tmp_path, cluster_toolbox):
    with SecureCluster(tmp_path, ["corelane"] * 2, cluster_toolbox, controller="corelane") as cluster:
        cluster.start().create_topic("__consumer_offsets", [1], cleanup_policy="compact")
        backlog(cluster, "late", [2])
        until_equal(lambda: lag(cluster, "late"), (20, 1, 0, 0))
