"""Do the command, the metrics and the console name each outage, and does their advice work?"""

import re
import shutil
import time
from contextlib import ExitStack

import pytest

from cluster.test_findings import BROKER, DEGRADED, UNAVAILABLE, report, run, status
from cluster.test_forming import AUTHORIZER, write
from cluster.test_forming_guards import create_on
from cluster.test_restart import PATIENT, form, read_until, running, starts
from console.browser import Tab, chromium
from console.site import PASSWORD
from harness.batch import small
from harness.broker import Corelane, free_port
from harness.monitoring import scraped
from harness.session import Session
from harness.share_queue import HOUR_MS, PATIENT_QUEUES, Queue, keyed
from harness.share_session import ACCEPT, RENEW
from harness.waiting import until, until_equal
from harness.web import served
from security.certificates import Authority

ASKS_KAFKA = False
NOT_ENOUGH_REPLICAS = 19
KAFKA_STORAGE_ERROR = 56


class Health:
    """The report of one node. `tab` is its console, which only --full opens."""

    def __init__(self, node, tab):
        self.node = node
        self.tab = tab

    def get(self, kind):
        return next((it for it in report(self.node)["findings"] if it["kind"] == kind), None)

    def shows(self, kind, severity):
        found = until(f"the command has {kind}", lambda: self.get(kind))
        assert found["severity"] == severity
        port = int(self.node.settings["corelane.admin.address"].split(":")[1])
        until_equal(lambda: scraped(port)[f'corelane_health_findings{{kind="{kind}",severity="{severity}"}}'], 1)
        if self.tab:
            self.tab.open("/")
            for part in ("title", "cause", "command"):
                self.tab.sees(found[part])
        return found

    def ends(self, kind):
        until_equal(lambda: self.get(kind), None)

    def exits_with(self, code):
        until_equal(lambda: status(self.node, "--check").returncode, code)


@pytest.fixture
def health_of(full):
    def watch(node):
        if not full:
            return Health(node, None)
        options = ["-b", node.address, "--address", "127.0.0.1:0"]
        web = stack.enter_context(served("console", *options, env={"CORELANE_CONSOLE_PASSWORD": PASSWORD}))
        return Health(node, Tab(stack.enter_context(chromium()), web.urls["console"]).log_in())

    with ExitStack() as stack:
        yield watch


def with_metrics():
    return {"corelane.admin.address": f"localhost:{free_port()}"}


def produce_error(node, topic):
    with Session(node.address) as session:
        return session.produce(topic, small(b"x"), acks=-1).error


def test_shared_racks_too_few_replicas_and_the_advice_for_a_stopped_voter(machines, health_of):
    first, second, third = (machines.add(PATIENT | with_metrics() | {"broker.rack": rack}) for rack in "aab")
    first.found()
    second.join(first)
    third.join(first)
    first.await_voters(3)
    health = health_of(first)
    create_on(first, "narrow", 1, 2)
    found = health.shows("replicas_share_rack", "warning")
    health.exits_with(0)
    run(first, found["command"])
    create_on(first, "orders", 1, 2, 3)
    health.ends("replicas_share_rack")

    def advice():
        return [it["command"] for it in report(first)["findings"] if it["kind"] in ("broker_down", "voter_away")]

    run(first, "cluster maintenance 3")
    third.stop()
    until_equal(advice, ["corelane cluster maintenance 3 --end"] * 2)
    run(first, "cluster maintenance 3 --end --force")
    until_equal(advice, ["corelane start --join HOST:PORT --join-file join.key"] * 2)
    assert "`corelane start` with its usual options" in health.get("broker_down")["remedy"]
    assert f"corelane cluster status --partitions -b {first.address}\n" in status(first).stdout
    health.exits_with(DEGRADED)

    run(first, "configs alter --topic orders --add-config min.insync.replicas=3")
    assert "topic orders" in health.shows("partitions_below_min_isr", "unavailable")["cause"]
    assert produce_error(first, "orders") == NOT_ENOUGH_REPLICAS
    health.exits_with(UNAVAILABLE)

    machines.add(PATIENT | {"broker.rack": "b"}).join(first)
    until_equal(advice, ["corelane cluster remove 3"] * 2)
    run(first, "cluster remove 3")
    health.exits_with(0)
    write(first.address, "orders", b"x")


