"""Each kind of object store, behind a real broker and behind `corelane check`."""

import contextlib
import os
import ssl
import subprocess
from pathlib import Path

import pytest

from harness.batch import decode_all, small
from harness.broker import Corelane
from harness.object_stores import KEY_ID, SECRET_KEY, DirectoryStore, S3Mock, Seaweed
from harness.session import Session
from harness.waiting import until, until_equal
from tiered.logs import LOCAL_START, LOG_START, QUICK_TIERING, Log, checked

STORAGE = "rsm.config.storage."
VALUE_BYTES = 950_000
# Ten records fill such a segment, and make two parts of an upload.
LARGE_SEGMENT_BYTES = 9_600_000


def open_store(kind, directory):
    return {"directory": DirectoryStore, "mock": lambda _: S3Mock(), "seaweed": Seaweed}[kind](directory / kind)


@contextlib.contextmanager
def running(directory, settings):
    broker = Corelane(directory / "data", 1, QUICK_TIERING | settings).start()
    try:
        yield broker
    finally:
        broker.end()


def produce_large_segment(broker):
    """Returns the log, and the values of its closed segment."""
    log = Log.create(broker, "large", internal_segment_bytes=LARGE_SEGMENT_BYTES)
    values = [os.urandom(VALUE_BYTES) for _ in range(11)]
    with Session(broker.address) as session:
        for value in values:
            assert session.produce(log.topic, small(value)).error == 0
    return log, values[:10]


def segment_keys(store, topic):
    return [key for key in store.keys() if f"{topic}-" in key]  # noqa: SIM118


def check(directory, settings):
    """The exit status and the output of `corelane check`."""
    file = directory / "server.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in (settings | {"log.dirs": directory}).items()))
    command = [Corelane.binary, "check", "--config", file]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    return done.returncode, " ".join((done.stdout + done.stderr).split())


@pytest.mark.default_cases(kind=["seaweed"])
@pytest.mark.parametrize("kind", ["directory", "mock", "seaweed"])
def test_segments_leave_the_disk_and_are_read_back(kind, tmp_path):
    prefix = {"rsm.config.key.prefix": "one cluster/+%"}
    with open_store(kind, tmp_path) as store, running(tmp_path, store.settings() | prefix) as broker:
        small_log = Log.create(broker, "small")
        end = small_log.fill(3)
        large_log, values = produce_large_segment(broker)
        small_log.await_tiered()
        small_log.check(0, end)
        until_equal(large_log.local_bases, [10])
        assert large_log.read(0, 10) == values

        keys = segment_keys(store, "large")
        assert [key.rpartition(".")[2] for key in keys] == ["indexes", "log", "rsm-manifest"]
        assert all(key.startswith("one cluster/+%large-") for key in keys)
        assert [batch.values[0] for batch in decode_all(store.read(keys[1]))] == values

        large_log.alter(retention_bytes=1)
        large_log.await_offset(LOG_START, 10)
        until_equal(lambda: segment_keys(store, "large"), [])


@pytest.mark.full_only
def test_a_failed_part_keeps_the_local_segment_and_is_aborted(tmp_path):
    with S3Mock() as store, running(tmp_path, store.settings()) as broker:
        store.fail("partNumber=2")
        log, values = produce_large_segment(broker)
        until("the upload is aborted", lambda: store.requests["POST"] and not store.uploads)
        assert (log.offset(LOCAL_START), segment_keys(store, "large")) == (0, [])
        store.heal()
        log.await_offset(LOCAL_START, 10)
        assert log.read(0, 10) == values


def test_a_hanging_store_delays_neither_clients_nor_a_stop(tmp_path):
    with S3Mock() as store, running(tmp_path, store.settings()) as broker:
        log = Log.create(broker, "hanging")
        log.fill(2)
        log.await_tiered()
        store.hang()
        before = store.requests.total()
        end = log.fill(2)
        until("the store holds a request", lambda: store.requests.total() > before)
        with Session(broker.address) as session:
            assert checked(session.fetch(log.topic, end - 1, 0)).records
        broker.process.terminate()
        # A request times out after 20 s.
        assert broker.process.wait(15) == 0


@pytest.mark.full_only
def test_wrong_keys_and_a_wrong_bucket_are_explained(tmp_path):
    with Seaweed(tmp_path / "seaweed") as store:
        for name, expected in [
            ("aws.access.key.id", "does not know the access key id"),
            ("aws.secret.access.key", "the secret key does not match"),
            ("s3.bucket.name", "the bucket mistyped does not exist"),
        ]:
            status, output = check(tmp_path, store.settings() | {STORAGE + name: "mistyped"})
            assert status != 0 and expected in output and STORAGE + name in output, output
            assert KEY_ID not in output and SECRET_KEY not in output
        assert store.keys() == []


def test_tls_needs_a_trusted_authority_and_proxies_are_ignored(tmp_path, monkeypatch):
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
    request = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    names = ["-subj", "/CN=store", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    subprocess.run([*request, *names, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with S3Mock(tls) as store, S3Mock() as proxy:
        for name in ("https_proxy", "HTTPS_PROXY", "ALL_PROXY"):
            monkeypatch.setenv(name, proxy.url)
        for name in ("no_proxy", "NO_PROXY", "AWS_CA_BUNDLE"):
            monkeypatch.delenv(name, raising=False)
        status, output = check(tmp_path, store.settings())
        assert status != 0 and "AWS_CA_BUNDLE" in output and not store.requests, output

        monkeypatch.setenv("AWS_CA_BUNDLE", str(certificate))
        with running(tmp_path, store.settings()) as broker:
            log = Log.create(broker, "secure")
            end = log.fill(2)
            log.await_tiered()
            log.check(0, end)
        assert not proxy.requests


def test_the_store_has_threads_only_with_tiering_and_they_give_way(brokers, tiered_broker):
    def store_threads(broker):
        tasks = Path(f"/proc/{broker.process.pid}/task").iterdir()
        names = ("corelane-store", "corelane-object")
        return [int(task.name) for task in tasks if (task / "comm").read_text().strip() in names]

    plain = brokers.create("corelane-1").start()
    until_equal(lambda: set(map(os.sched_getscheduler, store_threads(tiered_broker))), {os.SCHED_BATCH})
    assert all(os.sched_getaffinity(thread) == os.sched_getaffinity(0) for thread in store_threads(tiered_broker))
    assert until("its threads are listed", lambda: [store_threads(plain)]) == [[]]
