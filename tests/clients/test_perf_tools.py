"""Under the names of Kafka's perf tools, our program prints the same lines and ends with the same status.

Each scenario runs with Kafka's tool and with ours. Figures differ between runs, so only their formats are compared.
"""

import re
import socket

import pytest

from clients.test_command_line import Ours, corelane, written
from clients.tool_scenarios import file_of
from harness.topics import create_topic

pytestmark = pytest.mark.in_turn

SETTINGS = {
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 5,
    "auto.create.topics.enable": "false",
    "log.retention.ms": -1,
}
PRODUCER, CONSUMER, END_TO_END = "kafka-producer-perf-test", "kafka-consumer-perf-test", "kafka-e2e-latency"
# The number of progress lines depends on the speed.
PROGRESS = re.compile(r"N records sent, N\.d records/sec \(N\.dd MB/sec\), N\.d ms avg latency, N\.d ms max latency\.")


@pytest.fixture
def broker(module_brokers, broker_kind):
    return module_brokers.share(broker_kind, **SETTINGS)


def layout(line):
    """The line with N for each whole number, and d for each decimal place."""
    line = re.sub(r"^(\d+\t)\d+\.\d+$", r"\1DOUBLE", line)
    return re.sub(r"\d+(?:\.(\d+))?", lambda number: "N" + ("." + "d" * len(number[1]) if number[1] else ""), line)


class Player:
    """Runs the tools of one program, and keeps their statuses and the layout of their output."""

    def __init__(self, program, broker, name):
        self.program = program
        self.broker = broker
        self.name = name
        self.seen = []

    def __call__(self, tool, line, status=0, named=True):
        target = ["--bootstrap-server", self.broker.address] if named else []
        ended, out, err = self.program.run(tool, *target, *line.split())
        assert ended == status, (self.name, line, out, err)
        # After a wrong command line, each program has its own words. Metrics are compared by name.
        lines = out.split("\nMetric Name")[0].replace(self.name, "NAME").splitlines() if status == 0 else []
        self.seen.append([each for each in map(layout, lines) if not PROGRESS.fullmatch(each)])
        return out

    def values(self, topic):
        return corelane(self.broker, "consume", "-t", topic, "--from-beginning", "--exit").split("\n")[:-1]


def metrics(out):
    return dict(re.findall(r"(?m)^(\S+:\{.*\}) +: (\S+)$", out))


def producer_lines(t):
    create_topic(t.broker, t.name, max_message_bytes=2000)
    load = f"--topic {t.name} --num-records 60"
    out = t(PRODUCER, f"{load} --record-size 10 --throughput -100 --warmup-records -1")
    assert re.search(r"(?m)^60 records sent, .*max latency, \d+ ms 50th, .* \d+ ms 99th, \d+ ms 99\.9th\.$", out), out
    out = t(PRODUCER, f"{load} --record-size 10 --throughput 200 --warmup-records 10 --reporting-interval 1")
    assert "\n50 steady state records sent" in out
    assert any(PROGRESS.fullmatch(layout(line)) for line in out.splitlines()), out
    t(PRODUCER, f"{load} --payload-monotonic --throughput -1 --producer.config {file_of('')} --producer-props acks=1")
    # The broker refuses the first size, and the client the second.
    for size in (20_000, 2_000_000):
        out = t(PRODUCER, f"--topic {t.name} --num-records 3 --throughput -1 --record-size {size}")
        assert out.startswith("0 records sent"), out
    t(PRODUCER, f"{load} --throughput -1 --record-size 0", status=1)
    t(PRODUCER, f"{load} --throughput -1 --record-size 1 --warmup-records 60", status=1)


