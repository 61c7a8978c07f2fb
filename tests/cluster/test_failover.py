"""What becomes of partitions whose leader or follower is killed and comes back?

One broker, the victim, is killed once for all tests here and started again for the last of them. Another one, the
survivor, shares several partitions with it.
"""

import pytest

from harness.batch import decode_all, small
from harness.errors import NOT_ENOUGH_REPLICAS
from harness.session import Session

# The first is "theirs", the others "ours".
VICTIM_AND_SURVIVOR = {"ours": (2, 1), "theirs": (1, 2), "ours beside ours": (3, 2)}
# test_faults.py kills brokers of a cluster of ours.
DEFAULT_DEATHS = [name for name in VICTIM_AND_SURVIVOR if name != "ours beside ours"]


class Death:
    def __init__(self, cluster, victim, survivor):
        self.cluster, self.victim, self.survivor = cluster, victim, survivor
        # The victim leads the first.
        self.led, self.followed, self.followed_by_enough, self.lowered, self.renewed = self.topics = [
            f"{name}-{victim}" for name in ("led", "followed", "followed-by-enough", "lowered", "renewed")
        ]

    def produce(self, topic, value, acks=-1, to=None):
        """The error."""
        with Session(self.cluster.brokers[to or self.survivor].address) as session:
            return session.produce(topic, small(value), acks=acks).error

    def visible(self, topic):
        """What a consumer reads from the survivor."""
        with Session(self.cluster.brokers[self.survivor].address) as session:
            return values(session.fetch(topic, 0).records)

    def listed(self, option):
        """Our topics of which kafka-topics lists a partition."""
        output = self.cluster.tool("kafka-topics", "--describe", option, through=self.survivor)
        return [topic for topic in self.topics if f"Topic: {topic}\t" in output]


def values(batches):
    return [value for batch in decode_all(batches) for value in batch.values]


@pytest.fixture(scope="module", params=VICTIM_AND_SURVIVOR)
def death(shared_cluster, request):
    cluster = shared_cluster
    death = Death(cluster, *VICTIM_AND_SURVIVOR[request.param])
    victim, survivor = death.victim, death.survivor
    cluster.create_topic(death.led, [victim, survivor])
    cluster.create_topic(death.followed, [survivor, victim])
    cluster.create_topic(death.followed_by_enough, [survivor, victim], min_insync_replicas=2)
    cluster.create_topic(death.lowered, [survivor, victim], min_insync_replicas=2)
    cluster.create_topic(death.renewed, [survivor, victim])
    for topic in death.topics:
        assert death.produce(topic, b"on both", to=victim if topic == death.led else survivor) == 0
    # The next one gets to the victim only. acks=1 promises no more.
    cluster.links.refuse(victim, survivor)
    assert death.produce(death.led, b"on one", acks=1, to=victim) == 0
    cluster.kill(victim)
    cluster.links.heal()
    for topic in death.topics:
        cluster.await_isr(topic, survivor)
    cluster.await_leader(death.led, survivor)
    # Kafka shows a new ISR in its metadata before its partitions use it.
    cluster.settle()
    yield death
    cluster.repair()


@pytest.fixture(scope="module")
def life(death):
    """The victim is back."""
    death.cluster.start_broker(death.victim)
    for topic in death.topics:
        death.cluster.await_isr(topic, death.victim, death.survivor)
    return death


@pytest.mark.default_cases(death=DEFAULT_DEATHS)
def test_the_follower_leads(death):
    assert death.visible(death.led) == [b"on both"]
    assert death.produce(death.led, b"after") == 0
    assert death.visible(death.led) == [b"on both", b"after"]


@pytest.mark.default_cases(death=DEFAULT_DEATHS)
def test_a_leader_goes_on_alone_if_it_may(death):
    assert death.produce(death.followed, b"after") == 0
    assert death.visible(death.followed) == [b"on both", b"after"]


@pytest.mark.default_cases(death=DEFAULT_DEATHS)
def test_below_min_isr_nothing_becomes_visible(death):
    assert death.produce(death.followed_by_enough, b"refused") == NOT_ENOUGH_REPLICAS
    assert death.produce(death.followed_by_enough, b"after", acks=1) == 0
    assert death.visible(death.followed_by_enough) == [b"on both"]


@pytest.mark.default_cases(death=DEFAULT_DEATHS)
def test_the_minimum_is_lowered_meanwhile(death):
    """The controller removes eligible leaders then, which is a change of the partition. Later changes build on it."""
    assert death.produce(death.lowered, b"refused") == NOT_ENOUGH_REPLICAS
    death.cluster.tool(
        "kafka-configs", "--alter", "--topic", death.lowered, "--add-config", "min.insync.replicas=1",
        through=death.survivor,
    )
    assert death.produce(death.lowered, b"after") == 0
    assert death.visible(death.lowered) == [b"on both", b"after"]


@pytest.mark.default_cases(death=DEFAULT_DEATHS)
def test_kafka_topics_lists_what_lacks_replicas(death):
    assert death.listed("--under-replicated-partitions") == death.topics
    assert death.listed("--under-min-isr-partitions") == [death.followed_by_enough]


@pytest.mark.default_cases(death=DEFAULT_DEATHS)
def test_a_topic_is_renewed_meanwhile(death):
    death.cluster.delete_topic(death.renewed)
    death.cluster.create_topic(death.renewed, [death.survivor, death.victim])
    assert death.produce(death.renewed, b"after") == 0
    assert death.visible(death.renewed) == [b"after"]


@pytest.mark.default_cases(death=DEFAULT_DEATHS)
def test_replicas_agree_in_the_end(life):
    """Whatever only the victim had is gone: a record of its own, and the log of a topic that was deleted."""
    for topic in life.topics:
        expected = [b"after"] if topic == life.renewed else [b"on both", b"after"]
        assert values(life.cluster.await_equal_logs(topic)) == expected
        assert life.visible(topic) == expected
    assert life.listed("--under-replicated-partitions") == []


@pytest.mark.default_cases(death=DEFAULT_DEATHS)
def test_the_preferred_leader_leads_again(life):
    life.cluster.tool(
        "org.apache.kafka.tools.LeaderElectionCommand", "--election-type", "preferred", "--topic", life.led,
        "--partition", 0, through=life.survivor,
    )
    life.cluster.await_leader(life.led, life.victim)
    assert life.produce(life.led, b"last", to=life.victim) == 0
    assert values(life.cluster.await_equal_logs(life.led)) == [b"on both", b"after", b"last"]
