"""Does a process act as a broker only while the cluster knows the broker by this process's own registration?"""

import pytest

from harness.batch import small
from harness.errors import NOT_LEADER_OR_FOLLOWER
from harness.nodes import CONTROLLER_ID, CorelaneBroker
from harness.session import Session
from harness.waiting import until


@pytest.fixture
def stranger(patient_cluster, tmp_path):
    """Starts a further process with the settings of the cluster's brokers, on a directory of its own."""
    cluster, started = patient_cluster, []

    def start(node_id, **settings):
        named = {name.replace("_", "."): value for name, value in settings.items()}
        directory = tmp_path / f"stranger-{len(started)}"
        broker = CorelaneBroker(directory, node_id, cluster.links, {**cluster.controller.quorum, **named})
        broker.format(cluster.id, cluster.toolbox)
        started.append(broker)
        broker.spawn()
        return broker

    yield start
    for broker in started:
        if broker.is_alive():
            broker.kill()


def test_a_second_process_with_the_same_id_neither_leads_nor_follows(patient_cluster, stranger):
    cluster, topic = patient_cluster, "twins"
    cluster.create_topic(topic, [1, 2], [2, 1])
    for index, leader in enumerate((1, 2)):
        with Session(cluster.brokers[leader].address) as session:
            assert session.produce(topic, small(b"x"), partition=index).error == 0
    twin = stranger(1, replica_lag_time_max_ms=500)
    until("it is refused", lambda: "DUPLICATE_BROKER_REGISTRATION" in twin.output_tail())
    # It applies one state of the metadata after the other, roles included.
    for later in ("twins-later", "twins-last"):
        cluster.create_topic(later, [1])
        until("it has opened its logs", (twin.directory / f"{later}-0").exists)
    for folder in (f"{topic}-0", f"{topic}-1", "__consumer_offsets-0"):
        epochs = twin.directory / folder / "leader-epoch-checkpoint"
        assert not epochs.exists() or epochs.read_text().split() == ["0", "0"], f"it has led or fetched {folder}"
        assert all(segment.stat().st_size == 0 for segment in (twin.directory / folder).glob("*.log"))
    assert set(cluster.partition(topic).isr) == {1, 2}


def test_a_process_whose_id_another_has_taken_does_not_lead(patient_cluster, stranger):
    cluster, topic = patient_cluster, "taken-over"
    former = stranger(5)
    former.wait_until_ready()
    # As if its session had ended during a pause.
    assert cluster.change("UnregisterBroker", 0, broker_id=5).error == 0
    present = stranger(5)
    present.wait_until_ready()
    try:
        assignments = [{"index": 0, "broker_ids": [5]}]
        for name in (topic, "taken-over-later"):
            created = cluster.change("CreateTopics", 7, topics=[{"name": name, "assignments": assignments}])
            assert created.topics[0].error == 0
            for one in (former, present):
                until("it knows the topic", lambda name=name, one=one: cluster.partitions(name, one))
        with Session(former.address) as session:
            assert session.produce(topic, small(b"x"), acks=1).error == NOT_LEADER_OR_FOLLOWER
        with Session(present.address) as session:
            until("the other one leads", lambda: session.produce(topic, small(b"x"), acks=1).error == 0)
    finally:
        cluster.change("DeleteTopics", 6, topics=[{"name": name} for name in (topic, "taken-over-later")])
        cluster.change("UnregisterBroker", 0, broker_id=5)


def test_a_broker_with_the_id_of_a_controller_ends_and_says_why(patient_cluster, stranger):
    broker = stranger(CONTROLLER_ID)
    until("it has ended", lambda: not broker.is_alive())
    assert broker.process.returncode != 0
    assert f"node.id={CONTROLLER_ID} is the id of a controller" in broker.output_tail()
    with Session(patient_cluster.controller.address) as session:
        assert session.call("UnregisterBroker", 0, broker_id=CONTROLLER_ID).error != 0, "it was registered"


def test_a_broker_that_is_sent_to_another_broker_for_its_controller_says_so(patient_cluster, stranger):
    wrong = patient_cluster.brokers[1].address
    broker = stranger(6, controller_quorum_bootstrap_servers=wrong)
    until("it says why", lambda: f"{wrong}: this is the listener of a broker, not of a" in broker.output_tail())
