"""A smoke test of the arm64 release under qemu-user: `tests/run --full arm64`.

qemu-user has no io_uring, and keeps the host's memory ordering. So these tests show neither.
"""

import os
import shlex

import pytest

from harness.drivers import Confluent
from harness.records import assert_same, by_partition, numbered
from harness.secured import SECURED, WAYS
from harness.topics import create_topic
from install.client import copy
from install.release import SCRIPT, bare_environment, install_archive, new_environment, pip_install, run, write_project

pytestmark = pytest.mark.full_only

QEMU = ["qemu-aarch64", "-L", "/usr/aarch64-linux-gnu"]
PARTITIONS = 4


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    """CORELANE_ARM64 names a program that is built already."""
    folder = tmp_path_factory.mktemp("arm64")
    if built := os.environ.get("CORELANE_ARM64"):
        run(SCRIPT, folder, built)
    else:
        run(SCRIPT, "--only", "aarch64", folder)
    return folder


@pytest.fixture(scope="module")
def program(release, tmp_path_factory):
    return install_archive(release, "aarch64", tmp_path_factory.mktemp("home"))


@pytest.fixture
def broker(program, brokers):
    broker = brokers.create("corelane-2", **{"group.initial.rebalance.delay.ms": 0})
    broker.binary, broker.before = program, QEMU
    return broker


@pytest.mark.parametrize("settings", [{}, {"flush_messages": 1}], ids=["plain", "strict"])
def test_records_survive_a_kill_and_a_move_to_the_native_program(broker, settings):
    # Direct writes need pwritev2, which qemu-user 7.2 lacks.
    broker.settings["corelane.append.engine"] = "inline"
    SECURED.add_listener(broker, WAYS["scram"])
    broker.start()
    client, written = Confluent(), {}
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        create_topic(broker, codec, PARTITIONS, **settings)
        records = numbered(2_000, partitions=PARTITIONS)
        written[codec] = by_partition(records, client.produce(broker.address, codec, records, codec, idempotent=True))

    def check_after_kill():
        broker.kill()
        broker.start()
        for topic, partitions in written.items():
            for index in range(PARTITIONS):
                assert_same(partitions[index], client.consume(broker.address, topic, index))

    check_after_kill()
    broker.binary, broker.before = type(broker).binary, []
    check_after_kill()


def test_a_group_copies_a_record_in_a_transaction(broker, capsys):
    copy(broker.start().address, "tea")
    assert capsys.readouterr().out == "tea\n"


def test_the_command_line_writes_and_reads(broker, program):
    where = ["--bootstrap-server", broker.start().address, "--topic", "greetings"]
    run(*QEMU, program, "produce", *where, "--codec", "zstd", input="grüß dich\n")
    assert run(*QEMU, program, "consume", *where, "--from-beginning", "--exit").startswith("grüß dich\n")


def test_the_fixtures_of_the_wheel_serve_a_test_suite(release, tmp_path):
    """Python and the client are the host's. Only the program is emulated."""
    (wheel,) = release.glob("*_aarch64.whl")
    environment, packages = new_environment(tmp_path / "venv"), tmp_path / "packages"
    pip_install(environment, "--target", packages, "--no-deps", "--platform", wheel.stem.split("-")[-1], wheel)
    installed = packages / "bin" / "corelane"
    program = installed.rename(tmp_path / "program")
    installed.write_text(f'#!/bin/sh\nexec {shlex.join([*QEMU, str(program)])} "$@"\n')
    installed.chmod(0o755)
    write_project(tmp_path)
    variables = bare_environment(tmp_path) | {"PYTHONPATH": str(packages)}
    assert "2 passed" in run(environment / "bin" / "pytest", cwd=tmp_path, env=variables)
