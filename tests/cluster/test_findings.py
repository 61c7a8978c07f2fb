"""Do `corelane cluster status` and the metrics name each dangerous state, and does the printed command end it?"""

import json
import re

import pytest

from cluster.test_forming import corelane, write
from cluster.test_forming_guards import create_on
from harness.broker import free_port
from harness.cluster import Cluster
from harness.connection import Connection
from harness.monitoring import scraped
from harness.waiting import until, until_equal

DEGRADED, WARNINGS = 3, 5
BROKER = 4
REPORT = "corelane.node.report"
# The disk of the machine that runs the tests may be nearly full.
IGNORED = {"disk_low"}


def run(node, line):
    done = corelane(*line.removeprefix("corelane ").split(), "-b", node.address)
    assert done.returncode == 0, done
    return done.stdout


def status(node, *flags):
    return corelane("cluster", "status", "-b", node.address, *flags)


def report(node):
    return json.loads(status(node, "--json").stdout)


def await_findings(node, port, *kinds):
    """Waits until the command and the metrics show exactly these. Returns the findings by kind."""
    found = {}

    def of_command():
        found.clear()
        found.update({it["kind"]: it for it in report(node)["findings"]})
        return set(found) - IGNORED

    def of_metrics():
        series = " ".join(name for name, count in scraped(port).items() if count)
        return set(re.findall(r'corelane_health_findings\{kind="(\w+)"', series))

    until_equal(of_command, set(kinds))
    # Another node may be the active controller.
    ignored = IGNORED | ({"voter_away"} & set(kinds))
    until_equal(lambda: of_metrics() - ignored, set(kinds) - ignored)
    return found


def test_the_findings_follow_a_cluster_that_grows_and_loses_a_node(machines):
    port = free_port()
    first, second, third = machines.add({"corelane.admin.address": f"localhost:{port}"}), machines.add(), machines.add()
    first.found()
    create_on(first, "orders", 1)
    await_findings(first, port)

    second.join(first)
    found = await_findings(first, port, "few_voters", "single_replica")
    until_equal(lambda: status(first, "--check").returncode, 0)
    until_equal(lambda: status(first, "--check", "--fail-on-warnings").returncode, WARNINGS)
    third.join(first)
    run(first, found["single_replica"]["command"])

    run(first, "configs alter --broker 2 --add-config follower.replication.throttled.rate=1MiB")
    run(first, await_findings(first, port, "leftover_throttle")["leftover_throttle"]["command"])
    await_findings(first, port)

    run(first, "cluster maintenance 3")
    found = await_findings(first, port, "maintenance")
    until_equal(lambda: report(first)["nodes"][2]["state"], "maintenance")
    run(first, found["maintenance"]["command"])

    third.stop()
    found = await_findings(first, port, "broker_down", "voter_away", "partitions_out_of_sync")
    assert all(3 in it["brokers"] for kind, it in found.items() if kind not in IGNORED)
    until_equal(lambda: status(first, "--check").returncode, DEGRADED)
    assert "IN SYNC" not in status(first).stdout
    assert re.search(r"^orders +0 ", run(first, found["partitions_out_of_sync"]["command"]), re.MULTILINE)


def test_a_node_reports_its_version_traffic_disk_and_certificate(machines, tmp_path):
    assert corelane("certificates", "--days", 3, tmp_path / "tls").returncode == 0
    port, node = free_port(), machines.add()
    node.settings |= {
        "corelane.admin.address": f"localhost:{port}",
        "listeners": f"PLAINTEXT://{node.address},SSL://{node.controller_address}",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": tmp_path / "tls" / "broker.pem",
    }
    node.start()
    found = await_findings(node, port, "certificate_expires")
    assert "broker.pem" in run(node, found["certificate_expires"]["command"])
    version = corelane("--version").stdout.strip().removeprefix("corelane ")
    assert re.search(rf"^1 .* up .* \d+% .* 0:\d+% +[12]d +{re.escape(version)}$", status(node).stdout, re.MULTILINE)

    def rate():
        write(node.address, "orders", bytes(100_000))
        return report(node)["nodes"][0]["bytes_in_per_second"]

    create_on(node, "orders", 1)
    until("the traffic shows", rate)
    (directory,) = json.loads(run(node, "cluster log-dirs --json"))["logDirs"]
    assert 0 < directory["usableBytes"] < directory["totalBytes"]

    with Connection(node.address) as connection:
        for name, keys, count in [("1", [REPORT] * 2, 1), ("1", None, 0), ("", [REPORT], 0), ("2", [REPORT], 0)]:
            resource = {"resource_type": BROKER, "resource_name": name, "configuration_keys": keys}
            (result,) = connection.call("DescribeConfigs", 4, resources=[resource]).results
            assert [row.name for row in result.configs].count(REPORT) == count, resource


@pytest.mark.full_only
def test_an_older_node_is_a_warning_and_its_disk_is_known(machines, released_program):
    first, second = machines.add(), machines.add()
    first.binary = released_program
    first.found()
    second.join(first)
    for node in (first, second):
        until("it is named", lambda node=node: "an older Corelane runs on broker 1" in status(node).stdout)
        until_equal(lambda node=node: status(node, "--check").returncode, 0)
        assert report(node)["nodes"][0]["disks"][0]["usable_bytes"] > 0


@pytest.mark.full_only
def test_the_disk_and_the_throttle_of_a_kafka_broker_are_known(tmp_path, cluster_toolbox):
    cluster = Cluster(tmp_path, ["kafka", "corelane"], cluster_toolbox)
    try:
        kafka = cluster.start().brokers[1]

        def kinds():
            return {it["kind"] for it in report(kafka)["findings"]} & {"mixed_versions", "leftover_throttle"}

        until_equal(kinds, {"mixed_versions"})
        assert report(kafka)["nodes"][0]["disks"][0]["usable_bytes"] > 0
        run(kafka, "configs alter --broker 1 --add-config leader.replication.throttled.rate=1MiB")
        until_equal(kinds, {"mixed_versions", "leftover_throttle"})
        until_equal(lambda: status(kafka, "--check").returncode, 0)
    finally:
        cluster.end()
