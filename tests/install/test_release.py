"""The archive and the wheel of packaging/release work outside the checkout, for a user with an empty home."""

import base64
import hashlib
import os
import platform
import re
import select
import signal
import subprocess
import zipfile
from pathlib import Path

import pytest

from harness import pidfd
from harness.broker import STOP_SECONDS_MAX, Corelane
from harness.waiting import until
from install.release import SCRIPT, bare_environment, install_archive, new_environment, pip_install, run, write_project
from install.test_install import check_main_job


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    folder = tmp_path_factory.mktemp("release") / "with space"
    run(SCRIPT, folder.name, Corelane.binary, cwd=folder.parent)
    return folder


@pytest.fixture(scope="module")
def wheel(release):
    (wheel,) = release.glob("*.whl")
    return wheel


@pytest.fixture(scope="module")
def environment(wheel, tmp_path_factory):
    environment = new_environment(tmp_path_factory.mktemp("venv"))
    pip_install(environment, wheel)
    return environment


@pytest.fixture
def project(tmp_path):
    """The options of a process in a user's project. The virtual environment is not activated."""
    write_project(tmp_path)
    (tmp_path / "tmp").mkdir()
    return {"cwd": tmp_path, "env": bare_environment(tmp_path) | {"TMPDIR": str(tmp_path / "tmp")}}


def test_the_program_of_the_archive_keeps_records(release, brokers, tmp_path):
    broker = brokers.create("corelane-1")
    broker.binary = install_archive(release, platform.machine(), tmp_path)
    broker.before = ["env", "--ignore-environment", f"--chdir={tmp_path}"]
    check_main_job(broker)


def test_the_checksums_cover_every_file(release, wheel):
    assert run("sha256sum", "--check", "SHA256SUMS", cwd=release).count(": OK") == 2
    with zipfile.ZipFile(wheel) as files:
        *names, record = files.namelist()
        rows = [line.split(",") for line in files.read(record).decode().splitlines()]
        recorded = {name: base64.urlsafe_b64decode(digest[len("sha256=") :] + "=") for name, digest, _ in rows[:-1]}
        assert recorded == {name: hashlib.sha256(files.read(name)).digest() for name in names}


def test_the_tag_of_the_wheel_names_the_glibc_that_the_program_needs(wheel, environment):
    minor = max(map(int, re.findall(r"GLIBC_2\.(\d+)", run("objdump", "-T", environment / "bin" / "corelane"))))
    assert wheel.name.endswith(f"-py3-none-manylinux_2_{minor}_{platform.machine()}.whl")


def test_both_files_have_the_notices_of_linked_code(release, environment):
    (licences,) = environment.glob("lib/*/site-packages/corelane-*.dist-info/licenses")
    names = {"LICENSE", "LICENSE-CRATES.txt", "LICENSE-RUST.html"}
    assert set(os.listdir(licences)) == names
    assert names < {Path(line).name for line in run("tar", "-tf", *release.glob("*.tar.gz")).splitlines()}
    text = (licences / "LICENSE-CRATES.txt").read_text()
    # Two bundled C libraries, a crate that ships no text, and one whose source must be offered.
    for expected in ("Yann Collet", "For Zstandard software", "Glauber Costa", "crates.io/crates/bitmaps/"):
        assert expected in text
    assert "Leon Sorokin" in text and "npmjs.com/package/uplot/" in text
    assert "proptest" not in text and "GNU GENERAL PUBLIC LICENSE" not in text


@pytest.mark.parametrize(("program", "message"), [
    ("absent", "there is no file absent"),
    (SCRIPT, "is not a Linux program"),
    ("/bin/true", "is not corelane"),
    ("/bin/bash", "which other machines may lack"),
])  # fmt: skip
def test_a_wrong_program_is_refused(program, message, tmp_path):
    assert message in run(SCRIPT, tmp_path, program, status=1, cwd=tmp_path)
    assert not os.listdir(tmp_path)


