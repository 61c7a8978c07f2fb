"""Is another store told from a lost object, and does a cluster go on after its store is lost for good?"""

import json
import shutil
import subprocess

import pytest

from cluster.test_findings import report
from harness.object_stores import KEY_ID, SECRET_KEY, STORAGE, S3Mock
from harness.session import Session
from harness.waiting import until, until_equal
from tiered.ledger import run_verify
from tiered.logs import LOG_START, QUICK_TIERING, Log
from tiered.test_failing_store import await_refusal, tiered_log
from tiered.test_metadata_topic import delete_topic

FOREIGN = "nor this cluster's segments are in"
PREFIX = "rsm.config.key.prefix"


def remote_findings(broker):
    return [it for it in report(broker)["findings"] if it["kind"].startswith("remote_")]


def store_row(broker):
    settings = {"log.dirs": broker.directory} | broker.settings
    overrides = [f"--override={name}={value}" for name, value in settings.items()]
    done = subprocess.run([broker.binary, "check", "--json", *overrides], capture_output=True, text=True, check=False)
    return next(row for row in map(json.loads, done.stdout.splitlines()) if row["check"] == "object store")


def lose(store):
    """Returns the marker's name."""
    [marker] = store.glob("corelane-cluster-*")
    store.rename(store.with_name("lost"))
    store.mkdir()
    return marker.name


@pytest.mark.parametrize("wrong", ["mount", "prefix"])
def test_another_store_is_named_and_no_deletion_is_advised(tiered_broker, store, wrong):
    log, _ = tiered_log(tiered_broker)
    objects = log.objects(store)
    tiered_broker.stop()
    assert store_row(tiered_broker)["verdict"] == "fine"
    if wrong == "mount":
        lose(store)
    else:
        tiered_broker.settings[PREFIX] = "prod/"
    row = store_row(tiered_broker)
    assert row["verdict"] == "fails" and FOREIGN in row["why"], row

    tiered_broker.start()
    until("the finding comes before any read", lambda: FOREIGN in str(remote_findings(tiered_broker)))
    await_refusal(log)
    [finding] = remote_findings(tiered_broker)
    assert finding["kind"] == "remote_store_failing" and "mount" in finding["remedy"]
    assert "This is not the cluster's store" in run_verify(tiered_broker.address, tiered_broker.settings).stdout
    assert "delete" not in str(finding) + tiered_broker.log_path.read_text().rpartition("\nready in ")[2]

    if wrong == "mount":
        store.with_name("lost").rename(store)
    else:
        tiered_broker.stop()
        del tiered_broker.settings[PREFIX]
        tiered_broker.start()
    until_equal(lambda: remote_findings(tiered_broker), [])
    log.check(0, 45)
    assert log.objects(store) == objects


def test_a_store_that_only_kafka_has_written_to_is_the_cluster_s(tiered_broker, store):
    log = Log.create(tiered_broker, "t", partitions=8).at(5)
    log.fill(3)
    log.await_tiered()
    tiered_broker.stop()
    next(store.glob("corelane-cluster-*")).unlink()
    assert store_row(tiered_broker)["verdict"] == "fine"
    log.objects(store, "*.log")[0].unlink()
    tiered_broker.start()
    await_refusal(log)
    until_equal(lambda: [it["kind"] for it in remote_findings(tiered_broker)], ["remote_segment_missing"])


def test_an_old_copy_of_the_store_is_named_before_any_deletion(tiered_broker, store, tmp_path):
    """The manual's steps for the way back."""
    log, local_start = tiered_log(tiered_broker)
    old = shutil.copytree(store, tmp_path / "old")
    log.fill(2)
    log.await_tiered()
    tiered_broker.stop()
    tiered_broker.settings["rsm.config.storage.root"] = old
    tiered_broker.start()
    end = log.fill(2)
    log.await_tiered()
    await_refusal(log, local_start)
    [finding] = until("the segment is missing", lambda: remote_findings(tiered_broker))
    assert "old copy" in finding["remedy"].partition("delete")[0], finding

    tiered_broker.stop()
    shutil.copytree(old, store, dirs_exist_ok=True)
    tiered_broker.settings["rsm.config.storage.root"] = store
    tiered_broker.start()
    log.check(0, end)


def test_an_empty_store_is_taken_once_the_topics_of_the_lost_one_are_deleted(tiered_broker, store):
    tiered_log(tiered_broker)
    marker = lose(store)
    delete_topic(tiered_broker, "t")
    log = Log.create(tiered_broker, "new")
    end = log.fill(3)
    log.await_tiered()
    log.check(0, end)
    assert (store / marker).exists() and remote_findings(tiered_broker) == []


def test_a_topic_goes_on_in_an_empty_store_that_gets_the_marker(tiered_broker, store):
    """The manual's steps for a store that is lost for good."""
    log, local_start = tiered_log(tiered_broker)
    marker = lose(store)
    shutil.rmtree(store.with_name("lost"))
    end = log.fill(3)
    until("the finding names the marker", lambda: marker in str(remote_findings(tiered_broker)))
    (store / marker).touch()
    await_refusal(log)
    until_equal(lambda: [it["kind"] for it in remote_findings(tiered_broker)], ["remote_segment_missing"])
    with Session(tiered_broker.address) as session:
        topics = [{"name": log.topic, "partitions": [{"index": 0, "offset": local_start}]}]
        assert session.call("DeleteRecords", 2, topics=topics).topics[0].partitions[0].error == 0
    log.await_offset(LOG_START, local_start)
    log.await_tiered()
    log.check(local_start, end)
    until_equal(lambda: remote_findings(tiered_broker), [])


def test_the_check_of_a_restart_reads_the_bucket_with_the_new_settings(brokers, monkeypatch):
    with S3Mock() as mock:
        settings = QUICK_TIERING | mock.settings()
        broker = brokers.create("corelane-1", **settings).start()
        tiered_log(broker)

        def check(changes):
            broker.settings = {name: value for name, value in (settings | changes).items() if value is not None}
            command = [*broker.command(), "--check-settings"]
            return subprocess.run(command, capture_output=True, text=True, check=False)

        for name, cause in [
            (PREFIX, FOREIGN),
            (STORAGE + "s3.bucket.name", "the bucket other does not exist"),
            (STORAGE + "s3.region", "not in other"),
            (STORAGE + "aws.access.key.id", "does not know the access key id"),
        ]:
            checked = check({name: "other"})
            assert checked.returncode == 1 and cause in checked.stderr, checked

        monkeypatch.setenv("AWS_ACCESS_KEY_ID", KEY_ID)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET_KEY)
        provider = "software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider"
        keys = dict.fromkeys([STORAGE + "aws.access.key.id", STORAGE + "aws.secret.access.key"])
        checked = check(keys | {STORAGE + "aws.credentials.provider.class": provider})
        assert checked.returncode == 0, checked
