"""From the settings to a working store: `corelane check`, `corelane setup`, a container's variables, and secrets."""

import json
import os
import subprocess

import pytest

from harness.broker import Corelane, free_port
from harness.object_stores import KEY_ID, SECRET_KEY, S3Mock
from harness.session import Session
from harness.waiting import until
from tiered.logs import BROKER_RESOURCE, QUICK_TIERING, Log, alter, tiered_settings

STORAGE = "rsm.config.storage."


@pytest.fixture
def mock():
    with S3Mock() as mock:
        yield mock


@pytest.fixture
def run(tmp_path):
    """Runs a command with a settings file."""

    def run(settings, *arguments):
        file = tmp_path / "server.properties"
        lines = {"log.dirs": tmp_path / "data", "listeners": f"PLAINTEXT://127.0.0.1:{free_port()}"} | settings
        file.write_text("".join(f"{name}={value}\n" for name, value in lines.items()))
        command = [Corelane.binary, *arguments, "--config", file]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    return run


def store_row(ended) -> dict:
    [row] = [row for row in map(json.loads, ended.stdout.splitlines()) if row["check"] == "object store"]
    assert (ended.returncode == 2) == (row["verdict"] == "fails"), ended
    return row


def test_a_check_tries_the_bucket_and_leaves_nothing(run, mock):
    assert store_row(run(mock.settings(), "check", "--json", "--no-writes"))["verdict"] == "fine"
    assert set(mock.requests) == {"GET"}
    assert store_row(run(mock.settings(), "check", "--json"))["verdict"] == "fine"
    assert (mock.requests["PUT"], mock.keys()) == (1, [])


@pytest.mark.parametrize(("name", "value", "cause"), [
    ("aws.access.key.id", "another-id", "does not know the access key id"),
    ("aws.secret.access.key", "another-secret", "the secret key does not match"),
    ("s3.bucket.name", "absent", "the bucket absent does not exist"),
    ("s3.region", "eu-west-1", "us-east-1"),
])
def test_a_check_names_the_wrong_setting(run, mock, name, value, cause):
    ended = run(mock.settings() | {STORAGE + name: value}, "check", "--json")
    why = store_row(ended)["why"]
    assert cause in why and STORAGE + name in why and why in ended.stderr
    assert SECRET_KEY not in ended.stdout and "another-secret" not in ended.stdout


def test_a_check_names_an_endpoint_that_is_gone(run):
    with S3Mock() as mock:
        settings = mock.settings()
    assert f"{mock.url} cannot be reached" in store_row(run(settings, "check", "--json"))["why"]


def test_a_missing_directory_is_named_and_never_created(run, store):
    settings = tiered_settings(store)
    assert store_row(run(settings, "check", "--json"))["verdict"] == "fine"
    assert run(settings, "setup").returncode == 0
    store.rmdir()
    assert str(store) in store_row(run(settings, "check", "--json"))["why"]
    assert store_row(run(settings, "check", "--json", "--no-writes"))["verdict"] == "fails"
    assert f"there is no directory {store}" in run(settings, "setup").stderr
    assert not store.exists()


def test_a_check_names_a_misspelt_switch(run, store):
    settings = {"remote.log.storage.sytem.enable": "true", STORAGE + "root": store}
    row = store_row(run(settings, "check", "--json", "--no-writes"))
    assert row["verdict"] == "note" and "remote.log.storage.system.enable=true" in row["fix"]


def test_a_broker_without_topics_logs_wrong_keys(brokers, mock):
    mock.secret_keys[KEY_ID] = "another"
    broker = brokers.create("corelane-2", **QUICK_TIERING | mock.settings()).start()
    until("the cause is logged", lambda: "the secret key does not match" in broker.output_tail())


def test_a_store_inside_a_data_directory_is_refused(run, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "data")
    ended = run(tiered_settings(tmp_path / "link" / "cold"), "start")
    assert ended.returncode != 0 and f"lies in the data directory {tmp_path / 'data'}" in ended.stderr


def test_variables_configure_a_bucket_and_no_secret_is_shown(brokers, mock, tmp_path):
    (tmp_path / "secret").write_text(SECRET_KEY)
    broker = brokers.create("corelane-1")
    settings = QUICK_TIERING | mock.settings() | {
        STORAGE + "aws.secret.access.key": f"${{dir:{tmp_path}:secret}}",
        "config.providers": "dir",
        "config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
        "listeners": f"PLAINTEXT://{broker.address}",
        "log.dirs": broker.directory,
    }
    variables = [f"KAFKA_{name.upper().replace('.', '_')}={value}" for name, value in settings.items()]
    start = [str(broker.binary), "start", "--from-environment", "--cores", str(min(os.sched_getaffinity(0)))]
    broker.command = lambda: ["env", "RUST_LOG=trace", *variables, *start]
    log = Log.create(broker.start(), "t")
    end = log.fill(2)
    log.await_tiered()
    log.check(0, end)

    refused = alter(broker, BROKER_RESOURCE, "", {STORAGE + "aws.secret.access.key": SECRET_KEY})
    assert "set it in its file and restart" in refused.error_message
    with Session(broker.address) as session:
        resources = [{"resource_type": BROKER_RESOURCE, "resource_name": "1", "configuration_keys": None}]
        described = repr(session.call("DescribeConfigs", 4, resources=resources, include_synonyms=True))
    assert STORAGE + "aws.secret.access.key" in described
    bundle = tmp_path / "bundle.txt"
    command = [broker.binary, "bundle", "-b", broker.address, "--interval-ms", "1", "--output", bundle]
    subprocess.run(command, check=True, timeout=120)
    for shown in (described, refused.error_message, bundle.read_text(), broker.log_path.read_text()):
        assert SECRET_KEY not in shown and KEY_ID not in shown