SUITE = """
import os
from concurrent.futures import ThreadPoolExecutor
from urllib.request import Request, urlopen
import pytest
from confluent_kafka.admin import AdminClient, ConfigResource
from corelane import Broker

pytestmark = pytest.mark.corelane_settings({"num.partitions": 5, "auto.create.topics.enable": False})
seen = []

def settings(broker):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap_servers})
    (node,) = admin.list_topics(timeout=60).brokers
    (answer,) = admin.describe_configs([ConfigResource("broker", str(node))]).values()
    return [answer.result()[name].value for name in ("num.partitions", "auto.create.topics.enable")]

@pytest.mark.corelane_settings({"num.partitions": 7})
def test_first(corelane, fresh_corelane):
    assert settings(corelane) == ["3", "true"] and settings(fresh_corelane) == ["7", "false"]
    assert urlopen(corelane.registry_url + "/subjects").read() == b"[]"
    form = f"user={corelane.console_user}&password={corelane.console_password}".encode()
    login = Request(corelane.console_url + "/login", form, {"Origin": corelane.console_url})
    assert urlopen(login).headers["Set-Cookie"]
    seen.extend([corelane.pid, fresh_corelane.pid])

def test_second(corelane, fresh_corelane):
    assert corelane.pid == seen[0] and not os.path.exists(f"/proc/{seen[1]}")
    assert settings(fresh_corelane) == ["5", "false"]

def test_a_broker_outlives_the_thread_that_started_it():
    with ThreadPoolExecutor() as pool:
        broker = pool.submit(Broker).result()
    with broker:
        assert settings(broker) == ["1", "true"]
"""


def test_the_fixtures_serve_a_test_suite_and_leave_nothing(environment, project, tmp_path):
    (tmp_path / "test_suite.py").write_text(SUITE)
    assert "5 passed" in run(environment / "bin" / "pytest", "--strict-markers", "-Werror", **project)
    assert not os.listdir(tmp_path / "tmp")


MISTAKES = """
import os
import pytest

@pytest.mark.corelane_settings({"num.partitions": "many"})
def test_value(fresh_corelane): ...

@pytest.mark.corelane_settings(num_partitions=2)
def test_mark(fresh_corelane): ...

@pytest.mark.corelane_settings({"num.partitions": 2})
def test_shared(corelane): ...

def test_crash(fresh_corelane):
    os.kill(fresh_corelane.pid, 9)
"""


def test_mistakes_and_crashes_are_reported_with_their_cause(environment, project, tmp_path):
    (tmp_path / "test_page.py").write_text(MISTAKES)
    output = run(environment / "bin" / "pytest", status=1, **project)
    assert re.search(r"did not start.*\n.*num\.partitions", output)
    for expected in ("takes one dictionary", "cannot change the shared broker", "Captured log of", "with status -9"):
        assert expected in output


ENDLESS = """
import os, pathlib, signal

def test_endless(corelane, fresh_corelane):
    pathlib.Path("pids").write_text(f"{corelane.pid} {fresh_corelane.pid}")
    signal.pause()
"""


def test_a_killed_pytest_leaves_no_broker(environment, project, tmp_path):
    (tmp_path / "test_page.py").write_text(ENDLESS)
    with subprocess.Popen([environment / "bin" / "pytest"], start_new_session=True, **project) as process:
        try:
            pids = until("both brokers run", (tmp_path / "pids").read_text).split()
            handles = [pidfd.opened(int(pid)) for pid in pids]
        finally:
            os.killpg(process.pid, signal.SIGKILL)
    left = [handle for handle in handles if not select.select([handle], [], [], STOP_SECONDS_MAX)[0]]
    for handle in handles:
        if handle in left:
            pidfd.kill(handle)
        os.close(handle)
    assert not left and not os.listdir(tmp_path / "tmp")
