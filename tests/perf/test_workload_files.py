"""How `corelane perf run` reads workload files and driver files. No test here needs a broker."""

import codecs
import re

import pytest

SAVED = {
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "byte-order-mark": lambda text: codecs.BOM_UTF8 + text.encode(),
    "utf-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "latin-1": lambda text: f"# Größe\n{text}".encode("latin-1"),
    "no-last-newline": lambda text: text.rstrip().encode(),
    "document-markers": lambda text: f"# A licence\n\n---\n{text}...\n".encode(),
    "trailing-spaces": lambda text: text.replace("\n", "  \n\n").encode(),
    "quotes-and-comments": lambda text: re.sub(r": (\w+)\n", r' : "\1"  # why\n', text).encode(),
}


def plan(perf, *arguments):
    return perf.start(*arguments, "--dry-run", "--json").results()[0]


@pytest.mark.parametrize("saved", SAVED)
def test_files_are_read_as_editors_save_them(perf, saved):
    workload = perf.workload()
    driver = perf.driver(replicationFactor=2, topicConfig={"retention.ms": 77_000}, producerConfig={"linger.ms": 7})
    expected = plan(perf, workload, "--driver", driver)
    assert expected["producer_config"]["linger.ms"] == "7"
    for path in (workload, driver):
        path.write_bytes(SAVED[saved](path.read_text()))
    assert plan(perf, workload, "--driver", driver) == expected


def test_flags_scale_the_files_down(perf):
    workload = perf.workload(producerRate=50_000, consumerBacklogSizeGB=3, warmupDurationMinutes=2)
    files = [workload, "--driver", perf.driver(replicationFactor=3)]
    names = ["rate", "backlog_bytes", "warm_up_seconds", "duration_seconds", "replication_factor"]
    assert list(map(plan(perf, *files).get, names)) == [50_000, 3 << 30, 120, 600, 3]
    scaled = plan(perf, *files, "--rate=7", "--backlog=10MB", "--duration=5s", "--replication-factor=1")
    assert list(map(scaled.get, names)) == [7, 10_000_000, 5, 5, 1]


@pytest.mark.parametrize(("workload", "driver", "message"), [
    ({"producerRat": 5}, {}, "workload.yaml:15: unknown field producerRat; did you mean producerRate?"),
    ({"keyDistributor": "ZIPF"}, {}, "workload.yaml:4: keyDistributor: `ZIPF` is not"),
    ({"messageSize": None}, {}, "messageSize is missing"),
    ({"topics": 0}, {}, "has 0 topics"),
    ({"useRandomizedPayloads": None, "payloadFile": "absent.data"}, {}, "payloadFile absent.data is not"),
    ({"useRandomizedPayloads": None, "payloadFile": "workload.yaml"}, {}, "but messageSize is 100"),
    ({}, {"colour": "red"}, "driver.yaml:3: unknown field colour"),
    ({}, {"driverClass": "example.PulsarBenchmarkDriver"}, "is not Kafka's driver"),
    ({}, {"driverClass": "example.redpanda.tx.RedpandaBenchmarkDriver"}, "or Redpanda's plain one"),
    ({}, {"producerConfig": {"linger.ms": "soon"}}, "linger.ms"),
])
def test_a_mistake_is_refused_by_name(perf, workload, driver, message):
    run = perf.start(perf.workload(**workload), "--driver", perf.driver(**driver), "--dry-run").finish(1)
    assert message in run.errors
    assert run.output == ""


def test_a_driver_file_has_the_benchmarks_default_linger(perf):
    driver = ["--driver", perf.driver()]
    for arguments, linger in [([], "5"), (driver, "0"), ([*driver, "--producer-property=linger.ms=3"], "3")]:
        assert plan(perf, perf.workload(), *arguments)["producer_config"]["linger.ms"] == linger


@pytest.mark.parametrize(("workload", "driver", "notice", "commit_ms"), [
    ({"sampleRateMillis": 1000}, {}, "sampleRateMillis has no effect", "0"),
    ({"logIntervalMillis": 1000}, {}, "logIntervalMillis has no effect", "0"),
    ({}, {"driverClass": "example.redpanda.RedpandaBenchmarkDriver"}, "runs as Kafka's driver", "5000"),
    ({}, {"consumerConfig": {"enable.auto.commit": "true", "auto.commit.interval.ms": 0}}, "after every fetch", "0"),
])
def test_files_of_forks_are_taken_with_a_notice(perf, workload, driver, notice, commit_ms):
    run = perf.start(perf.workload(**workload), "--driver", perf.driver(**driver), "--dry-run", "--json")
    assert run.results()[0]["consumer_config"]["auto.commit.interval.ms"] == commit_ms
    assert notice in run.errors


def test_nothing_is_ignored_silently(perf):
    driver = perf.driver(
        reset="true", commonConfig={"odd.common": 1}, producerConfig={"odd.producer": 1},
        consumerConfig={"odd.consumer": 1, "group.id": "billing"},
    )
    run = perf.start(perf.workload(payloadFile="unused.data"), "--driver", driver, "--dry-run").finish()
    for name in ("payloadFile", "reset", "odd.common", "odd.producer", "odd.consumer", "group.id"):
        assert name in run.errors


@pytest.mark.parametrize(("name", "expected"), [
    ("keys", {"partitions": 100, "keys": "RANDOM_NANO"}),
    ("bulk", {"partitions": 16, "keys": "NO_KEY"}),
    ("fan-out", {"groups": 5}),
    ("many-producers", {"producers": 50}),
    ("durable", {"topic_config": {"flush.messages": "1"}}),
    ("backlog", {"backlog_bytes": 4 << 30}),
])
def test_built_in_workloads_need_no_file(perf, name, expected):
    assert expected.items() <= plan(perf, name).items()
    assert name in perf.start("misspelt", "--dry-run").finish(1).errors
