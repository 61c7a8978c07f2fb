"""Does every client work through TLS and logins? `pytest clients --security NAME` asks much more of them."""

import os

import pytest

from harness.drivers import Client, Round
from harness.records import numbered
from harness.secured import SECURED, WAYS
from harness.topics import create_topic

# kafkajs reads as a group of one, which need not wait for others.
SETTINGS = {"group.initial.rebalance.delay.ms": 0}


@pytest.fixture(scope="module", params=WAYS)
def secured_broker(request, module_brokers, broker_kind):
    """One for each way, shared by the clients."""
    name = f"{broker_kind} {request.param}"
    if name not in module_brokers.shared:
        broker = module_brokers.create(broker_kind, **SETTINGS)
        SECURED.add_listener(broker, WAYS[request.param])
        module_brokers.shared[name] = broker.start()
    return module_brokers.shared[name]


@pytest.mark.in_turn
@pytest.mark.default_cases(secured_broker=["scram"])
@pytest.mark.default_cases(client=["confluent-kafka", "java"])
def test_records_and_transactions(secured_broker, client: Client, request):
    if secured_broker.is_reference and client.name == "kcat" and "scram" in request.node.callspec.id:
        pytest.skip("Kafka 4 refuses the SCRAM of librdkafka before 2.6.1, which Debian's kcat has")
    topic = f"{client.name.replace('/', '-')}-{os.urandom(4).hex()}"
    create_topic(secured_broker, topic)
    address = secured_broker.address
    assert SECURED.reach(address)[0] != address, "not the plain listener"
    records = numbered(10)
    client.produce(address, topic, records)
    received = client.consume(address, topic, 0)
    assert [record.value for record in received] == [record.value for record in records]
    if "transactions" not in client.lacks:
        client.transact(address, topic, topic, [Round(records)])