def payload_files(t):
    for number, (text, delimiter, values) in enumerate([
        ('\n{"order": 1}\n', r"\n", ['{"order": 1}']),
        ("#first entry#second entry", "#", ["first entry", "second entry"]),
        ("##a##", "#", ["", "a", ""]),
        ("a|b", "|", ["a", "|", "b"]),
        ("a,,bc", ",*", ["a", "b", "c"]),
        ("a.b c", r"\Q.\E|\p{Blank}", ["a", "b", "c"]),
    ]):  # fmt: skip
        topic = f"{t.name}-{number}"
        create_topic(t.broker, topic)
        path = file_of(text)
        load = f"--topic {topic} --num-records 200 --throughput -1"
        out = t(PRODUCER, f"{load} --payload-file {path} --payload-delimiter {delimiter}")
        assert set(t.values(topic)) == set(values), (t.name, text)
        assert out.startswith(f"Reading payloads from: {path}\nNumber of records read: {len(values)}\n"), out
        del t.seen[-1][0]
    t(PRODUCER, f"{load} --payload-file {file_of('')}", status=1)


def consumer_lines(t):
    written(t.broker, t.name, count=100)
    load = f"--topic {t.name} --timeout 30000"
    # The group and the reset policy of an application's file do not apply.
    for assignor in ("RoundRobinAssignor", "StickyAssignor"):
        settings = file_of(
            f"partition.assignment.strategy=org.apache.kafka.clients.consumer.{assignor}\n"
            f"group.id={t.name}-application\nauto.offset.reset=latest\n"
        )
        assert ", 100, " in t(CONSUMER, f"{load} --messages 100 --consumer.config {settings}")
    assert f"{t.name}-application" not in corelane(t.broker, "groups", "list")
    out = t(CONSUMER, f"--topic {t.name} --num-records 50000000 --timeout 4000")
    assert "timeout (4000 ms) exceeded" in out and ", 100, " in out, out
    for nothing in (f"--topic {t.name}-missing", f"--include {t.name}-missing.*"):
        assert "WARNING" in t(CONSUMER, f"{nothing} --num-records 1 --timeout 200 --hide-header")
    t(CONSUMER, load, status=1)


def end_to_end_lines(t):
    out = t(END_TO_END, f"--topic {t.name} --num-records 1001 --producer-acks 1 --record-size 1")
    assert re.findall(r"(?m)^(\d+)\t", out) == ["0", "1000"]
    assert {len(value) for value in t.values(t.name)} == {1}
    t(END_TO_END, f"{t.broker.address} {t.name} 5 all 0", named=False)
    t(END_TO_END, f"--topic {t.name} --num-records 5 --producer-acks 0 --record-size 10", status=1)


def absent_broker_or_topic(t):
    sent = f"--topic {t.name} --num-records 2 --throughput -1 --record-size 1 --command-property max.block.ms=200"
    assert t(PRODUCER, sent).startswith("0 records sent")
    # A port that is bound without a listener refuses connections.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        down = f"--bootstrap-server 127.0.0.1:{closed.getsockname()[1]}"
        assert t(PRODUCER, f"{down} {sent}", named=False).startswith("0 records sent")
        for topics in ("--topic any", "--include any.*"):
            assert "WARNING" in t(CONSUMER, f"{down} {topics} --num-records 1 --timeout 300", named=False)


@pytest.mark.parametrize(
    "scenario", [producer_lines, payload_files, consumer_lines, end_to_end_lines, absent_broker_or_topic]
)
def test_lines_and_statuses_are_those_of_kafkas_tool(scenario, broker, toolbox, tmp_path):
    theirs = Player(toolbox, broker, f"theirs-{scenario.__name__}")
    ours = Player(Ours(tmp_path), broker, f"ours-{scenario.__name__}")
    scenario(theirs)
    scenario(ours)
    assert ours.seen == theirs.seen


