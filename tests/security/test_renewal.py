"""Certificates and trust stores are renewed while clients work, by the line that people know from Kafka."""

import json
import shutil
import socket
import ssl
import threading
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness.batch import small
from harness.broker import free_port
from harness.cluster import Cluster
from harness.session import Session
from harness.topics import create_topic
from harness.waiting import until
from security.certificates import Authority, Identity
from security.test_tls import SECONDS, TlsBroker, first_error, key_store, librdkafka, lists_topics

pytestmark = pytest.mark.in_turn

SUBJECT, HOSTS = "/O=x/CN=broker", "IP:127.0.0.1,DNS:broker.example.org"
LOCATION = "listener.name.ssl.ssl.keystore.location"


@pytest.fixture
def authority(tmp_path) -> Authority:
    return Authority(tmp_path / "ca")


class Renewals:
    """A broker whose listener SSL has its key in a file, and what an administrator does about it."""

    def __init__(self, tls: TlsBroker | SimpleNamespace, toolbox, path):
        self.tls, self.toolbox, self.path = tls, toolbox, path

    def alter(self, setting: str, value: object = None, entity: tuple[str, ...] = ("--entity-name", "1")) -> str:
        """What kafka-configs says against it; nothing if it is done."""
        added = f"{setting}={self.path if value is None else value}"
        status, out, err = self.toolbox.run(
            "kafka-configs", "--bootstrap-server", self.tls.broker.address, "--entity-type", "brokers", *entity,
            "--alter", "--add-config", added)
        assert (status == 0) == ("Completed updating" in out), out + err
        return "" if status == 0 else out + err


