"""The commands and files of docs/start/streams-and-connect.md, as they stand there. Only the ports differ."""

import os
import re
import shutil
import signal
import subprocess
from collections import Counter
from contextlib import contextmanager, suppress
from datetime import UTC, datetime

import pytest

from harness.broker import Corelane, free_port
from harness.drivers import Confluent
from harness.paths import KAFKA, REPOSITORY, WORK
from harness.waiting import until

PAGE = (REPOSITORY / "docs" / "start" / "streams-and-connect.md").read_text()
SECONDS_MAX = 300
FIRST_LINES = ["first line", "second line", "third line"]


class Terminal:
    """Runs the page's commands beside a copy of the examples."""

    def __init__(self, folder, ports):
        self.folder, self.ports = folder, ports
        ignored = shutil.ignore_patterns(".*", "libs", "data", "state")
        examples = shutil.copytree(REPOSITORY / "examples", folder / "examples", ignore=ignored)
        for path in (examples / "java.sh", examples / "connect" / "worker.properties"):
            path.write_text(self.with_ports(path.read_text()))
        self.output, self.errors = folder / "output", folder / "errors"

    def with_ports(self, text):
        return re.sub(r"localhost:(\d+)", lambda found: f"127.0.0.1:{self.ports[int(found[1])]}", text)

    def command(self, beginning):
        (line,) = re.findall(rf"^    ({re.escape(beginning)}(?:.*\\\n)*.*)", PAGE, re.MULTILINE)
        line = re.sub(r"^bin/(\S+)\.sh", rf"{KAFKA}/tool \1", line)
        return self.with_ports(re.sub(r"\bcorelane (\w+)", rf"{Corelane.binary} \1 -b localhost:9092", line))

    def run(self, beginning, check=True):
        command = self.command(beginning)
        return subprocess.run(command, shell=True, cwd=self.folder, check=check, capture_output=True, text=True)

    def save(self, name):
        (text,) = re.findall(rf"```properties\n(# {name}\n.*?)```", PAGE, re.DOTALL)
        (self.folder / name).write_text(self.with_ports(text))

    def lines(self):
        return self.output.read_text().split("\n")[:-1]

    def wait(self, what, look):
        until(what, lambda: self.process.poll() is not None or look(), SECONDS_MAX)
        assert self.process.poll() is None

    @contextmanager
    def running(self, beginning):
        """Ends the command with Ctrl-C."""
        # A test run in the background ignores SIGINT, and so would its children.
        words = ["env", "--default-signal=INT", *self.command(beginning).split()]
        with open(self.output, "w") as out, open(self.errors, "w") as errors:
            self.process = subprocess.Popen(words, cwd=self.folder, stdout=out, stderr=errors, start_new_session=True)
        try:
            yield
            os.killpg(self.process.pid, signal.SIGINT)
            assert self.process.wait(SECONDS_MAX) == 128 + signal.SIGINT
        finally:
            with suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            print(self.errors.read_text())


@pytest.fixture
def broker(brokers):
    return brokers.create("corelane-2", **{"group.initial.rebalance.delay.ms": 0, "num.partitions": 3}).start()


@pytest.fixture
def terminal(broker, tmp_path):
    return Terminal(tmp_path / "with space", {9092: broker.port, 8083: free_port()})


def values(broker, topic):
    """Empty while the topic does not exist."""
    command = [Corelane.binary, "consume", "-b", broker.address, "-t", topic, "--from-beginning", "--exit"]
    return subprocess.run(command, check=False, capture_output=True, text=True).stdout.splitlines()


def expected_counts(broker):
    clicks = Confluent().consume(broker.address, "clicks", 0)
    counts = Counter((datetime.fromtimestamp(click.timestamp // 5_000 * 5, UTC), click.value) for click in clicks)
    return [f"{start:%FT%TZ} {page.decode()} {count}" for (start, page), count in sorted(counts.items())]


def test_streams_counts_each_click_once(broker, terminal, full):
    printed = []
    # The later runs convert the group to a streams group and back.
    for command in ["examples/streams/run", "GROUP_PROTOCOL=streams", "examples/streams/run"][: 3 if full else 1]:
        with terminal.running(command):
            terminal.wait("the application runs", lambda: "Counting clicks" in terminal.errors.read_text())
            terminal.run("echo /about")
            terminal.wait("the click is counted", lambda: any(line.endswith(" /about 1") for line in terminal.lines()))
        assert "ERROR" not in terminal.errors.read_text()
        printed += terminal.lines()
    assert sorted(printed) == expected_counts(broker)[: len(printed)]
    until("the topic has the counts", lambda: terminal.run("corelane consume").stdout.splitlines() == printed)


def test_connect_copies_each_line_once(broker, terminal, full):
    expected = list(FIRST_LINES)
    for _ in range(2 if full else 1):
        with terminal.running("examples/connect/run"):
            terminal.wait("the earlier lines are shown", lambda: terminal.lines() == expected)
            terminal.run("echo hello")
            expected.append("hello")
            terminal.wait("the new line is shown", lambda: terminal.lines() == expected)
            assert terminal.run("curl localhost").stdout.count("RUNNING") == 2
        assert "ERROR" not in terminal.errors.read_text()
    assert (terminal.folder / "examples/connect/data/output.txt").read_text().splitlines() == expected
    assert values(broker, "file-lines") == expected


@pytest.mark.parametrize("command", ["examples/streams/run", "examples/connect/run"])
def test_a_missing_broker_is_named(command, tmp_path):
    done = Terminal(tmp_path, {9092: free_port(), 8083: free_port()}).run(command, check=False)
    assert done.returncode == 1 and "no broker answers at 127.0.0.1:" in done.stderr


@pytest.mark.full_only
def test_the_distributed_worker_takes_a_connector(broker, terminal):
    terminal.save("distributed.properties")
    (terminal.folder / "libs").symlink_to(WORK / "kafka" / "libs")
    (terminal.folder / "NOTICE").write_text("hello\n")
    with terminal.running("bin/connect-distributed.sh"):
        terminal.wait("the connector exists", lambda: '"tasks"' in terminal.run("curl -X", check=False).stdout)
        terminal.wait("the line is copied", lambda: values(broker, "notice") == ["hello"])


@pytest.mark.full_only
def test_mirror_maker_copies_a_topic_under_its_name(broker, brokers, terminal):
    source = brokers.create("kafka").start()
    subprocess.run([Corelane.binary, "produce", "-b", source.address, "-t", "orders"], input=b"tea\n", check=True)
    terminal.ports[19092] = source.port
    terminal.save("mirror.properties")
    with terminal.running("bin/connect-mirror-maker.sh"):
        terminal.wait("the record is copied", lambda: values(broker, "orders") == ["tea"])
