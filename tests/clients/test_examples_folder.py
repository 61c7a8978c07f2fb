"""The commands of examples/README.md, as they stand there. Only the ports and the virtual environment differ."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import threading
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer

from harness.broker import free_port
from harness.paths import REPOSITORY, WORK

PAGE = (REPOSITORY / "examples" / "README.md").read_text()
SECONDS_MAX = 120


@pytest.fixture(scope="module")
def broker(module_brokers):
    [setting] = re.findall(r"start --override (\S+)=localhost:8081\n", PAGE)
    return module_brokers.share("corelane-1", **{setting: f"localhost:{free_port()}"})


@pytest.fixture
def folder(broker, tmp_path):
    ignored = shutil.ignore_patterns(".*", "*.png")
    folder = shutil.copytree(REPOSITORY / "examples", tmp_path / "examples", ignore=ignored)
    for program in folder.rglob("*.py"):
        text = program.read_text().replace("localhost:9092", broker.address)
        program.write_text(text.replace("localhost:8081", broker.settings["corelane.registry.address"]))
    (folder / ".venv").symlink_to(WORK / "venv")
    return folder


@contextmanager
def started(command, folder):
    environment = {name: value for name, value in os.environ.items() if not name.endswith("DISPLAY")}
    # A test run in the background ignores SIGINT, and so would its children.
    words = ["env", "--default-signal=INT", f"MPLCONFIGDIR={WORK / 'matplotlib'}", *shlex.split(command)]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(words, cwd=folder, env=environment, text=True, **pipes) as process:
        watchdog = threading.Timer(SECONDS_MAX, process.kill)
        watchdog.start()
        try:
            yield process
        finally:
            watchdog.cancel()
            process.kill()


def interrupt(process):
    process.send_signal(signal.SIGINT)
    output, errors = process.communicate()
    assert process.returncode == 0, errors
    return output, errors


def test_the_plot_follows_the_feed(broker, folder):
    producer = Producer({"bootstrap.servers": broker.address})
    producer.produce("data-stream", '{"load_1m": 0.5}')
    assert producer.flush(SECONDS_MAX) == 0
    feed_command, plot_command = re.findall(r"^    (\S+ prices/.*)", PAGE, re.MULTILINE)
    with started(feed_command, folder) as feed, started(plot_command, folder) as plot:
        frames, pictures = set(), set()
        while len(frames) < 3 or len(pictures) < 2:
            line = plot.stdout.readline()
            assert line, plot.stderr.read()
            # A picture is saved after its line is printed.
            if frames:
                pictures.add((folder / "prices.png").read_bytes())
            frames.add(line)
        sent, _ = interrupt(feed)
        quotes = [json.loads(line.partition(": ")[2]) for line in sent.splitlines()]
        latest = {quote["symbol"]: quote["price"] for quote in quotes}
        assert "  ".join(f"{symbol} {price:.2f}" for symbol, price in sorted(latest.items())) + "\n" in plot.stdout
        _, errors = interrupt(plot)
    assert all(picture.startswith(b"\x89PNG") for picture in pictures)
    assert "Skipped offset 0" in errors


def test_schema_evolution_prints_what_the_page_shows(folder):
    steps = re.findall(r"^\$ (.*)\n((?:[^$`].*\n)+)", PAGE, re.MULTILINE)
    assert len(steps) == 5
    for command, shown in steps:
        with started(command, folder) as process:
            output, errors = process.communicate()
        is_refusal = shown.startswith("refused")
        assert process.returncode == int(is_refusal), errors
        pattern = ".*".join(map(re.escape, shown.split("…")))
        assert re.fullmatch(pattern, errors if is_refusal else output), output + errors
