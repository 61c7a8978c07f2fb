"""Clients log in by tokens that an identity provider has signed (OAUTHBEARER)."""

import json
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from kafka.net.sasl.oauth import AbstractTokenProvider
from logins import MODULES, SecureBroker, listeners

from harness.broker import Broker, free_port
from harness.connection import Connection
from harness.toolbox import in_own_vm
from harness.topics import create_topic
from kafka import KafkaAdminClient
from security.certificates import PASSWORD, Authority
from security.providers import AUDIENCE, ISSUER, KeyServer, Provider

pytestmark = pytest.mark.in_turn

SECONDS = 30
MODULE = f"{MODULES}.oauthbearer.OAuthBearerLoginModule required"
# Java opens no other URL, a file's neither.
ALLOWED = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="
OF_EXTERNAL = "listener.name.external.oauthbearer"
VALIDATOR = f"{MODULES}.oauthbearer.OAuthBearerValidatorCallbackHandler"


def start(broker: Broker, url: str, folder: Path, options: str = "", **further: object) -> SecureBroker:
    """`options` are those of the login module."""
    port = free_port()
    broker.settings |= listeners(broker, port) | {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        f"{OF_EXTERNAL}.sasl.jaas.config": f"{MODULE} {options};",
        f"{OF_EXTERNAL}.sasl.server.callback.handler.class": VALIDATOR,
        "sasl.oauthbearer.jwks.endpoint.url": url,
        "sasl.oauthbearer.expected.issuer": ISSUER,
        "sasl.oauthbearer.expected.audience": AUDIENCE,
        "corelane.oauthbearer.allowed.urls": url,
    } | {name.replace("_", "."): value for name, value in further.items()}
    if broker.is_reference:
        broker.before = ["env", f"JDK_JAVA_OPTIONS={ALLOWED}{url}"]
        broker.settings = {name: value for name, value in broker.settings.items() if not name.startswith("corelane")}
    broker.start()
    return SecureBroker(broker, f"127.0.0.1:{port}", folder)


@pytest.fixture(scope="module")
def provider(tmp_path_factory) -> Provider:
    return Provider(tmp_path_factory.mktemp("provider"))


@pytest.fixture(scope="module")
def key_server(provider):
    server = KeyServer(provider)
    yield server
    server.close()


@pytest.fixture(scope="module")
def secure(module_brokers, broker_kind, key_server, tmp_path_factory) -> SecureBroker:
    """One for each kind, whose keys come by HTTP."""
    if broker_kind not in module_brokers.shared:
        broker = module_brokers.create(broker_kind)
        module_brokers.shared[broker_kind] = start(broker, key_server.url, tmp_path_factory.mktemp("clients"))
    return module_brokers.shared[broker_kind]


def say(connection: Connection, token: str, before: str = "n,,"):
    """The first round of a login."""
    assert connection.call("SaslHandshake", 1, mechanism="OAUTHBEARER").error == 0
    message = f"{before}\x01auth=Bearer {token}\x01\x01".encode()
    return connection.call("SaslAuthenticate", 2, auth_bytes=message)


def gets_in(address: str, token: str) -> bool:
    with Connection(address) as connection:
        answer = say(connection, token)
        assert answer.error == 0
        return answer.auth_bytes == b""


def librdkafka(address: str, provider: Provider, seconds: float = 600) -> dict[str, object]:
    def fetch(_: str) -> tuple[str, float]:
        return provider.token(seconds=seconds), int(time.time()) + seconds

    return {"bootstrap.servers": address, "security.protocol": "sasl_plaintext", "sasl.mechanisms": "OAUTHBEARER",
            "oauth_cb": fetch}


def test_a_java_client_logs_in_by_a_token_in_a_file(secure, provider, tmp_path, monkeypatch):
    token = tmp_path / "token"
    url = f"file://{token}"
    client = tmp_path / "client.properties"
    client.write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.jaas.config={MODULE};\n"
        f"sasl.login.callback.handler.class={MODULES}.oauthbearer.OAuthBearerLoginCallbackHandler\n"
        f"sasl.oauthbearer.token.endpoint.url={url}\n")
    monkeypatch.setenv("JDK_JAVA_OPTIONS", f"{ALLOWED}{url}")
    listing = ("kafka-topics", "--bootstrap-server", secure.address, "--command-config", client, "--list")
    token.write_text(provider.token())
    status, out, err = in_own_vm(*listing)
    assert status == 0, out + err
    token.write_text(provider.token(aud="billing"))
    status, out, err = in_own_vm(*listing)
    assert status == 1 and 'SaslAuthenticationException: {"status":"invalid_token"}' in out + err, out + err


def test_librdkafka_goes_on_after_its_token_has_ended(secure, provider, topic):
    create_topic(secure.broker, topic)
    failed = []
    producer = Producer(librdkafka(secure.address, provider, seconds=6))
    ends = time.monotonic() + 8
    sent = 0
    while time.monotonic() < ends:
        producer.produce(topic, b"%d" % sent, on_delivery=lambda error, _: error and failed.append(error))
        producer.poll(0.05)
        sent += 1
    assert producer.flush(SECONDS) == 0
    assert (failed, sent > 50) == ([], True)


