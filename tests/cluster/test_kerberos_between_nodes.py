"""Do nodes of both kinds replicate with Kerberos, and what does a silent KDC hold up?"""

import os
import shutil
import subprocess
from contextlib import ExitStack
from functools import partial

import pytest

from harness.batch import small
from harness.broker import Corelane
from harness.connection import Connection
from harness.errors import NOT_LEADER_OR_FOLLOWER
from harness.kerberos import BROKER, HOME, SECONDS_MAX, Kdc, keytab_login
from harness.secure_cluster import SecureCluster, Security
from harness.session import Session, until_ready
from harness.waiting import until

# Far below the half minute for which the library waits for a KDC.
ANSWER_SECONDS = 10


@pytest.fixture
def kdc(tmp_path):
    kdc = Kdc(tmp_path / "kdc")
    yield kdc
    kdc.end()


def cluster_with(kdc, directory, kinds, toolbox, controller, of_all=None, of_controller=None):
    """Every listener with SASL has Kafka's default mechanism. The nodes' user has only the rights that it needs."""

    class Kerberos(Security):
        def __init__(self, directory):
            super().__init__(directory)
            self.of_all = {name: value for name, value in self.of_all.items() if "sasl." not in name} | {
                "sasl.kerberos.service.name": "kafka",
                "sasl.kerberos.principal.to.local.rules": "RULE:[2:$1](kafka)s/kafka/nodes/,DEFAULT",
                "listener.name.controller.gssapi.sasl.jaas.config": kdc.login(BROKER),
                **(of_all or {}),
            }
            self.of_brokers = self.of_all | {
                f"listener.name.{name}.gssapi.sasl.jaas.config": kdc.login(BROKER)
                for name in ("replication", "clients")
            }
            self.of_all |= of_controller or {}

        def properties(self, user, path, **further):
            login = {"sasl_jaas_config": kdc.login(f"{user}@{HOME}"), "sasl_kerberos_service_name": "kafka"}
            return super().properties(user, path, sasl_mechanism="GSSAPI", **login, **further)

    cluster = SecureCluster(directory, kinds, toolbox, Kerberos, controller)
    for node in cluster.nodes.values():
        node.before += kdc.before()
    return cluster


def replicate(cluster, topic):
    """Each broker leads one partition."""
    numbers = list(cluster.brokers)
    cluster.create_topic(topic, *(numbers[at:] + numbers[:at] for at in range(len(numbers))))

    def produce(index):
        """A broker that is silent for a second, while it replaces a refused ticket, is fenced."""
        with Session(cluster.await_preferred_leader(topic, index).address) as session:
            return session.produce(topic, small(b"copied"), partition=index)

    for index in range(len(numbers)):
        assert until_ready(partial(produce, index), {NOT_LEADER_OR_FOLLOWER}).error == 0
        until("all have the record", lambda at=index: all(b"copied" in cluster.log(it, topic, at) for it in numbers))


