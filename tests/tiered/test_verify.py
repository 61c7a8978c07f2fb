"""Does `corelane tiered verify` name each kind of damage, and nothing in a sound store?"""

import base64
import os
import shutil
import struct
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.batch import Batch
from harness.cluster import Cluster
from harness.links import NoLinks
from harness.session import Session
from harness.transactor import END_KEEPING
from harness.waiting import until
from tiered.ledger import run_verify, verify
from tiered.logs import LOG_START, SEGMENT_BYTES, SEGMENT_RECORDS, TIERED_TOPIC, Log, tiered_settings
from tiered.test_lost_logs import await_stable, begin_transaction

METADATA_TOPIC = "__remote_log_metadata"
DELETION_STARTED = 2


def summary(findings):
    return [(finding["kind"], finding["first_offset"], finding["key"]) for finding in findings]


def deletion_record(manifest):
    """The value that begins the deletion of this segment of partition 0."""
    folder = manifest.parent.parent.name
    topic = folder[:-23].encode()
    topic_id, segment_id = (base64.urlsafe_b64decode(text[-22:] + "==") for text in (folder, manifest.stem))
    head = bytes([1, 1, 0, len(topic) + 1]) + topic + topic_id + bytes(5) + segment_id
    return head + struct.pack(">biqbbb", 0, 1, 0, 0, DELETION_STARTED, 0)


def test_each_damage_is_named(tiered_broker, store):
    log = Log.create(tiered_broker, "orders")
    log.fill(7)
    log.await_tiered()
    settings = tiered_settings(store)
    sound = run_verify(tiered_broker.address, settings)
    counts = "0 gaps, 0 missing or damaged, 0 not verified, 0 orphans, 0 leftovers"
    assert (sound.returncode, sound.stdout) == (0, f"1 tiered partition, 6 remote segments: {counts}\n"), sound

    def key(file):
        return str(file.relative_to(store))

    logs, indexes, manifests = (log.objects(store, f"*.{suffix}") for suffix in ("log", "indexes", "rsm-manifest"))
    orphan = shutil.copy(logs[0], logs[0].with_name(f"{0:020}-{'A' * 22}.log"))
    (store / "notes.txt").write_text("not a segment's")
    status, findings = verify(tiered_broker.address, settings)
    assert (status, summary(findings)) == (0, [("orphan", None, key(orphan))])

    logs[0].unlink()
    indexes[1].write_bytes(indexes[1].read_bytes()[1:])
    manifests[2].write_text("{")
    manifests[3].unlink()
    with Session(tiered_broker.address) as session:
        used = next(index for index in range(3) if session.end_offset(METADATA_TOPIC, index))
        forged = Batch([(None, deletion_record(manifests[4]))])
        assert session.produce(METADATA_TOPIC, forged, partition=used).error == 0
    status, findings = verify(tiered_broker.address, settings, "--topic", "orders")
    assert status == 3
    assert summary(findings) == [
        ("gap", 4 * SEGMENT_RECORDS, None),
        ("missing", 0, key(logs[0])),
        ("wrong_size", SEGMENT_RECORDS, key(indexes[1])),
        ("unreadable", 2 * SEGMENT_RECORDS, key(manifests[2])),
        ("missing", 3 * SEGMENT_RECORDS, key(manifests[3])),
        ("orphan", None, key(orphan)),
    ]
    assert findings[0]["last_offset"] == 5 * SEGMENT_RECORDS - 1


def test_only_the_folders_of_other_programs_may_be_closed(tiered_broker, store):
    log = Log.create(tiered_broker, "orders")
    log.fill(2)
    log.await_tiered()

    def without_privileges():
        before = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.getuid() == 0 else []
        overrides = [f"--override={name}={value}" for name, value in tiered_settings(store).items()]
        line = [*before, tiered_broker.binary, "tiered", "verify", *overrides, "-b", tiered_broker.address]
        return subprocess.run(line, capture_output=True, text=True, check=False)

    for name in ("lost+found", "other-program"):
        (store / name).mkdir(0o000)
    done = without_privileges()
    assert done.returncode == 0 and "1 remote segment: 0 gaps, 0 missing" in done.stdout, done
    [own] = store.glob("orders-*/0")
    own.chmod(0o000)
    done = without_privileges()
    own.chmod(0o700)
    assert done.returncode == 1 and "cannot be listed: Permission denied" in done.stderr, done


