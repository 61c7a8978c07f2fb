"""`corelane cluster status` names the transactions that no coordinator will end, and only those."""

import json

from cluster.test_forming import corelane
from crash.test_strict_topics import begin
from harness.session import Session
from harness.topics import create_topic
from harness.transactor import PRODUCE_ADDED, Transactor

SETTINGS = {"transaction.state.log.num.partitions": 2, "transaction.partition.verification.enable": "false"}
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
TRANSACTIONAL_ID, LITERAL, ALL, DENY = 5, 3, 2, 2


def status(broker):
    """The findings about transactions, and the standard error."""
    done = corelane("cluster", "status", "--json", "--check", "-b", broker.address)
    assert done.returncode == 0, done
    return [it for it in json.loads(done.stdout)["findings"] if it["kind"] == "transactions_hanging"], done.stderr


def test_orphans_stay_until_the_printed_command_aborts_them(brokers):
    broker = brokers.create("corelane-2", **SETTINGS).start()
    create_topic(broker, "orders", 2)
    begin(broker.address, "alive", "orders")
    assert status(broker) == ([], "")
    # The coordinator knows the first producer without this partition, and the second not at all.
    orphan = Transactor(broker.address, "forgotten")
    assert orphan.write(broker.address, PRODUCE_ADDED, "orders", [0]) == {0}
    orphan.producer_id += 500
    assert orphan.write(broker.address, PRODUCE_ADDED, "orders", [1]) == {0}
    printed = corelane("cluster", "status", "-b", broker.address).stdout
    assert f"--exit --json -b {broker.address}`" in printed
    for count, partition, offset in ((2, "orders:0", 1), (1, "orders:1", 0)):
        [finding], _ = status(broker)
        assert finding["title"].startswith(f"{count} open transaction")
        assert f"{partition} at offset {offset}" in finding["cause"]
        topic, index = partition.split(":")
        saving = finding["remedy"].split("`")[1].replace("TOPIC", topic).replace("PARTITION", index)
        saved = corelane(*saving.replace("OFFSET", str(offset)).split()[1:], "-b", broker.address)
        assert [json.loads(line)["offset"] for line in saved.stdout.splitlines()] == [offset]
        command = finding["command"].replace("TOPIC:PARTITION", partition).replace("OFFSET", str(offset))
        assert corelane(*command.split()[1:], "-b", broker.address).returncode == 0
    assert status(broker) == ([], "")


def test_an_id_that_the_user_may_not_describe_is_no_orphan(brokers):
    broker = brokers.create("corelane-2", **SETTINGS, **AUTHORIZER).start()
    create_topic(broker, "orders")
    begin(broker.address, "payroll", "orders")
    resource = {"resource_type": TRANSACTIONAL_ID, "resource_name": "payroll", "resource_pattern_type": LITERAL}
    acl = {"principal": "User:ANONYMOUS", "host": "*", "operation": ALL, "permission_type": DENY}
    with Session(broker.address) as session:
        assert session.call("CreateAcls", 3, creations=[resource | acl]).results[0].error == 0
    findings, errors = status(broker)
    assert findings == []
    assert "all transactional ids" in errors