def shown(address: str) -> bytes:
    """The certificate that a new client meets, in DER."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    host, port = address.split(":")
    with (
        socket.create_connection((host, int(port)), SECONDS) as plain,
        context.wrap_socket(plain) as encrypted,
    ):
        return encrypted.getpeercert(binary_form=True)


def der(identity: Identity) -> bytes:
    return ssl.PEM_cert_to_DER_cert(identity.certificate.read_text())


@pytest.fixture
def renewals(brokers, broker_kind, authority, toolbox, tmp_path) -> Renewals:
    first = authority.issue("first", SUBJECT, hosts=HOSTS)
    path = shutil.copy(first.pem, tmp_path / "broker.pem")
    tls = TlsBroker(brokers.create(broker_kind), key_store(first) | {"ssl.keystore.location": path})
    assert shown(tls.address) == der(first)
    return Renewals(tls, toolbox, path)


class Load:
    """A producer that sends until it is told to stop."""

    def __init__(self, settings: dict[str, object], topic: str):
        self.connects, self.failed, self.sent = 0, [], 0
        self._topic, self._ends = topic, threading.Event()
        noted = {"statistics.interval.ms": 100, "stats_cb": self._note, "error_cb": self.failed.append}
        self._producer = Producer({**settings, **noted, "linger.ms": 1})
        self._thread = threading.Thread(target=self._run)

    def _note(self, text: str) -> None:
        brokers = json.loads(text)["brokers"].values()
        self.connects = max(self.connects, sum(broker["connects"] for broker in brokers))

    def _run(self) -> None:
        while not self._ends.wait(0.001):
            self._producer.produce(self._topic, b"%d" % self.sent, partition=0)
            self.sent += 1
            self._producer.poll(0)
        assert self._producer.flush(SECONDS) == 0
        del self._producer

    def __enter__(self) -> Load:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        self._thread.join()


def test_a_renewed_certificate_is_there_and_nobody_is_disconnected(renewals, authority, topic):
    tls = renewals.tls
    create_topic(tls.broker, topic)
    settings = librdkafka(tls.address, authority)
    context = ssl.create_default_context(cafile=str(authority.certificate))
    with Load(settings, topic) as load, Session(tls.address) as session:
        session.socket = context.wrap_socket(session.socket, server_hostname="127.0.0.1")
        create_topic(tls.broker, f"{topic}-own")
        assert session.produce(f"{topic}-own", small(b"before")).error == 0
        until("the load runs", lambda: load.sent > 100 and load.connects)
        connects = load.connects
        for number in range(3):
            renewed = authority.issue(f"renewed-{number}", SUBJECT, hosts=HOSTS)
            shutil.copy(renewed.pem, renewals.path)
            assert renewals.alter(LOCATION) == ""
            until("new clients meet it", lambda new=renewed: shown(tls.address) == der(new))
            assert session.produce(f"{topic}-own", small(b"after")).error == 0
        sent = load.sent
        until("the load goes on", lambda: load.sent > sent + 300)
        assert (load.connects, load.failed) == (connects, [])
    consumer = Consumer({**settings, "group.id": topic})
    consumer.assign([TopicPartition(topic, 0, 0)])
    try:
        messages = consumer.consume(load.sent, SECONDS)
        assert [message.value() for message in messages] == [b"%d" % number for number in range(load.sent)]
    finally:
        consumer.close()


def test_a_store_that_clients_would_not_take_for_the_same_broker_is_refused(renewals, authority, tmp_path):
    tls = renewals.tls
    present = shown(tls.address)
    other_subject = authority.issue("other", "/CN=other", hosts=HOSTS).pem
    fewer_hosts = authority.issue("fewer", SUBJECT).pem
    broken = tmp_path / "broken.pem"
    broken.write_text("nothing")
    for setting, value, said in [
        (LOCATION, other_subject, "subject of the certificate is CN=other"),
        (LOCATION, fewer_hosts, "lacks DNS:broker.example.org"),
        (LOCATION, broken, "broken.pem"),
        (LOCATION, tmp_path / "missing.pem", "missing.pem"),
        ("listener.name.ssl.ssl.truststore.location", authority.certificate, "Cannot add"),
        ("ssl.keystore.location", other_subject, "only per-listener using the listener prefix"),
    ]:
        refusal = renewals.alter(setting, value)
        assert "InvalidRequestException" in refusal, (setting, refusal)
        assert tls.broker.is_reference or said in refusal, refusal
    refusal = renewals.alter(LOCATION, entity=("--entity-default",))
    assert "Cannot update these configs at default cluster level" in refusal
    if not tls.broker.is_reference:
        # Kafka stores what never acts.
        assert "set it in its file and restart" in renewals.alter("listener.name.ssl.ssl.client.auth", "required")
        shutil.copy(other_subject, renewals.path)
        assert "subject of the certificate is CN=other" in renewals.alter(LOCATION)
    assert shown(tls.address) == present


def test_another_file_counts_after_a_restart_too(renewals, authority):
    tls = renewals.tls
    renewed = authority.issue("elsewhere", SUBJECT, hosts=HOSTS)
    assert renewals.alter(LOCATION, renewed.pem) == ""
    until("the new certificate", lambda: shown(tls.address) == der(renewed))
    tls.broker.stop()
    tls.broker.start()
    until("the new certificate after a restart", lambda: shown(tls.address) == der(renewed))


def test_a_renewed_trust_store_lets_other_clients_in(brokers, broker_kind, authority, toolbox, tmp_path):
    newcomer = Authority(tmp_path / "newcomer", "Newcomer")
    path = shutil.copy(authority.certificate, tmp_path / "trusted.pem")
    settings = {"ssl.client.auth": "required", "ssl.truststore.type": "PEM", "ssl.truststore.location": path}
    tls = TlsBroker(brokers.create(broker_kind), key_store(authority.issue("strict")) | settings)
    renewals = Renewals(tls, toolbox, path)

    def client(issuer: Authority) -> dict[str, object]:
        shows = issuer.issue("client")
        return librdkafka(tls.address, authority) | {
            "ssl.certificate.location": str(shows.certificate), "ssl.key.location": str(shows.key)}

    old, new = client(authority), client(newcomer)
    assert lists_topics(old)
    assert "alert" in first_error(new)
    shutil.copy(newcomer.certificate, path)
    assert renewals.alter("listener.name.ssl.ssl.truststore.location") == ""
    until("the new authority is trusted", lambda: lists_topics(new))
    assert "alert" in first_error(old)


@pytest.mark.cluster
@pytest.mark.full_only
@pytest.mark.only_on("corelane-2", reason="one broker of a cluster is enough")
def test_a_broker_of_a_cluster_renews_its_certificate(broker_kind, controller_kind, authority, toolbox, tmp_path):
    cluster = Cluster(tmp_path / "cluster", ["corelane"], toolbox, controller=controller_kind)
    broker = cluster.brokers[1]
    first = authority.issue("first", SUBJECT, hosts=HOSTS)
    path = shutil.copy(first.pem, tmp_path / "broker.pem")
    address = f"127.0.0.1:{free_port()}"
    for name in ("listeners", "advertised.listeners"):
        broker.settings[name] = f"{broker.settings[name]},SSL://{address}"
    broker.settings["listener.security.protocol.map"] = f"{broker.settings['listener.security.protocol.map']},SSL:SSL"
    broker.settings |= key_store(first) | {"ssl.keystore.location": path}
    renewals = Renewals(SimpleNamespace(broker=broker, address=address), toolbox, path)
    with cluster:
        cluster.start()
        assert shown(address) == der(first)
        renewed = authority.issue("renewed", SUBJECT, hosts=HOSTS)
        shutil.copy(renewed.pem, path)
        assert renewals.alter(LOCATION) == ""
        until("the new certificate", lambda: shown(address) == der(renewed))
        assert "subject" in renewals.alter(LOCATION, authority.issue("other", hosts=HOSTS).pem)
