"""What does a broker answer and log when it passes changes of settings on to the controllers?"""

import pytest

from harness.errors import INVALID_CONFIG, UNKNOWN_TOPIC_OR_PARTITION
from harness.session import Session
from harness.waiting import until

TOPIC, BROKER = 2, 4
SET, DELETE = 0, 1


def resource(kind, name, setting, value, **how):
    return {"type": kind, "name": name, "configs": [{"name": setting, "value": value, **how}]}


@pytest.mark.parametrize(("api", "version"), [("AlterConfigs", 0), ("AlterConfigs", 2), ("IncrementalAlterConfigs", 1)])
def test_each_resource_gets_its_own_answer(patient_cluster, api, version):
    right, wrong = (f"{api}-{version}-{name}" for name in ("right", "wrong"))
    for name in (right, wrong):
        patient_cluster.create_topic(name, [1])
    expected = {right: 0, wrong: INVALID_CONFIG, "absent": UNKNOWN_TOPIC_OR_PARTITION}
    with Session(patient_cluster.brokers[1].address) as session:
        for names in (list(expected), list(reversed(expected))):
            resources = [resource(TOPIC, name, "retention.ms", "x" if name == wrong else "1000") for name in names]
            results = session.call(api, version, resources=resources).results
            assert {result.name: result.error for result in results} == expected


def test_a_throttle_is_not_said_to_have_no_effect(patient_cluster):
    broker = patient_cluster.brokers[1]
    acting = {"leader.replication.throttled.rate", "replica.alter.log.dirs.io.max.bytes.per.second"}
    idle = "log.cleaner.io.buffer.size"
    with Session(broker.address) as session:
        for operation, value in ((SET, "1000000000"), (DELETE, None)):
            for setting in (*acting, idle):
                resources = [resource(BROKER, "1", setting, value, operation=operation)]
                assert session.call("IncrementalAlterConfigs", 1, resources=resources).results[0].error == 0

    def warnings():
        return "\n".join(line for line in broker.output_tail().splitlines() if "no effect" in line)

    until("the idle setting is named", lambda: idle in warnings())
    assert not any(setting in warnings() for setting in acting)