def flip(file, position):
    contents = bytearray(file.read_bytes())
    contents[position] ^= 1
    file.write_bytes(contents)


def test_reading_the_records_finds_changed_bits(tiered_broker, store):
    log = Log.create(tiered_broker, "orders")
    begin_transaction(log, "aborted").end(END_KEEPING, committed=False)
    await_stable(log)
    log.fill(6)
    log.await_tiered()
    settings = tiered_settings(store)
    assert verify(tiered_broker.address, settings, "--records") == (0, [])

    logs, indexes = (log.objects(store, f"*.{suffix}") for suffix in ("log", "indexes"))
    # The last byte of the producer id in the only entry of the transaction index, which ends the object.
    flip(indexes[0], -25)
    flip(logs[1], 2_000)
    # The base offset, which no checksum covers.
    flip(logs[2], 6)
    # The position in the first entry of the offset index.
    flip(indexes[3], 7)
    assert verify(tiered_broker.address, settings) == (0, [])
    status, findings = verify(tiered_broker.address, settings, "--records")
    damaged = [("corrupt", file) for file in (indexes[0], logs[1], logs[2], indexes[3])]
    assert (status, [(it["kind"], store / it["key"]) for it in findings]) == (3, damaged)
    causes = ["transaction index", "wrong checksum", "out of order", "offset index"]
    assert all(cause in it["message"] for cause, it in zip(causes, findings, strict=True)), findings


@pytest.mark.cluster
def test_replicas_are_compared_without_the_store(tmp_path, store):
    settings = tiered_settings(store) | {"rlmm.config.remote.log.metadata.topic.replication.factor": 2}
    with Cluster(tmp_path, ["corelane"] * 2, None, links=NoLinks, controller="corelane", settings=settings) as cluster:
        cluster.controller.settings["remote.log.storage.system.enable"] = "true"
        cluster.start()
        cluster.create_topic("orders", [1, 2], **TIERED_TOPIC)
        logs = [Log(broker, "orders") for broker in cluster.brokers.values()]
        logs[0].fill(4)
        logs[0].await_tiered()
        until("both have only the last segment", lambda: all(len(log.local_bases()) == 1 for log in logs))
        # A broker that tried to download a segment would report it.
        for file in logs[0].objects(store, "*.log"):
            file.unlink()
        assert "1 consistent" in cluster.corelane("verify", "--topic", "orders")
        assert not any("remote records cannot be read" in log.broker.log_path.read_text() for log in logs)


def test_uploads_and_deletions_meanwhile_are_no_findings(shared_broker, shared_store):
    log = Log.create(shared_broker, "busy", retention_bytes=4 * SEGMENT_BYTES)

    def churn():
        for _ in range(10):
            log.fill(2)
            log.await_tiered()
        until("retention has deleted segments", lambda: log.offset(LOG_START))

    with ThreadPoolExecutor() as pool:
        churning = pool.submit(churn)
        while True:
            assert verify(shared_broker.address, tiered_settings(shared_store)) == (0, [])
            if churning.done():
                break
        churning.result()


def test_wrong_arguments_are_explained(shared_broker, shared_store):
    Log.create(shared_broker, "local", remote_storage_enable=None, local_retention_bytes=None)
    for settings, more, message in [
        ({}, [], "remote.log.storage.system.enable=true"),
        (tiered_settings(shared_store), ["--topic", "local"], "does not have remote.storage.enable=true"),
        (tiered_settings(shared_store / "absent"), [], "absent"),
    ]:
        done = run_verify(shared_broker.address, settings, *more)
        assert (done.returncode, done.stdout) == (1, "") and message in done.stderr, done
