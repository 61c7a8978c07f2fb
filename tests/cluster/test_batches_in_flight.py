"""Real producers have a full window of batches in flight while leaders fail or refuse. Each record is stored once."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from harness.drivers import CLIENTS, Confluent, Round
from harness.errors import NOT_ENOUGH_REPLICAS, NOT_LEADER_OR_FOLLOWER, OUT_OF_ORDER_SEQUENCE_NUMBER
from harness.produce_gate import ProduceGate
from harness.records import Record
from harness.waiting import NotYet, until

TOPIC = "orders"
IN_FLIGHT = 5
BATCHES = IN_FLIGHT + 3
# No client puts two such records into one batch.
RECORD_BYTES = 520_000
# A busy machine must not move leaders. A node counts as silent after a ninth of this.
SETTINGS = {"broker.session.timeout.ms": 36_000, "replica.lag.time.max.ms": 30_000}

pytestmark = [
    pytest.mark.parametrize("library", ["confluent-kafka", "franz-go", "java"]),
    pytest.mark.parametrize("mode", ["idempotent", "transactional"]),
    pytest.mark.default_cases(library=["confluent-kafka"], mode=["idempotent"], loss=["pause"]),
]


class Scene(ExitStack):
    """Node 1 leads partition 0, and node 2 partition 1. Clients reach the nodes through gates."""

    def start(self, cluster, library, mode, api="Produce", replicas=([1, 3, 2], [2, 3, 1])):
        self.cluster = cluster
        self.mode = mode
        self.client = CLIENTS[library]()
        self.callback(self.client.close)
        self.gates = {number: ProduceGate(node.port, api) for number, node in cluster.brokers.items()}
        for number, node in cluster.brokers.items():
            self.callback(self.gates[number].close)
            listeners = node.settings["advertised.listeners"]
            node.settings["advertised.listeners"] = listeners.replace(node.address, self.gates[number].address)
        cluster.start().create_topic(TOPIC, *replicas, min_insync_replicas=min(2, len(replicas[0])))

    def produce(self, *partitions):
        values = [str(number).encode().ljust(RECORD_BYTES) for number in range(BATCHES)]
        records = [Record(index, int(time.time() * 1000), None, value) for value in values for index in partitions]
        submit = ThreadPoolExecutor(1).submit
        if self.mode == "idempotent":
            self.delivery = submit(self.client.produce, self.gates[3].address, TOPIC, records, idempotent=True)
        else:
            self.delivery = submit(self.client.transact, self.gates[3].address, TOPIC, "till", [Round(records)])

    def until(self, what, holds):
        def check():
            if not holds():
                assert not self.delivery.done(), self.delivery.result()
                raise NotYet({number: (gate.requests, gate.errors) for number, gate in self.gates.items()})
            return True

        until(what, check)

    def assert_stored_once(self, *partitions):
        self.delivery.result()
        for index in partitions:
            records = Confluent().consume(self.gates[3].address, TOPIC, index)
            assert [int(record.value) for record in records] == list(range(BATCHES))
        assert not any(OUT_OF_ORDER_SEQUENCE_NUMBER in gate.errors for gate in self.gates.values())


@pytest.fixture
def scene(quorum_with, library, mode):
    with Scene() as scene:
        scene.start(quorum_with(settings=SETTINGS), library, mode)
        yield scene


@pytest.mark.parametrize("loss", ["pause", "kill"])
def test_a_leader_is_lost_with_unanswered_batches(scene, library, loss):
    lost, healthy = scene.gates[1], scene.gates[2]
    lost.allow(answers=1)
    healthy.allow(requests=1)
    scene.produce(0, 1)
    scene.until("both windows are full", lambda: min(lost.held, healthy.held) >= IN_FLIGHT)
    getattr(scene.cluster, loss)(1)
    if loss == "kill":
        lost.close()
    scene.cluster.await_leader(TOPIC, 3)
    scene.cluster.settle()
    sent = healthy.requests
    healthy.allow()
    scene.until("the healthy leader answers", lambda: len(healthy.errors) >= sent)
    if loss == "pause":
        assert healthy.errors[1] == (0 if library == "java" else NOT_LEADER_OR_FOLLOWER), "the prompt"
    lost.close()
    scene.assert_stored_once(0, 1)


def test_only_the_first_batch_of_a_window_is_refused(scene):
    def require_replicas(count):
        configs = [{"name": "min.insync.replicas", "value": str(count)}]
        resources = [{"type": 2, "name": TOPIC, "configs": configs}]
        assert scene.cluster.change("IncrementalAlterConfigs", 1, resources=resources).results[0].error == 0

    gate = scene.gates[2]
    gate.allow(requests=1)
    scene.produce(1)
    scene.until("the window is full", lambda: gate.held >= IN_FLIGHT)
    sent = gate.requests
    # An open gate would accept connections and close them, which franz-go takes for a wrong setting.
    scene.gates[1].close()
    scene.cluster.kill(1)
    scene.cluster.await_isr(TOPIC, 2, 3, index=1)
    require_replicas(3)
    gate.allow(requests=2, answers=1)
    scene.until("the next batch is answered", lambda: len(gate.errors) == 2)
    require_replicas(2)
    gate.allow()
    scene.assert_stored_once(1)
    assert sent > 2 and gate.errors[:sent] == [0, NOT_ENOUGH_REPLICAS] + [NOT_LEADER_OR_FOLLOWER] * (sent - 2)
