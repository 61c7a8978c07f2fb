"""TLS as clients see it: the same on Corelane and on Apache Kafka."""

import re
import socket
import ssl
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness.broker import Broker, free_port
from harness.connection import Connection
from harness.topics import create_topic
from security.certificates import PASSWORD, Authority, Identity, self_signed

pytestmark = pytest.mark.in_turn

SECONDS = 30


class TlsBroker:
    """A broker with a plain listener, and one with TLS that `settings` describe."""

    def __init__(self, broker: Broker, settings: dict[str, object], protocol: str = "SSL"):
        self.broker = broker
        self.port = free_port()
        listeners = f"PLAINTEXT://127.0.0.1:{broker.port},{protocol}://127.0.0.1:{self.port}"
        controller = f",CONTROLLER://127.0.0.1:{broker.controller_port}" if broker.is_reference else ""
        broker.settings |= {
            "listeners": listeners + controller,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,{protocol}:{protocol},CONTROLLER:PLAINTEXT",
            **settings,
        }
        broker.start()

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"


def key_store(identity: Identity) -> dict[str, object]:
    # Kafka takes no key in the form of OpenSSL 1, and today's openssl writes the other one.
    return {"ssl.keystore.type": "PEM", "ssl.keystore.location": identity.pem}


@pytest.fixture(scope="module")
def authority(tmp_path_factory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certificates") / "ca")


@pytest.fixture(scope="module")
def tls(module_brokers, broker_kind, authority) -> TlsBroker:
    """A broker whose clients need no certificate. The module's tests share it."""
    if broker_kind not in module_brokers.shared:
        broker = module_brokers.create(broker_kind)
        module_brokers.shared[broker_kind] = broker
        broker.tls = TlsBroker(broker, key_store(authority.issue(f"broker-{broker_kind}", kind="rsa")))
    return module_brokers.shared[broker_kind].tls


def librdkafka(address: str, authority: Authority, **further: object) -> dict[str, object]:
    return {
        "bootstrap.servers": address,
        "security.protocol": "ssl",
        "ssl.ca.location": str(authority.certificate),
        **{name.replace("_", "."): value for name, value in further.items()},
    }


def java(directory: Path, authority: Authority, client: Identity | None = None, **further: object) -> Path:
    """Settings of a Java client in a file."""
    settings = {"security.protocol": "SSL", "ssl.truststore.type": "PEM",
                "ssl.truststore.location": authority.certificate, "request.timeout.ms": 15_000,
                "default.api.timeout.ms": 15_000}
    if client:
        settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": client.pem}
    settings |= {name.replace("_", "."): value for name, value in further.items()}
    path = directory / "client.properties"
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return path


def first_error(settings: dict[str, object]) -> str:
    """What librdkafka says when it cannot connect."""
    errors: list[str] = []
    client = AdminClient({**settings, "error_cb": lambda error: errors.append(str(error)), "log_level": 0})
    with pytest.raises(KafkaException):
        client.list_topics(timeout=3)
    client.poll(1)
    assert errors
    return errors[0]


def test_kafkas_console_tools_write_and_read(tls, authority, toolbox, tmp_path):
    client = java(tmp_path, authority)
    to = ["--bootstrap-server", tls.address, "--topic", "console", "--command-config", client]
    status, out, err = toolbox.run("kafka-console-producer", *to, typed="one\ntwo\n")
    assert status == 0, out + err
    status, out, err = toolbox.run("kafka-console-consumer", *to, "--from-beginning", "--max-messages", "2")
    assert (status, sorted(out.split())) == (0, ["one", "two"]), err


def test_kcat_lists_the_broker_under_its_tls_address(tls, authority):
    options = ["-X", "security.protocol=ssl", "-X", f"ssl.ca.location={authority.certificate}"]
    listed = subprocess.run(["kcat", "-b", tls.address, *options, "-L"], capture_output=True, text=True,
                            timeout=SECONDS, check=True).stdout
    assert f"at {tls.address}" in listed


def test_large_records_come_back_whole(tls, authority):
    """They are more than a record of TLS, a send and a receive take, and plain listeners send them from their files."""
    topic = "large"
    create_topic(tls.broker, topic, max_message_bytes=8_000_000)
    values = [bytes([number]) * size for number, size in enumerate([3_000_000, 1, 16_384, 900_000, 5_000_001, 70_000])]
    settings = librdkafka(tls.address, authority)
    producer = Producer({**settings, "message.max.bytes": 8_000_000, "linger.ms": 0})
    for value in values:
        producer.produce(topic, value, partition=0)
    assert producer.flush(SECONDS) == 0
    consumer = Consumer({**settings, "group.id": "none", "fetch.message.max.bytes": 8_000_000})
    consumer.assign([TopicPartition(topic, 0, 0)])
    messages = [consumer.poll(SECONDS) for _ in values]
    consumer.close()
    assert [message.value() for message in messages] == values


@pytest.mark.parametrize(("version", "cipher"), [
    ("-tls1_2", "ECDHE-RSA-AES256-GCM-SHA384"),
    ("-tls1_2", "ECDHE-RSA-CHACHA20-POLY1305"),
    ("-tls1_3", "TLS_AES_128_GCM_SHA256"),
])
def test_openssl_connects_with(tls, authority, version, cipher):
    ciphers = "-ciphersuites" if version == "-tls1_3" else "-cipher"
    said = subprocess.run(
        ["openssl", "s_client", "-connect", tls.address, "-CAfile", authority.certificate, "-verify_return_error",
         "-verify_ip", "127.0.0.1", version, ciphers, cipher],
        input="", capture_output=True, text=True, timeout=SECONDS, check=False)
    assert f"Cipher is {cipher}" in said.stdout, said.stdout + said.stderr
    assert "Verify return code: 0 (ok)" in said.stdout


def test_old_versions_are_refused(tls):
    said = subprocess.run(["openssl", "s_client", "-connect", tls.address, "-tls1_1", "-cipher", "ALL:@SECLEVEL=0"],
                          input="", capture_output=True, text=True, timeout=SECONDS, check=False)
    assert "Cipher is (NONE)" in said.stdout
    assert "alert" in said.stderr


def test_clients_that_do_not_trust_the_broker_say_so(tls, tmp_path, toolbox):
    stranger = Authority(tmp_path / "stranger", "Another CA")
    assert "certificate verify failed" in first_error(librdkafka(tls.address, stranger))
    status, out, err = toolbox.run("kafka-topics", "--bootstrap-server", tls.address, "--list", "--command-config",
                                   java(tmp_path, stranger))
    assert status != 0
    assert "SslAuthenticationException" in out + err


def test_a_certificate_for_another_host_is_refused_by_clients(brokers, broker_kind, authority, toolbox, tmp_path):
    tls = TlsBroker(brokers.create(broker_kind), key_store(authority.issue("elsewhere", hosts="DNS:example.org")))
    assert "certificate verify failed" in first_error(librdkafka(tls.address, authority))
    status, out, err = toolbox.run("kafka-topics", "--bootstrap-server", tls.address, "--list", "--command-config",
                                   java(tmp_path, authority))
    assert status != 0
    assert "SslAuthenticationException" in out + err
    status, out, err = toolbox.run(
        "kafka-topics", "--bootstrap-server", tls.address, "--list", "--command-config",
        java(tmp_path, authority, ssl_endpoint_identification_algorithm=""))
    assert status == 0, out + err


def test_a_client_without_tls_is_disconnected(tls):
    with Connection(tls.address) as connection:
        connection.send("ApiVersions", 0)
        if tls.broker.is_reference:
            # Kafka sends an alert, which Java's clients take for an answer of 352 MB.
            assert connection.socket.recv(1) == b"\x15"
        else:
            connection.expect_close()
    # One that says nothing keeps nobody else from connecting.
    with socket.create_connection(("127.0.0.1", tls.port)), Connection(tls.broker.address) as connection:
        assert connection.call("ApiVersions", 0).error == 0


def test_a_client_with_tls_on_a_plain_listener_is_disconnected(tls, authority):
    assert re.search("eof|Disconnected|SSL", first_error(librdkafka(tls.broker.address, authority)))


def lists_topics(settings: dict[str, object]) -> bool:
    return bool(AdminClient(settings).list_topics(timeout=SECONDS).brokers)


def test_clients_show_their_certificates(brokers, broker_kind, authority, toolbox, tmp_path):
    tls = TlsBroker(brokers.create(broker_kind), key_store(authority.issue("strict")) | {
        "ssl.client.auth": "required",
        "ssl.truststore.type": "PKCS12",
        "ssl.truststore.location": authority.trust_store("PKCS12"),
        "ssl.truststore.password": PASSWORD,
        # They let nobody in whose name is written in another way. A backslash stands before the plus sign.
        "ssl.principal.mapping.rules":
            "RULE:^CN=alice,OU=ops.[+]x,O=Zo.,C=DE$/alice/,RULE:^1.2.840.113549.1.9.1=#16[0-9a-f]+,CN=eve$/eve/",
    })
    by_librdkafka = librdkafka(tls.address, authority)

    def shows(client: Identity) -> dict[str, object]:
        return {**by_librdkafka, "ssl.certificate.location": str(client.certificate),
                "ssl.key.location": str(client.key)}

    alice = authority.issue("alice", "/C=DE/O=Zoë/OU=ops\\+x/CN=alice")
    assert lists_topics(shows(alice))
    assert lists_topics(shows(authority.issue("eve", "/CN=eve/emailAddress=eve@example.org")))
    first_error(shows(authority.issue("bob")))
    # Kafka says less.
    assert re.search("certificate (expired|unknown)", first_error(shows(authority.issue_expired("old"))))
    assert "alert" in first_error(by_librdkafka)
    assert "alert" in first_error(shows(Authority(tmp_path / "other", "Another CA").issue("alice")))

    # Java's clients must learn it too, or they would try again and again.
    listing = ["kafka-topics", "--bootstrap-server", tls.address, "--list", "--command-config"]
    status, out, err = toolbox.run(*listing, java(tmp_path, authority))
    assert status != 0
    assert "SslAuthenticationException" in out + err
    status, out, err = toolbox.run(*listing, java(tmp_path, authority, ssl_enabled_protocols="TLSv1.2"))
    assert status != 0
    assert "SslAuthenticationException" in out + err
    status, out, err = toolbox.run(*listing, java(tmp_path, authority, alice))
    assert status == 0, out + err


def test_a_certificate_may_be_requested_and_trusted_by_itself(brokers, broker_kind, authority, tmp_path):
    own, other = self_signed(tmp_path, "own"), self_signed(tmp_path, "other")
    tls = TlsBroker(brokers.create(broker_kind), key_store(authority.issue("friendly")) | {
        "ssl.client.auth": "requested",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": own.certificate,
    })
    settings = librdkafka(tls.address, authority)
    assert lists_topics(settings)
    own_settings = {"ssl.certificate.location": str(own.certificate), "ssl.key.location": str(own.key)}
    assert lists_topics(settings | own_settings)
    # librdkafka shows no certificate that the broker does not ask for.
    context = ssl.create_default_context(cafile=str(authority.certificate))
    context.load_cert_chain(other.certificate, other.key)
    with (
        socket.create_connection(("127.0.0.1", tls.port), SECONDS) as plain,
        pytest.raises(ssl.SSLError, match="alert"),
        context.wrap_socket(plain, server_hostname="127.0.0.1") as encrypted,
    ):
        # In TLS 1.3 a client has sent its first request before it can know.
        encrypted.sendall(bytes(100))
        encrypted.recv(1)


def test_clients_log_in_through_tls(brokers, broker_kind, authority, toolbox, tmp_path):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    tls = TlsBroker(brokers.create(broker_kind), key_store(authority.issue("login")) | {
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{module} user_alice="right";',
        # Without the listener's prefix it does not count where clients log in.
        "ssl.client.auth": "required",
    }, "SASL_SSL")
    login = {"security.protocol": "sasl_ssl", "sasl.mechanism": "PLAIN", "sasl.username": "alice"}
    settings = librdkafka(tls.address, authority) | login
    assert lists_topics(settings | {"sasl.password": "right"})
    assert "Authentication failed" in first_error(settings | {"sasl.password": "wrong"})
    for password, said in [("right", ""), ("wrong", "SaslAuthenticationException")]:
        jaas = f'{module} username="alice" password="{password}";'
        client = java(tmp_path, authority, security_protocol="SASL_SSL", sasl_mechanism="PLAIN", sasl_jaas_config=jaas)
        status, out, err = toolbox.run("kafka-topics", "--bootstrap-server", tls.address, "--list",
                                       "--command-config", client)
        assert (status != 0) == bool(said), out + err
        assert said in out + err


@pytest.mark.full_only
def test_each_step_of_a_handshake_has_its_own_time(tls, authority):
    """Java's consumer takes a step only inside poll(). Two pauses exceed TLS_HANDSHAKE_MS_MAX."""
    context = ssl.create_default_context(cafile=str(authority.certificate))
    # In this version the broker sends the last message.
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    incoming = ssl.MemoryBIO()
    outgoing = ssl.MemoryBIO()
    client = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    with socket.create_connection(("127.0.0.1", tls.port), SECONDS) as plain:
        while True:
            with suppress(ssl.SSLWantReadError):
                client.do_handshake()
                break
            if outgoing.pending:
                time.sleep(6)
                plain.sendall(outgoing.read())
            assert incoming.write(plain.recv(1 << 16)), "the broker has closed the connection"
