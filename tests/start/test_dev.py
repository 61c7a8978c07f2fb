"""`corelane start --dev`, as test suites use it."""

import json
import os
import select
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import AdminClient, ConfigResource

from harness import pidfd
from harness.batch import small
from harness.broker import STOP_SECONDS_MAX, Corelane, free_port
from harness.dev_broker import DevBroker, confined_to
from harness.paths import TESTS
from harness.session import Session
from harness.waiting import until
from harness.web import Registry, avro, console_login
from install.client import copy


@pytest.fixture
def dev(tmp_path):
    with ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(DevBroker(tmp_path, *arguments, **options))


def directories(folder: Path) -> set[Path]:
    return set(folder.glob("corelane-dev-*"))


def settings_of(address: str) -> dict[str, str]:
    admin = AdminClient({"bootstrap.servers": address})
    (described,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    return {name: entry.value for name, entry in described.result().items()}


def cores_of_shards(broker: DevBroker) -> list[set[int]]:
    broker.ready()
    threads = Path(f"/proc/{broker.process.pid}/task").glob("*/comm")
    return [os.sched_getaffinity(int(it.parent.name)) for it in threads if it.read_text().startswith("corelane-shard")]


def test_many_brokers_serve_at_once_and_leave_nothing(dev, tmp_path):
    brokers = [dev("--temporary") for _ in range(12)]
    for number, broker in enumerate(brokers):
        ready = broker.ready()
        assert Registry(ready["registry_url"]).register("orders-value", avro(f"R{number}")) == 1
        console_login(Registry(ready["console_url"]), ready["console_user"], ready["console_password"])
        assert broker.ready_file.stat().st_mode & 0o077 == 0
        assert cores_of_shards(broker) == [os.sched_getaffinity(0)]
    assert len(directories(tmp_path)) == len(brokers)
    for broker, stop in zip(brokers, [signal.SIGTERM, signal.SIGINT] * 6, strict=True):
        broker.process.send_signal(stop)
    assert {broker.process.wait(STOP_SECONDS_MAX) for broker in brokers} == {0}
    assert set(tmp_path.iterdir()) == {broker.output for broker in brokers}


@pytest.mark.parametrize("flags", [["--temporary"], []])
def test_no_first_request_has_to_be_repeated(dev, flags):
    with Session(dev(*flags).address) as session:
        (topic,) = session.call("Metadata", 9, topics=[{"name": "new"}]).topics
        assert (topic.error, topic.partitions[0].error) == (0, 0)
        assert session.produce("new", small(b"v")).error == 0
        assert session.call("InitProducerId", 4).error == 0
        assert session.call("FindCoordinator", 4, key_type=0, keys=["g"]).coordinators[0].error == 0
        assert session.call("OffsetFetch", 7, group_id="g", topics=None).error == 0
        assert session.call("FindCoordinator", 4, key_type=1, keys=["t"]).coordinators[0].error == 0
        assert session.call("InitProducerId", 4, transactional_id="t").error == 0


def test_groups_of_both_protocols_and_transactions_need_no_settings(dev, capsys):
    address = dev("--temporary").address
    settings = settings_of(address)
    assert settings["group.initial.rebalance.delay.ms"] == settings["group.streams.initial.rebalance.delay.ms"] == "0"
    for kind in ("consumer", "share", "streams"):
        assert [settings[f"group.{kind}.{it}.interval.ms"] for it in ("assignment", "heartbeat")] == ["0", "100"]
    copy(address, "tea")
    assert capsys.readouterr().out == "tea\n"
    group = {"group.id": "new", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    with closing(Consumer({"bootstrap.servers": address, **group})) as consumer:
        consumer.subscribe(["copies"])
        assert consumer.poll(60).value() == b"tea"


def test_a_kept_directory_is_an_ordinary_one(dev, tmp_path, capsys):
    port = free_port()
    broker = dev(port=port)
    address = broker.address
    assert address == f"localhost:{port}"
    copy(address, "first")
    broker.stop()
    command = [Corelane.binary, "start", f"--override=listeners=PLAINTEXT://{address}"]
    command += ["--override=group.initial.rebalance.delay.ms=1"]
    with subprocess.Popen(command, env=confined_to(tmp_path), stdout=subprocess.PIPE, text=True) as plain:
        try:
            # Two topics, and the usual 50 partitions each for groups and transactions.
            assert any("102 partitions" in plain.stdout.readline() for _ in range(2))
            assert settings_of(address)["group.consumer.heartbeat.interval.ms"] == "5000"
            copy(address, "second")
        finally:
            plain.kill()
    assert capsys.readouterr().out == "first\nsecond\n"


def test_the_file_wins_over_the_defaults_and_an_override_over_the_flags(dev, tmp_path):
    file, port = tmp_path / "server.properties", free_port()
    file.write_text(f"group.initial.rebalance.delay.ms=7\nlog.dirs={tmp_path}/unused\n")
    broker = dev("--temporary", f"--config={file}", "--override=group.consumer.min.heartbeat.interval.ms=2000")
    assert settings_of(broker.address)["group.initial.rebalance.delay.ms"] == "7"
    assert "log.dirs has no effect" in broker.output.read_text()
    assert not (tmp_path / "unused").exists()

    overrides = [f"log.dir={tmp_path}/kept", f"listeners=PLAINTEXT://127.0.0.1:{port}", "corelane.console.address="]
    broker = dev("--temporary", "--shards=2", *(f"--override={text}" for text in overrides))
    assert broker.address == f"127.0.0.1:{port}"
    assert broker.ready()["console_url"] is broker.ready()["console_password"] is None
    assert [len(cores) for cores in cores_of_shards(broker)] == [1, 1]
    broker.stop()
    assert "wins over --temporary" in broker.output.read_text()
    assert (tmp_path / "kept" / "meta.properties").exists()


def test_only_data_that_will_be_removed_are_not_synced(dev, tmp_path, monkeypatch):
    library, syncs = tmp_path / "syncs.so", tmp_path / "syncs"
    source = TESTS / "harness" / "slow_syncs.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-DSYNC_MS=0", "-o", library, source, "-ldl"], check=True)
    monkeypatch.setenv("LD_PRELOAD", str(library))
    monkeypatch.setenv("SLOW_SYNCS_SWITCH", str(syncs))

    def syncs_with(*flags: str) -> int:
        syncs.write_text("")
        broker = dev(*flags)
        Registry(broker.ready()["registry_url"]).register("strict", avro())
        broker.stop()
        return syncs.stat().st_size

    assert syncs_with("--temporary") == 0
    assert syncs_with() > 20
    assert syncs_with("--temporary", f"--override=log.dirs={tmp_path}/kept") > 20