def test_nodes_of_both_kinds_replicate(kdc, controller_kind, cluster_toolbox, tmp_path):
    with cluster_with(kdc, tmp_path, ["kafka", "corelane", "corelane"], cluster_toolbox, controller_kind) as cluster:
        replicate(cluster.start(), "before")
        cluster.kill(3)
        cluster.repair()
        replicate(cluster, "after")
        line = [*kdc.before(), Corelane.binary, "topics", "describe", "after", *cluster.client_options()]
        described = subprocess.run(line, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
        assert described.returncode == 0 and "after" in described.stdout, described


def test_nodes_outlive_their_tickets_their_keys_and_the_kdc(kdc, cluster_toolbox, tmp_path):
    with cluster_with(kdc, tmp_path, ["corelane"] * 3, cluster_toolbox, "corelane") as cluster:
        replicate(cluster.start(), "first")

        # The nodes have tickets for the old key, which no keytab has any more. Sessions last 4 s.
        kdc.administer(HOME, "modprinc", "-maxlife", "8 seconds", BROKER)
        kdc.renew_key(BROKER, tmp_path / "next")
        os.replace(tmp_path / "next", kdc.keytab(BROKER))
        until("an old ticket is refused", lambda: "kvno 2" in cluster.controller.log_path.read_text())
        until("all brokers are unfenced", lambda: cluster.unfenced() == set(cluster.brokers))
        replicate(cluster, "new-key")

        with kdc.stopped(), ExitStack() as connections:
            for broker in cluster.brokers.values():
                until("the log names the KDC", lambda it=broker: "KDC" in it.log_path.read_text())
                # Connections go to the shards in turn.
                for _ in range(2 * broker.shards):
                    connection = connections.enter_context(Connection(broker.address, ANSWER_SECONDS))
                    assert connection.call("Metadata", 1, topics=None).topics
            # A clean stop would wait for the controller, as in Kafka.
            cluster.kill(3)
            cluster.spawn(cluster.brokers[3])
        cluster.brokers[3].wait_until_ready()
        cluster.repair()
        replicate(cluster, "last")


def test_a_refused_ticket_is_kept_while_the_kdc_is_down(kdc, cluster_toolbox, tmp_path):
    keytab = tmp_path / "controller.keytab"
    shutil.copy(kdc.keytab(BROKER), keytab)
    login = {"listener.name.controller.gssapi.sasl.jaas.config": keytab_login(BROKER, keytab)}
    with cluster_with(kdc, tmp_path, ["corelane"], cluster_toolbox, "corelane", of_controller=login) as cluster:
        (broker,) = cluster.start().brokers.values()
        kdc.end()
        keytab.unlink()
        until("the broker has tried to replace its ticket", lambda: "any KDC" in broker.log_path.read_text())
        shutil.copy(kdc.keytab(BROKER), keytab)
        # The broker may be fenced for a while. A change returns when the broker has fetched it.
        topic = {"name": "without-a-kdc", "assignments": [{"index": 0, "broker_ids": [broker.node_id]}]}
        until("the topic is created", lambda: cluster.change("CreateTopics", 7, topics=[topic]).topics[0].error == 0)


def test_an_expired_ticket_is_renewed_without_a_login(kdc, cluster_toolbox, tmp_path):
    kdc.keytab(BROKER)
    kdc.administer(HOME, "modprinc", "-maxlife", "8 seconds", BROKER)
    endless = {"connections.max.reauth.ms": 0}
    with cluster_with(kdc, tmp_path, ["corelane"], cluster_toolbox, "corelane", of_all=endless) as cluster:
        (broker,) = cluster.start().brokers.values()
        kdc.end()
        until("the ticket has expired", lambda: "not renewed, and has expired" in broker.log_path.read_text())
        known = len(kdc.log())
        kdc.start()
        until("the broker has a new ticket", lambda: f"{BROKER} for {BROKER}" in kdc.log()[known:])


def test_an_outdated_key_is_sent_once_and_a_new_keytab_repairs_the_node(kdc, cluster_toolbox, tmp_path):
    """Many KDCs lock an account after a few wrong keys."""
    outdated = kdc.keytab(BROKER)
    kdc.administer(HOME, "modprinc", "+requires_preauth", "-maxlife", "8 seconds", BROKER)
    present = shutil.copy(outdated, tmp_path / "controller.keytab")
    login = {"listener.name.controller.gssapi.sasl.jaas.config": keytab_login(BROKER, present)}
    with cluster_with(kdc, tmp_path, ["corelane"], cluster_toolbox, "corelane", of_controller=login) as cluster:
        ((number, broker),) = cluster.start().brokers.items()
        kdc.renew_key(BROKER, present)
        # The renewer has failed several times by then.
        until("the ticket has expired", lambda: "not renewed, and has expired" in broker.log_path.read_text())
        assert kdc.log().count("PREAUTH_FAILED") == 1

        cluster.kill(number)
        cluster.spawn(broker)
        until("the start has sent the key", lambda: kdc.log().count("PREAUTH_FAILED") > 1)
        os.replace(shutil.copy(present, tmp_path / "next"), outdated)
        broker.wait_until_ready()
        assert kdc.log().count("PREAUTH_FAILED") == 2
