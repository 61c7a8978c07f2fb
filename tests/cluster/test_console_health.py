"""Does the console show the faults of a cluster and their causes, also when its bootstrap broker is the fault?"""

import re
from contextlib import contextmanager

import pytest
from playwright.sync_api import expect

from cluster.test_moving import BROKER, TOPIC, alter_configs, fill, move
from console.browser import Tab, chromium
from console.site import PASSWORD
from harness.cluster import Cluster
from harness.session import Session, until_ready
from harness.transactor import END_KEEPING, PRODUCE_ADDED, Transactor
from harness.voting_cluster import VotingCluster
from harness.waiting import until
from harness.web import served


@contextmanager
def console_of(cluster, bootstrap):
    options = ["-b", cluster.brokers[bootstrap].address, "--address", "127.0.0.1:0"]
    try:
        cluster.start()
        with served("console", *options, env={"CORELANE_CONSOLE_PASSWORD": PASSWORD}) as web, chromium() as browser:
            tab = Tab(browser, web.urls["console"]).log_in()
            yield tab
            assert tab.problems == []
    finally:
        cluster.end()


@pytest.fixture(params=["corelane", pytest.param("kafka", marks=pytest.mark.full_only)])
def pair(request, tmp_path, cluster_toolbox):
    return Cluster(tmp_path, [request.param] * 2, cluster_toolbox, controller=request.param)


@pytest.mark.full_only
def test_a_reassignment_and_a_killed_broker(pair):
    with console_of(pair, bootstrap=2) as tab:
        pair.create_topic("sole", [2])
        pair.create_topic("copied", [1, 2])
        pair.create_topic("moved", [1])
        fill(pair, "moved")
        throttle = (BROKER, 2, "follower.replication.throttled.rate")
        alter_configs(pair, (*throttle, "1000"), (TOPIC, "moved", "follower.replication.throttled.replicas", "*"))
        move(pair, "moved", 2)
        tab.open("/topics")
        tab.lists("moved", "1 moving")
        tab.open("/")
        tab.sees("Brokers up2 of 2")
        tab.sees("Under-replicated0")
        moving = tab.page.locator(".finding", has_text="being reassigned")
        expect(moving).to_contain_text(re.compile(r"\b[1-9]\d? % copied, [\d.]+ [KM]iB left"))
        tab.follow("1 partition being reassigned")
        expect(tab.page.locator("tbody")).to_contain_text(re.compile(r"moved-0\s+1\s+2\s+[1-9]\d? %.*of 5.7 MiB", re.S))

        tab.open("/")
        pair.kill(2)
        tab.sees("Broker 2 is down")
        tab.sees("Brokers up1 of 2")
        down = tab.page.locator(".finding", has_text="Broker 2 is down").locator("code")
        running = re.escape(pair.brokers[1].address)
        expect(down).to_have_text(["systemctl start corelane", "corelane start", re.compile(rf" -b {running}$")])
        tab.sees("Broker 2", "#brokers .failed")
        tab.sees("1 partition out of sync")
        expect(moving).to_contain_text("Waiting for Broker 2")
        tab.follow("1 partition without a leader")
        assert [(row[0], row[1], row[4]) for row in tab.table()] == [("sole-0", "offline", "Broker 2: down")]
        tab.follow("Broker 2")
        tab.sees("Statedown")
        assert [row[0] for row in tab.table()] == ["sole-0", "copied-0", "moved-0"]
        tab.sees("move is blocked")
        tab.follow("sole-0")
        tab.lists("0", "offline")
        tab.open("/reassignments")
        tab.sees("Waiting for Broker 2", ".failed")

        pair.start_broker(2)
        alter_configs(pair, (*throttle, None))
        tab.sees("No reassignments")
        tab.open("/")
        tab.sees("Brokers up2 of 2")
        # The single voter and the topics with one replica remain as warnings.
        expect(tab.page.locator(".finding.error").or_(moving)).to_have_count(0)


@pytest.mark.full_only
def test_a_paused_broker_without_replicas_and_a_lost_quorum(tmp_path, cluster_toolbox):
    cluster = VotingCluster(tmp_path, "corelane", cluster_toolbox)
    with console_of(cluster, bootstrap=3) as tab:
        cluster.create_topic("orders", [1], [2])
        tab.open("/")
        tab.sees("Quorum3 of 3")
        cluster.pause(3)
        # A new session has no connection to another broker.
        tab.log_in().open("/")
        for text in ("Broker 3 is down", "Brokers up2 of 3", "Voter 3 is away", "Quorum2 of 3", "Offline0"):
            tab.sees(text)

        cluster.pause(2)
        tab.open("/")
        for text in ("Quorumno leader", "Broker 2 does not answer", "Brokers up1 of 3", "Offline\N{EN DASH}"):
            tab.sees(text)
        tab.follow("Broker 2 does not answer")
        tab.lists("orders-1", "leader is silent")
        tab.open("/topics")
        tab.lists("orders", "no answer")

        tab.open("/")
        cluster.pause(1)
        tab.sees("No broker answers", "#health")
        cluster.repair()
        tab.sees("Brokers up3 of 3")


@pytest.mark.full_only
def test_a_transaction_whose_coordinator_is_down_does_not_count_as_hanging(pair):
    with console_of(pair, bootstrap=1) as tab:
        pair.create_topic("__transaction_state", [2], [2], [2], cleanup_policy="compact")
        pair.create_topic("paid", [1])
        with Session(pair.brokers[1].address) as session:
            until_ready(lambda: session.call("FindCoordinator", 4, key_type=1, keys=["till"]).coordinators[0])
        producer = Transactor(pair.brokers[2].address, "till")
        producer.add("paid")
        assert producer.write(pair.brokers[1].address, PRODUCE_ADDED, "paid") == {0}
        pair.kill(2)
        until("broker 2 is fenced", lambda: pair.unfenced() == {1})
        tab.open("/transactions")
        tab.sees("The list is incomplete")
        tab.follow("Hanging")
        tab.lists("paid-0", "not verified")
        refusal = tab.post("/transactions/hanging", topic="paid", partition=0, offset=0, producer=producer.producer_id)
        assert "A coordinator is down" in refusal.text()
        pair.start_broker(2)
        producer.end(END_KEEPING, committed=True)