def test_metrics_have_kafkas_names_and_measure_the_same(broker, toolbox, tmp_path):
    def measured(program, topic):
        create_topic(broker, topic)
        t = Player(program, broker, topic)
        # All records fit into one batch, which the end of the run sends.
        batch = "--command-property linger.ms=20000 batch.size=500000 compression.type=gzip"
        # The consumer of Kafka counts a fetch only once a poll has had room for more.
        load = f"--topic {topic} --num-records 400 --print-metrics"
        return metrics(t(PRODUCER, f"{load} --record-size 100 --throughput -1 {batch}") + t(CONSUMER, load))

    def named(group, client, names):
        return [f"{group}-metrics:{name}:{{client-id=perf-{client}-client}}" for name in names.split()]

    theirs = measured(toolbox, "theirs-measured")
    ours = measured(Ours(tmp_path), "ours-measured")
    assert set(ours) <= set(theirs)
    assert all(re.fullmatch(r"\d+\.\d{3}|NaN", value) for value in ours.values()), ours
    sent = "record-send-total records-per-request-avg batch-size-avg compression-rate-avg record-error-total"
    sent += " record-size-avg buffer-available-bytes requests-in-flight"
    read = "records-consumed-total bytes-consumed-total fetch-size-max records-lag-max"
    for name in named("producer", "producer", sent) + named("consumer-fetch-manager", "consumer", read):
        assert float(ours[name]) == pytest.approx(float(theirs[name]), rel=0.15), name
    timed = "request-latency-avg record-queue-time-avg record-send-rate request-rate request-size-avg"
    for name in named("producer", "producer", timed) + named("consumer-fetch-manager", "consumer", "fetch-latency-avg"):
        assert float(ours[name]) > 0, name


def test_names_of_topics_match_as_in_java(broker, toolbox, tmp_path):
    for name in ("java.a", "java-a", "java_b"):
        written(broker, name, count=1)
    listing = ("kafka-topics", "--bootstrap-server", broker.address, "--list", "--topic")
    for program in (toolbox, Ours(tmp_path)):
        for pattern, names in [
            (r"\Qjava.a\E", ["java.a"]),
            (r"java[\d-.]\p{Lower}", ["java-a", "java.a"]),
            ("java-a, java_b", ["java-a", "java_b"]),
        ]:
            assert program.run(*listing, pattern)[1].split() == names, (program, pattern)
        out = Player(program, broker, "java")(CONSUMER, r"--include \Qjava\E[\w-.]\p{Lower} --num-records 3")
        assert ", 3, " in out, out
    # Java reads this as a few letters, and other engines as all of them.
    status, out, _ = Ours(tmp_path).run(*listing, "[[:alpha:]]+")
    assert status == 1 and "Java reads it as single characters" in out, out


def test_old_options_without_effect_get_a_notice(broker, tmp_path):
    written(broker, "old", count=10)
    line = f"--broker-list {broker.address} --topic old --messages 10 --threads 1 --num-fetch-threads 2"
    status, out, err = Ours(tmp_path).run(CONSUMER, *line.split())
    assert status == 0 and ", 10, " in out, err
    assert "removed --threads" in err and "removed --num-fetch-threads" in err


def test_our_own_command_keeps_its_lines_and_failures(broker):
    create_topic(broker, "own", max_message_bytes=2000)
    load = ("--topic", "own", "--num-records", 10)
    out = corelane(broker, "perf", "producer", *load, "--record-size", 10, "--warmup-records", 2, "--print-metrics")
    assert re.match(r"10 records sent, .* \d+\.\d\d ms 99th, ", out), out
    assert len(metrics(out)) == 8
    assert "MESSAGE_TOO_LARGE" in corelane(broker, "perf", "producer", *load, "--record-size", 20_000, status=1)
    missing = ("--topic", "own-missing", "--num-records", 1)
    assert "UNKNOWN_TOPIC_OR_PARTITION" in corelane(broker, "perf", "consumer", *missing, status=1)
    more = ("--topic", "own", "--num-records", 11, "--timeout", 200)
    assert "records did not come" in corelane(broker, "perf", "consumer", *more, status=1)
    out = corelane(broker, "perf", "end-to-end", *load, "--record-size", 8)
    assert out.startswith("Avg latency: ") and len(out.splitlines()) == 3, out
