"""Is a program that ignores order by key, back-off and delay refused, or else reported?"""

import pytest

from cluster.test_findings import report
from cluster.test_forming import corelane
from harness.broker import ApacheKafka, Corelane
from harness.cluster import Cluster
from harness.share_queue import PATIENT_QUEUES, Queue, keyed
from harness.share_session import ACCEPT, RELEASE, ShareSession
from harness.waiting import until, until_equal

pytestmark = pytest.mark.full_only

ORDER = "corelane.share.order"
OLDER = "runs Kafka or an older Corelane"
IN_USE = f'{ORDER} of group "jobs"'


def set_order(node, value="key"):
    """Returns the refusal, or an empty text."""
    done = corelane("configs", "alter", "-b", node.address, "--group", "jobs", "--add-config", f"{ORDER}={value}")
    return done.stderr if done.returncode else ""


def await_log(node, words):
    until(words, lambda: words in node.log_path.read_text())


def ignoring_brokers(node):
    return [it["brokers"] for it in report(node)["findings"] if it["kind"] == "queue_settings_ignored"]


@pytest.fixture
def pair_with(tmp_path, cluster_toolbox):
    made = []

    def make(second, controller="corelane"):
        made.append(Cluster(tmp_path, ["corelane", second], cluster_toolbox, controller=controller))
        return made[-1]

    yield make
    for cluster in made:
        cluster.end()


def test_the_settings_and_such_a_broker_exclude_each_other(pair_with):
    cluster = pair_with("kafka")
    ours, other = cluster.brokers.values()
    cluster.start()
    assert f"broker 2 {OLDER}" in set_order(ours)
    other.stop()
    assert f"broker 2 {OLDER}" in set_order(ours)
    assert cluster.change("UnregisterBroker", 0, broker_id=2).error == 0
    assert set_order(ours) == ""
    cluster.spawn(other)
    await_log(cluster.controller, f"broker 2 is refused: it {OLDER}, and would ignore {IN_USE}")
    assert set_order(ours, "none") == ""
    other.wait_until_ready()


def test_a_controller_of_kafka_refuses_the_settings(pair_with):
    assert "Unknown group config name" in set_order(pair_with("corelane", "kafka").start().brokers[1])


def test_a_broker_that_a_controller_of_kafka_admits_is_reported(pair_with):
    cluster = pair_with("corelane").start()
    ours = cluster.brokers[1]
    assert set_order(ours) == ""
    cluster.change_controller("kafka")
    cluster.change_program(2, "kafka")
    await_log(ours, f"and ignores {IN_USE}")
    until_equal(lambda: ignoring_brokers(ours), [[2]])


@pytest.mark.parametrize("kind", ["released", "kafka"])
def test_such_a_program_delivers_the_open_records_of_an_ordered_group(brokers, format_3_program, tmp_path, kind):
    ours = brokers.create("corelane-2", **PATIENT_QUEUES).start()
    count, stuck = 6000, range(0, 6000, 30)
    with Queue(ours, "jobs") as queue:
        queue.configure(order="key", order_takeover_ms=0)
        queue.append(keyed(["stuck"]))
        holder = queue.member("holder")
        assert holder.hold() == {0: 1}
        keys = ["stuck" if offset in stuck else offset for offset in range(1, count)]
        queue.append(*(keyed(keys[first : first + 100]) for first in range(0, len(keys), 100)))
        queue.member().work(count - len(stuck))
        assert holder.acknowledge((0, 0, ACCEPT)) == 0
        assert holder.hold() == {30: 1}
        assert holder.acknowledge((30, 30, RELEASE)) == 0
    ours.stop()
    if kind == "kafka":
        other = ApacheKafka.on_copy_of(ours, tmp_path / "kafka")
    else:
        other = Corelane(ours.directory)
        other.binary = format_3_program
    try:
        with ShareSession(other.start().address, "jobs", "m", queue.topic_id) as member:
            queue.states[0].address = other.address
            assert queue.states[0].start() == 30
            assert sorted(member.finished(len(stuck) - 1)) == list(stuck[1:])
            assert member.gets_nothing()
        other.stop()
        other = Corelane(other.directory).start()
        await_log(other, f"last ran Kafka or an older Corelane, which ignored {IN_USE}")
    finally:
        other.end()