def test_a_start_removes_the_directories_of_killed_brokers_only(dev, tmp_path):
    def start() -> tuple[DevBroker, Path]:
        before = directories(tmp_path)
        broker = dev("--temporary")
        broker.ready()
        (directory,) = directories(tmp_path) - before
        return broker, directory

    (killed, _), (examined, of_examined), (live, of_live) = start(), start(), start()
    # Its own search for abandoned directories must be over.
    threads = Path(f"/proc/{live.process.pid}/task")
    until("the cleanup has ended", lambda: all(it.read_text() != "cleanup\n" for it in threads.glob("*/comm")))
    for broker in (killed, examined):
        broker.process.kill()
        broker.process.wait()
    dev(f"--override=log.dirs={of_examined}/data").ready()
    foreign = tmp_path / "corelane-dev-notes"
    (foreign / "data").mkdir(parents=True)
    start()[0].stop()
    assert directories(tmp_path) == {of_live, of_examined, foreign}


def test_a_stale_ready_file_goes_even_if_the_start_fails(tmp_path):
    (tmp_path / "ready").write_text("{}")
    command = [Corelane.binary, "start", "--dev", "--temporary", "--port=0", "--ready-file=ready"]
    environment = confined_to(tmp_path / "missing")
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, timeout=60, check=False)
    assert b"Name another directory in the variable TMPDIR" in done.stderr
    assert not os.listdir(tmp_path)


RUNNER = """
import concurrent.futures, os, subprocess, sys, time

def start():
    broker = subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    while not os.path.exists(sys.argv[-1]) and broker.poll() is None:
        time.sleep(0.005)
    return broker

with concurrent.futures.ThreadPoolExecutor() as threads:
    broker = threads.submit(start).result()
print(broker.pid, flush=True)
input()
"""


def test_the_broker_outlives_the_runners_thread_and_not_the_runner(tmp_path, capsys):
    ready = tmp_path / "ready.json"
    flags = ["--dev", "--temporary", "--port=0", "--stop-with-parent", "--ready-file", ready]
    command = [sys.executable, "-c", RUNNER, Corelane.binary, "start", *flags]
    # The broker then logs its stop to a pipe without a reader.
    environment = confined_to(tmp_path) | {"RUST_LOG": "info"}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as runner:
        broker = pidfd.opened(int(runner.stdout.readline()))
        try:
            copy(json.loads(ready.read_text())["bootstrap_servers"], "tea")
            assert capsys.readouterr().out == "tea\n"
            runner.kill()
            until("the broker has ended", lambda: select.select([broker], [], [], 0)[0])
            assert not os.listdir(tmp_path)
        finally:
            with suppress(ProcessLookupError):
                pidfd.kill(broker)
            os.close(broker)


REFUSED = [
    ("--temporary", 2, "--dev"),
    ("--ready-file ready", 2, "--dev"),
    ("--port 0", 2, "--dev"),
    ("--port 9192 --from-environment", 2, "cannot be used with"),
    ("--port 9192 --override listeners=PLAINTEXT://127.0.0.1:0", 1, "listeners and --port both"),
    ("--dev --cluster localhost", 2, "cannot be used with"),
    ("--temporary --cluster localhost", 2, "cannot be used with"),
    ("--dev --from-environment", 2, "cannot be used with"),
    ("--cluster localhost --port 0", 2, "from 1 to 65533"),
    ("--dev --temporary --port 0 --ready-file missing/ready", 1, "a directory that exists"),
    ("--dev --temporary --port 0 --ready-file member", 1, "not a regular file"),
    ("--dev --temporary --port 0 --override num.partitions=x", 1, "num.partitions=x"),
    ("--dev --temporary --port 0 --config member/cluster.properties", 1, "listeners and --port both"),
    ("--dev --temporary --port 0 --override corelane.console.address=127.0.0.1:{taken}", 1, "moves only the console"),
    ("--dev --port 0 --override log.dirs=member", 1, "belongs to a node of a cluster"),
]


@pytest.mark.parametrize(("line", "status", "message"), REFUSED)
def test_a_refusal_names_its_cause_and_leaves_nothing(tmp_path, line, status, message):
    (tmp_path / "member").mkdir()
    (tmp_path / "member" / "cluster.properties").write_text("listeners=PLAINTEXT://127.0.0.1:0\n")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        command = [Corelane.binary, "start", *line.format(taken=taken.getsockname()[1]).split()]
        done = subprocess.run(
            command, cwd=tmp_path, env=confined_to(tmp_path), capture_output=True, text=True, timeout=60, check=False
        )
    assert (done.returncode, message in done.stderr) == (status, True), done.stderr
    assert os.listdir(tmp_path) == ["member"]