def test_a_removed_node_is_not_listed_not_restarted_and_not_forgotten(machines, health_of):
    first, *_ = machines.form(4, PATIENT)
    tab = health_of(first).tab
    assert re.search(r"\n4 +observes", status(first).stdout)
    run(first, "cluster remove 4")
    assert "OBSERVER" not in status(first).stdout
    if tab:
        assert "Observer" not in tab.page.request.get("/health/cluster").text()
    assert sorted(re.findall(r"Node (\d) has restarted", run(first, "cluster restart"))) == ["1", "2", "3"]

    record = "corelane.operation.removed.4"
    declared = [{"name": "min.insync.replicas", "value": "1"}, {"name": "log.retention.ms", "value": "123456789"}]
    with Session(first.address) as session:
        answer = session.call("AlterConfigs", 2, resources=[{"type": BROKER, "name": "", "configs": declared}])
    assert answer.results[0].error == 0
    until("the defaults are replaced", lambda: "123456789" in run(first, "configs describe --broker-defaults"))
    assert record in run(first, "configs describe --broker-defaults")


def test_a_restart_that_fails_without_its_command(machines, health_of):
    cluster = form(machines, Corelane.binary, **PATIENT)
    first, second, _ = machines.all
    second.stop()
    second.settings = second.settings | with_metrics()
    # The restart waits for the stopped node, so the command is gone before any check.
    with running(first.address, "restart", "--node=3") as command:
        read_until(command, "one node at a time")
    cluster.brokers[3].file.write_text("log.retention.ms=soon\n")
    second.start()
    health = health_of(second)
    found = health.shows("restart_failed", "warning")
    assert found["brokers"] == [3] and "log.retention.ms" in found["cause"]
    health.exits_with(0)
    cluster.brokers[3].file.write_text("")
    # The node reports its failure at once. The restart runs until the controller has ended the node's maintenance.
    until("the maintenance has ended", lambda: report(first)["nodes"][2]["state"] != "maintenance")
    run(first, found["command"])
    health.ends("restart_failed")
    until_equal(lambda: starts(cluster), [1, 2, 2])


def test_a_full_window_counts_only_while_it_stands_still(machines, health_of, full):
    acls = {"authorizer.class.name": AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    node = machines.add(PATIENT_QUEUES | acls | with_metrics())
    node.start()
    health = health_of(node)
    with Queue(node, "jobs") as queue:
        queue.configure(order="key")
        queue.append(*[keyed("k" * 1000)] * 12)
        member = queue.member()
        (offset,) = member.hold()

        def stays_healthy(step):
            # Longer than a window with short locks may stand still.
            end = time.monotonic() + (7 if full else 0)
            while time.monotonic() < end:
                step()
                assert not health.get("queue_window_full")

        def take_next():
            nonlocal offset
            # The job keeps its long lock.
            queue.configure(record_lock_duration_ms=HOUR_MS)
            assert member.acknowledge((offset, offset, ACCEPT)) == 0
            (offset,) = member.hold()
            member.fetch()
            queue.configure(record_lock_duration_ms=1000)

        def renew():
            queue.configure(record_lock_duration_ms=HOUR_MS)
            assert member.acknowledge((offset, offset, RENEW), is_renewal=True) == 0
            member.fetch()
            queue.configure(record_lock_duration_ms=1000)

        stays_healthy(member.fetch)
        take_next()
        stays_healthy(take_next)
        stays_healthy(renew)
        until("the window fills", lambda: member.fetch() and health.get("queue_window_full"))
        assert "share group jobs" in health.shows("queue_window_full", "warning")["cause"]
        health.exits_with(0)
        run(node, "acls add --allow-principal User:owner --operation All --group jobs")
        until("the name needs Describe", lambda: "jobs" not in status(node, "--json").stdout)
        assert health.get("queue_window_full")


def test_an_expired_certificate_fails_the_check_over_another_listener(machines, health_of, tmp_path):
    node = machines.add(with_metrics())
    node.settings |= {
        "listeners": f"PLAINTEXT://{node.address},SSL://{node.controller_address}",
        "ssl.keystore.location": Authority(tmp_path / "ca").issue_expired("broker").pem,
    }
    node.start()
    health_of(node).shows("certificate_expires", "unavailable")
    done = status(node, "--check")
    assert done.returncode == UNAVAILABLE and "not healthy (expired certificates: 1)" in done.stderr


@pytest.mark.full_only
def test_a_refused_log_shows_through_every_broker(machines, health_of):
    first = machines.add(PATIENT)
    second = machines.add(PATIENT | with_metrics())
    spare = second.directory.with_name("spare")
    second.settings["log.dirs"] = f"{second.directory},{spare}"
    first.found()
    second.join(first)
    create_on(first, "orders", 2)
    write(first.address, "orders", b"x")
    second.stop()
    missing, present = sorted((it / "orders-0" for it in (second.directory, spare)), key=lambda it: it.exists())
    shutil.copytree(present, missing)
    second.start()
    found = health_of(second).shows("logs_offline", "unavailable")
    assert produce_error(second, "orders") == KAFKA_STORAGE_ERROR
    assert found in report(first)["findings"]
    assert status(first, "--check").returncode == UNAVAILABLE
