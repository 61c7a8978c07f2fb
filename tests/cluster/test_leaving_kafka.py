"""Does a whole cluster leave Apache Kafka, and return, while clients work?

The other program replaces one node at a time, on its directory. In each mix of voters, each program leads the quorum.
The checks are those of test_quorum_faults.py. Only the copier may need a restart, when its coordinator was replaced.
"""

import pytest

from crash.supervised_work import SupervisedWork
from harness.voting_cluster import BROKERS, SEPARATE_VOTERS, VotingCluster
from harness.wire import NO_UUID
from harness.witness import Witness

RECORDS_PER_SECOND = 60


class Migration:
    def __init__(self, cluster, work, witness):
        self.cluster, self.work, self.witness = cluster, work, witness
        # Those that the leaders of the quorum have created.
        self.topics = []

    def await_health(self):
        """Then the next node may stop."""
        self.cluster.await_sync(*self.work.topics)
        self.work.await_progress()
        self.witness.await_agreement()

    def replace(self, number, program):
        print(f"{program} replaces node {number}", flush=True)
        self.cluster.change_program(number, program)
        self.await_health()

    def replace_brokers(self, program):
        for number in set(BROKERS) - set(self.cluster.voters):
            self.replace(number, program)

    def replace_voters(self, old, new):
        self.replace(self.cluster.quorum_leader().node_id, new)
        while self.voters_of(old):
            self.decide_under(self.voters_of(new)[0])
            # It is the next to stop, so it hands the quorum over to the other program too.
            leader = self.voters_of(old)[0]
            self.decide_under(leader)
            self.replace(leader, new)
        self.decide_under(self.cluster.quorum_leader().node_id)

    def voters_of(self, program):
        return [number for number in self.cluster.voters if self.cluster.nodes[number].program == program]

    def decide_under(self, leader):
        """This voter leads, and creates a topic. A busy machine may cost it the leadership, and it tries again."""
        for _ in range(3):
            self.cluster.hand_quorum_to(leader)
            self.await_health()
            before = self.cluster.await_quorum(*self.cluster.voters)[1]
            self.topics.append(f"topic-{len(self.topics)}")
            self.cluster.create_topic(self.topics[-1], BROKERS)
            after = self.cluster.await_quorum(*self.cluster.voters)[1]
            if (after.leader_id, after.leader_epoch) == (leader, before.leader_epoch):
                print(f"{self.cluster.nodes[leader].program} has led as node {leader}", flush=True)
                return
        raise AssertionError(f"node {leader} does not stay the leader of the quorum")


def directories_of_voters(cluster):
    return {voter.replica_id: voter.directory_id for voter in cluster.await_quorum(*cluster.voters)[1].current_voters}


# Under load, sessions of brokers that live end too.
@pytest.mark.alone
@pytest.mark.full_only
@pytest.mark.parametrize("voters", ["static", "dynamic"])
@pytest.mark.parametrize("controllers", ["separate", "combined"])
def test_a_cluster_leaves_kafka_and_returns(tmp_path, cluster_toolbox, request, controllers, voters):
    numbers = SEPARATE_VOTERS if controllers == "separate" else BROKERS
    cluster = VotingCluster(tmp_path, "kafka", cluster_toolbox, numbers, has_static_voters=voters == "static")
    request.addfinalizer(cluster.end)
    work = SupervisedWork(cluster.start(), tmp_path, RECORDS_PER_SECOND)
    request.addfinalizer(work.end)
    witness = Witness(cluster, work.topics)
    request.addfinalizer(witness.end)
    migration = Migration(cluster, work, witness)
    migration.await_health()
    directories = directories_of_voters(cluster)
    assert (set(directories.values()) == {NO_UUID}) == (voters == "static")

    migration.replace_brokers("corelane")
    migration.replace_voters("kafka", "corelane")
    assert {node.program for node in cluster.nodes.values()} == {"corelane"}
    assert directories_of_voters(cluster) == directories

    migration.replace_voters("corelane", "kafka")
    migration.replace_brokers("kafka")
    assert {node.program for node in cluster.nodes.values()} == {"kafka"}
    assert directories_of_voters(cluster) == directories

    assert [topic for topic in migration.topics if cluster.partitions(topic) != 1] == []
    work.finish()
    witness.finish()
    assert work.restarts <= 4, "an old coordinator is rare, so the copier fails for another reason"