def test_kafka_python_logs_in(secure, provider):
    class Token(AbstractTokenProvider):
        def token(self) -> str:
            return provider.token()

    client = KafkaAdminClient(bootstrap_servers=secure.address, security_protocol="SASL_PLAINTEXT",
                              sasl_mechanism="OAUTHBEARER", sasl_oauth_token_provider=Token())
    try:
        assert isinstance(client.list_topics(), list)
    finally:
        client.close()


def test_forged_tokens_are_refused_in_two_rounds(secure, provider):
    assert gets_in(secure.address, provider.token())
    for what, token in provider.forged().items():
        with Connection(secure.address) as connection:
            answer = say(connection, token)
            assert (answer.error, json.loads(answer.auth_bytes)) == (0, {"status": "invalid_token"}), what
            answer = connection.call("SaslAuthenticate", 2, auth_bytes=b"\x01")
            assert (answer.error, answer.error_message) == (58, '{"status":"invalid_token"}'), what
            connection.expect_close()


def test_a_client_acts_as_the_token_says(secure, provider):
    with Connection(secure.address) as connection:
        assert say(connection, provider.token("alice"), "n,a=alice,").error == 0
    with Connection(secure.address) as connection:
        answer = say(connection, provider.token("alice"), "n,a=admin,")
        assert answer.error == 58
        assert "different from the token's principal name" in answer.error_message


@pytest.mark.alone
def test_a_session_ends_with_its_token(secure, provider):
    with Connection(secure.address) as connection:
        answer = say(connection, provider.token(seconds=2))
        assert 0 < answer.session_lifetime_ms <= 2_000
        assert connection.call("Metadata", 1, topics=[]).brokers
        time.sleep(2.1)
        connection.send("Metadata", 1, topics=[])
        connection.expect_close()
    with Connection(secure.address) as connection:
        # Only the allowance for clocks that differ lets it in.
        assert say(connection, provider.token(seconds=-5, iat=1)).session_lifetime_ms == 0
        time.sleep(0.01)
        connection.send("Metadata", 1, topics=[])
        connection.expect_close()


def test_tokens_by_a_new_key_count_at_once(secure, provider):
    provider.add_key(f"new-{secure.broker.kind}")
    token = provider.token(key=f"new-{secure.broker.kind}")
    deadline = time.monotonic() + SECONDS
    attempts = 1
    while not gets_in(secure.address, token):
        # Somebody may have asked for another key just before. Kafka refuses the first token in any case.
        assert time.monotonic() < deadline
        time.sleep(0.2)
        attempts += 1
    assert attempts == 1 or secure.broker.is_reference or attempts < 30


def test_keys_come_from_a_file_and_change_with_it(brokers, broker_kind, provider, tmp_path):
    file = tmp_path / "keys.json"
    file.write_bytes(provider.document())
    secure = start(brokers.create(broker_kind), f"file://{file}", tmp_path)
    assert gets_in(secure.address, provider.token())
    other = Provider(tmp_path / "other")
    other.add_key("second")
    assert not gets_in(secure.address, other.token(key="second"))
    file.write_bytes(other.document())
    deadline = time.monotonic() + SECONDS
    while not gets_in(secure.address, other.token(key="second")):
        assert time.monotonic() < deadline
        time.sleep(0.2)
    assert not gets_in(secure.address, provider.token())


def test_keys_come_by_https_from_a_server_that_is_trusted(brokers, broker_kind, provider, tmp_path):
    authority = Authority(tmp_path / "ca")
    server = KeyServer(provider, authority.issue("idp"))
    store = authority.trust_store("PKCS12")
    # Kafka wants to know who the broker itself is as soon as there is an option.
    options = (f'unsecuredLoginStringClaim_sub="admin" ssl.truststore.location="{store}" '
               f'ssl.truststore.password="{PASSWORD}" ssl.truststore.type="PKCS12"')
    try:
        secure = start(brokers.create(broker_kind), server.url, tmp_path, options)
        assert AdminClient(librdkafka(secure.address, provider)).list_topics(timeout=SECONDS).brokers
        if not secure.broker.is_reference:
            broker = brokers.create(broker_kind)
            with pytest.raises(AssertionError, match=r"the keys at https://.* cannot be used: .*signed by nobody"):
                start(broker, server.url, tmp_path, sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms=0)
    finally:
        server.close()


def test_unsigned_tokens_count_behind_a_setting_of_their_own(brokers, broker_kind, tmp_path):
    """For tests. This is what Kafka does if nobody names a validator."""
    broker, port = brokers.create(broker_kind), free_port()
    broker.settings |= listeners(broker, port) | {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        f"{OF_EXTERNAL}.sasl.jaas.config": f"{MODULE};",
    }
    if not broker.is_reference:
        broker.settings["corelane.oauthbearer.unsigned.tokens"] = "true"
    broker.start()
    client = tmp_path / "client.properties"
    client.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
                      f'sasl.jaas.config={MODULE} unsecuredLoginStringClaim_sub="alice";\n')
    status, out, err = in_own_vm("kafka-topics", "--bootstrap-server", f"127.0.0.1:{port}", "--command-config", client,
                                 "--list")
    assert status == 0, out + err
