"""Do `corelane cluster status` and the metrics name each dangerous state, and does the printed command end it?"""

import contextlib
import json
import os
import pty
import re
import subprocess

import pytest

from cluster.test_forming import corelane, write
from cluster.test_forming_guards import create_on
from harness.broker import free_port
from harness.cluster import Cluster
from harness.connection import Connection
from harness.monitoring import scraped
from harness.waiting import until, until_equal

DEGRADED, UNAVAILABLE, WARNINGS = 3, 4, 5
BROKER = 4
REPORT = "corelane.node.report"
# The disk of the machine that runs the tests may be nearly full.
IGNORED = {"disk_low"}


def run(node, line):
    done = corelane(*line.removeprefix("corelane ").split(), "-b", node.address)
    assert done.returncode == 0, done
    return done.stdout


def on_terminal(node, line):
    command = [node.binary, *line.split()[1:], "-b", node.address]
    screen, device = pty.openpty()
    shown = b""
    # Linux ends the output of a terminal with an error.
    with subprocess.Popen(command, stdout=device), contextlib.suppress(OSError):
        os.close(device)
        while chunk := os.read(screen, 4096):
            shown += chunk
    os.close(screen)
    return shown.decode()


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

    run(first, "configs alter --broker 1 --add-config cordoned.log.dirs=*")
    run(first, await_findings(first, port, "broker_cordoned")["broker_cordoned"]["command"])

    run(first, "cluster maintenance 3")
    found = await_findings(first, port, "maintenance")
    until_equal(lambda: report(first)["nodes"][2]["state"], "maintenance")
    run(first, found["maintenance"]["command"])

    third.stop()
    found = await_findings(first, port, "broker_down", "voter_away", "partitions_out_of_sync")
    assert all(3 in it["brokers"] for kind, it in found.items() if kind not in IGNORED)
    until_equal(lambda: status(first, "--check").returncode, DEGRADED)
    assert "IN SYNC" not in on_terminal(first, "corelane cluster status")
    assert re.search(r"^orders +0 ", on_terminal(first, found["partitions_out_of_sync"]["command"]), re.MULTILINE)

    # Scripts parse these lines.
    counts = "under-replicated partitions: 1, fenced brokers: 1, voters away: 1"
    until_equal(lambda: status(first, "--check").stderr, f"corelane: the cluster is not healthy ({counts})\n")
    lines = r"present\.\nVoter 3 is away: it .*\nThe quorum stops if one more voter fails\.\n(?s:.*)IN SYNC\norders +0 "
    until("a pipe gets the voter and the partition", lambda: re.search(lines, status(first).stdout))


@pytest.mark.full_only
def test_scripts_get_the_lines_of_the_last_release(machines, released_program):
    first, _, third = machines.form()
    create_on(first, "lost", 3)
    create_on(first, "short", 1, 3)
    third.stop()

    def words(text):
        without_lags = re.sub(r"(away|follows|fetched) +\d+", r"\1", text)
        # The indented advice below a finding is for people, and may be reworded.
        # The release also advises a removal and an unclean election. Both fail, as `lost` has no other replica.
        advice = r"  \S| +corelane cluster (remove 3|elect --unclean)"
        return [line.split() for line in without_lags.splitlines() if line and not re.match(advice, line)]

    def differences():
        command = [released_program, "cluster", "status", "--check", "-b", first.address]
        old, new = subprocess.run(command, capture_output=True, text=True, check=False), status(first, "--check")
        rest = iter(words(new.stdout))
        missing = [line for line in words(old.stdout) if not any(it[: len(line)] == line for it in rest)]
        return missing, new.stderr.replace(old.stderr, ""), "voters away" in new.stderr, old.returncode, new.returncode

    until_equal(differences, ([], "", True, UNAVAILABLE, UNAVAILABLE))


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
def test_the_disk_and_the_throttle_of_a_kafka_broker_are_known(tmp_path, cluster_toolbox):
    with Cluster(tmp_path, ["kafka", "corelane"], cluster_toolbox) as cluster:
        kafka = cluster.start().brokers[1]

        def kinds():
            return {it["kind"] for it in report(kafka)["findings"]} & {"mixed_versions", "leftover_throttle"}

        until_equal(kinds, {"mixed_versions"})
        assert report(kafka)["nodes"][0]["disks"][0]["usable_bytes"] > 0
        run(kafka, "configs alter --broker 1 --add-config leader.replication.throttled.rate=1MiB")
        until_equal(kinds, {"mixed_versions", "leftover_throttle"})
        until_equal(lambda: status(kafka, "--check").returncode, 0)
