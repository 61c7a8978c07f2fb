"""Does a broker have the same image of the metadata as one of Apache Kafka's?

Each writes snapshots of its image (`metadata.log.max.snapshot.interval.ms`), and Kafka's tools read the newest of each.
"""

import json
import re
import shutil

import pytest

from harness.connection import Connection
from harness.drivers import kafka_tool
from harness.waiting import NotYet, until

THEIRS, OURS = 1, 2
SET, LITERAL, READ, ALLOW, SCRAM_SHA_256 = 0, 3, 3, 3, 1
CONFIGS = {
    2: ("kept", "retention.ms", "1000000"),
    4: ("2", "log.cleaner.threads", "2"),
    16: ("some metrics", "interval.ms", "60000"),
    32: ("some group", "consumer.session.timeout.ms", "46000"),
}
ACL = {
    "resource_type": 2, "resource_name": "kept", "resource_pattern_type": LITERAL,
    "principal": "User:alice", "host": "*", "operation": READ, "permission_type": ALLOW,
}
PASSWORD = {
    "name": "alice", "mechanism": SCRAM_SHA_256, "iterations": 4096, "salt": b"salt", "salted_password": b"secret",
}
QUOTA = {"entity": [{"type": "user", "name": "alice"}], "ops": [{"key": "producer_byte_rate", "value": 1_000_000.0}]}


@pytest.fixture
def snapshots(cluster):
    """Metadata of every kind that can be made here, some of it deleted again."""
    cluster.create_topic("kept", [1, 2], [2, 3])
    cluster.create_topic("deleted", [2, 3])
    resources = [
        {"type": kind, "name": name, "configs": [{"name": key, "operation": SET, "value": value}]}
        for kind, (name, key, value) in CONFIGS.items()
    ]
    with Connection(cluster.controller.address) as connection:
        answers = [
            *connection.call("IncrementalAlterConfigs", 1, resources=resources).results,
            *connection.call("CreateAcls", 3, creations=[ACL]).results,
            *connection.call("AlterUserScramCredentials", 0, upsertions=[PASSWORD]).results,
            *connection.call("AlterClientQuotas", 1, entries=[QUOTA]).entries,
            *connection.call("DeleteTopics", 6, topics=[{"name": "deleted"}]).topics,
        ]
        assert [answer.error for answer in answers] == [0] * 8, answers
        asked = [{"name": "__cluster_metadata", "partitions": [{"index": 0}]}]
        end = connection.call("DescribeQuorum", 2, topics=asked).topics[0].partitions[0].high_watermark

    def newest(number):
        files = (cluster.brokers[number].directory / "__cluster_metadata-0").glob("*.checkpoint")
        return max((path for path in files if int(path.name[:20]) >= end), default=None)

    def both():
        return [until(f"{number} has a snapshot to {end}", lambda who=number: newest(who)) for number in (THEIRS, OURS)]

    return both


def records(cluster, snapshot):
    """In the order of their content. What Kafka keeps in hash maps has no order in a snapshot."""
    status, output, errors = cluster.toolbox.run("kafka-dump-log", "--cluster-metadata-decoder", "--files", snapshot)
    assert status == 0, errors
    found = [json.loads(payload) for payload in re.findall(r"payload: ?(\{.*\})$", output, re.MULTILINE)]
    for record in found:
        for name in ("endPoints", "features"):
            if name in record["data"]:
                record["data"][name].sort(key=lambda each: each["name"])
    return sorted(json.dumps(record, sort_keys=True) for record in found)


def shown(snapshot, directory):
    """All names in the image, as the shell shows them. It opens no directory that a broker uses."""
    directory.mkdir()
    copy = shutil.copy(snapshot, directory)

    def find():
        # It may run the command before it has read the file, and then shows an empty image.
        output = kafka_tool("kafka-metadata-shell", "--snapshot", copy, "find", "/image").stdout
        return output if "kept" in output else None

    return sorted(until("the shell has read the snapshot", find).splitlines())


def test_images_are_equal(cluster, snapshots, full, tmp_path):
    def equal_records():
        theirs, ours = (records(cluster, snapshot) for snapshot in snapshots())
        # The controller may have changed something between the two snapshots.
        if theirs != ours:
            raise NotYet(set(theirs) ^ set(ours))
        return theirs

    theirs = until("the snapshots have the same records", equal_records)
    types = {json.loads(record)["type"] for record in theirs}
    assert {"ACCESS_CONTROL_ENTRY_RECORD", "USER_SCRAM_CREDENTIAL_RECORD", "CLIENT_QUOTA_RECORD"} <= types
    if full:
        theirs, ours = snapshots()
        assert shown(ours, tmp_path / "ours") == shown(theirs, tmp_path / "theirs")
