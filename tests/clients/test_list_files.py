"""A list file that names something twice is refused as Kafka's tools refuse it, and nothing changes."""

import pytest

from clients.test_command_line import Ours, corelane, written
from clients.tool_scenarios import file_of

pytestmark = pytest.mark.in_turn

PARTITION = {"topic": "orders", "partition": 0}
TOPIC = {"topic": "orders"}


@pytest.fixture
def broker(module_brokers, broker_kind):
    return module_brokers.share(broker_kind, **{"node.id": 1, "log.retention.ms": -1})


def test_duplicates_empty_plans_and_unknown_versions_are_refused(broker, toolbox, tmp_path):
    written(broker, "orders", count=10)
    move = PARTITION | {"replicas": [1]}
    execute = "kafka-reassign-partitions --execute --reassignment-json-file"
    generate = "kafka-reassign-partitions --generate --broker-list {} --topics-to-move-json-file"
    elect = "kafka-leader-election --election-type preferred --path-to-json-file"
    for line, content, words in [
        (execute, {"partitions": [move, move]}, "Partition reassignment contains duplicate topic partitions: orders-0"),
        (execute, {"version": 1, "partitions": []}, "Partition reassignment list cannot be empty"),
        (execute, {"version": 2, "partitions": [move]}, "Not supported version field value 2"),
        (generate.format(1), {"topics": [TOPIC, TOPIC]}, "to reassign contains duplicate entries: [orders]"),
        (generate.format(1), {"version": 2, "topics": [TOPIC]}, "Not supported version field value 2"),
        (generate.format("1,1"), {"topics": [TOPIC]}, "Broker list contains duplicate entries: [1]"),
        (elect, {"partitions": [PARTITION, PARTITION]}, "election data contains duplicate partitions: [orders-0]"),
    ]:
        tool, *arguments = [*line.split(), file_of(content), "--bootstrap-server", broker.address]
        for program in (toolbox, Ours(tmp_path)):
            status, out, err = program.run(tool, *arguments)
            assert status == 1 and words in (err if line == elect else out), (program, content, out, err)
            assert "Successfully" not in out

    offsets = file_of({"partitions": [PARTITION | {"offset": 2}, PARTITION | {"offset": 9}]})
    for program in (toolbox, Ours(tmp_path)):
        arguments = ("--offset-json-file", offsets, "--bootstrap-server", broker.address)
        status, _, err = program.run("kafka-delete-records", *arguments)
        assert status == 1 and "orders-0" in err, err
    assert len(corelane(broker, "consume", "-t", "orders", "--from-beginning", "--exit").splitlines()) == 10
