"""Does a cluster go on while its one controller is killed, or is replaced by the other program?"""

import shutil

import pytest

from crash.check import assert_nothing_lost, consume_all, producer_epochs, read_acknowledged
from crash.test_kill import Load
from harness.batch import small
from harness.cluster import Cluster
from harness.connection import Connection
from harness.controller_session import ControllerSession
from harness.session import Session
from harness.waiting import until

RECORDS_PER_SECOND = 300
KILLS_DEFAULT, KILLS_FULL = 2, 20
TOPICS_IN_FLIGHT = 20


@pytest.fixture
def started(tmp_path, cluster_toolbox):
    made = []

    def start(kinds, **how):
        made.append(Cluster(tmp_path, kinds, cluster_toolbox, **how))
        return made[-1].start()

    yield start
    for cluster in made:
        cluster.end()


def test_ours_replaces_the_controller_of_kafka_and_back(started, tmp_path, request):
    cluster = started(["corelane"] * 2, controller="kafka")
    cluster.create_topic("orders", [1, 2])
    load = Load(cluster, tmp_path, {"orders": 1}, RECORDS_PER_SECOND)
    request.addfinalizer(load.end)
    load.await_progress()
    for kind, replicas in (("corelane", [2, 1]), ("kafka", [1, 2])):
        cluster.change_controller(kind)
        cluster.await_isr("orders", 1, 2)
        cluster.elect("orders", *replicas)
        cluster.await_leader("orders", replicas[0])
        load.await_progress()
    load.stop()
    stored = consume_all(cluster.address, {"orders": 1})
    assert_nothing_lost(read_acknowledged(load.path), stored, producer_epochs(cluster, "orders"))


def has_the_controller_decide(cluster, work, topic):
    """A broker leaves and comes back, and a topic is created through it."""
    cluster.brokers[3].stop()
    cluster.start_broker(3)
    for name in work.topics:
        for index in range(3):
            cluster.await_isr(name, 1, 2, 3, index=index)
    cluster.elect_preferred_leaders()
    with Session(cluster.brokers[3].address) as session:
        assert session.call("CreateTopics", 7, topics=[{"name": topic, "replication_factor": 3}]).topics[0].error == 0
    work.await_progress()


# Under load, sessions of brokers that live end too.
@pytest.mark.alone
@pytest.mark.parametrize(("voters", "first_broker"), [("dynamic", "corelane"), ("static", "kafka")])
@pytest.mark.full_only
def test_the_same_under_transactions_and_restarts(started, work_on, voters, first_broker):
    cluster = started([first_broker, "corelane", "corelane"], has_static_voters=voters == "static", controller="kafka")
    work = work_on(cluster, RECORDS_PER_SECOND)
    work.await_progress()
    for kind in ("corelane", "kafka"):
        cluster.change_controller(kind)
        has_the_controller_decide(cluster, work, f"under-{kind}")
    assert cluster.partitions("under-corelane") == 1
    work.finish()


@pytest.mark.parametrize("voters", ["dynamic", "static"])
@pytest.mark.default_cases(voters=["static"])
def test_a_killed_controller_forgets_nothing_that_it_has_answered(started, voters, full):
    cluster = started(["corelane"] * 2, has_static_voters=voters == "static", controller="corelane")
    cluster.create_topic("steady", [1, 2])
    before = cluster.partition("steady")
    for kill in range(KILLS_FULL if full else KILLS_DEFAULT):
        names = [f"topic-{kill}-{number}" for number in range(TOPICS_IN_FLIGHT)]
        answered = names[: TOPICS_IN_FLIGHT // 2]
        with Connection(cluster.controller.address) as connection:
            sent = [connection.send("CreateTopics", 7, topics=[{"name": name}]) for name in names]
            for correlation_id in sent[: len(answered)]:
                assert connection.receive("CreateTopics", 7, correlation_id).topics[0].error == 0
            cluster.controller.kill()
        cluster.restart_controller()
        for broker in cluster.brokers.values():
            assert [cluster.partitions(name, broker) for name in answered] == [1] * len(answered)
    assert cluster.partition("steady") == before, "a broker was fenced"
    # The new controller has never heard of this broker, and misses it all the same.
    cluster.controller.kill()
    cluster.kill(1)
    cluster.restart_controller()
    cluster.await_leader("steady", 2)
    assert "has sent no heartbeat" in cluster.controller.output_tail(1)


def test_a_controller_that_is_formatted_again_takes_no_partition_from_a_broker(started):
    cluster = started(["corelane"], controller="corelane")
    broker, controller = cluster.brokers[1], cluster.controller
    cluster.create_topic("orders", [1])
    with Session(broker.address) as session:
        assert session.produce("orders", small(b"kept")).error == 0
    mark = broker.directory / "__cluster_metadata-0" / "committed-offset"
    with ControllerSession(controller.address) as session:
        created = max(offset for offset, record in session.read_records().items() if record.kind == "Partition")
    until("the broker has noted the commit", lambda: mark.exists() and int(mark.read_text().split()[0]) > created)
    cluster.kill(1)
    controller.stop()
    kept = controller.directory.rename(controller.directory.with_name("kept"))

    cluster.start_controller()
    with pytest.raises(AssertionError, match="the controllers lack committed records"):
        cluster.start_broker(1)
    controller.stop()
    shutil.rmtree(controller.directory)
    kept.rename(controller.directory)
    cluster.restart_controller()
    cluster.start_broker(1)
    with Session(cluster.await_leader("orders", 1).address) as session:
        assert session.end_offset("orders") == 1
