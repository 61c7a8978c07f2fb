"""Only an authority in a trust store vouches for other certificates. Any other entry counts for itself alone."""

import os
import socket
import ssl
import subprocess
from pathlib import Path

import pytest
from test_oauth import start
from test_tls import TlsBroker, key_store

from harness.broker import Corelane, free_port
from harness.connection import Connection
from harness.waiting import until
from security.certificates import KEYS, PASSWORD, Authority, Identity, run, self_signed
from security.providers import KeyServer, Provider

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False
HOST = "subjectAltName=IP:127.0.0.1"
LEAF = f"basicConstraints=critical,CA:FALSE\n{HOST}"


def by_openssl(directory: Path, name: str, extensions: str, issuer: Identity | None = None) -> Identity:
    """`openssl x509 -req`, which also signs with a certificate that is no authority."""
    key, request, certificate = (directory / f"{name}.{suffix}" for suffix in ("key", "csr", "crt"))
    run("openssl", "req", *KEYS["ec"], "-nodes", "-subj", f"/CN={name}", "-keyout", key, "-out", request)
    (directory / "extensions").write_text(extensions)
    signer = ["-CA", issuer.certificate, "-CAkey", issuer.key, "-set_serial", 2] if issuer else ["-signkey", key]
    run("openssl", "x509", "-req", "-in", request, *signer, "-extfile", directory / "extensions", "-out", certificate)
    return Identity(key, certificate, issuer.certificate if issuer else certificate)


def by_keytool(directory: Path, name: str, *options: str) -> Identity:
    """`keytool -genkeypair`, whose certificate has no basic constraints unless `options` ask for them."""
    store, key, certificate = (directory / f"{name}.{suffix}" for suffix in ("p12", "key", "crt"))
    run("keytool", "-genkeypair", "-keyalg", "EC", "-alias", name, "-dname", f"CN={name}", "-keystore", store,
        "-storetype", "PKCS12", "-storepass", PASSWORD, *options)
    opened = ["openssl", "pkcs12", "-in", store, "-passin", f"pass:{PASSWORD}"]
    run(*opened, "-nocerts", "-nodes", "-out", key)
    run(*opened, "-nokeys", "-out", certificate)
    return Identity(key, certificate, certificate)


def issued_by(issuer: Identity) -> Identity:
    return by_openssl(issuer.key.parent, f"by-{issuer.key.stem}", LEAF, issuer)


def trusting(directory: Path, *entries: Identity) -> dict[str, object]:
    store = directory / "trusted.pem"
    store.write_text("".join(entry.certificate.read_text() for entry in entries))
    return {"ssl.client.auth": "required", "ssl.truststore.type": "PEM", "ssl.truststore.location": store}


def is_served(port: int, authority: Authority, client: Identity | None, version: ssl.TLSVersion) -> bool:
    context = ssl.create_default_context(cafile=str(authority.certificate))
    context.maximum_version = version
    if client:
        context.load_cert_chain(client.certificate, client.key)
    with Connection(f"127.0.0.1:{port}") as connection:
        try:
            connection.socket = context.wrap_socket(connection.socket, server_hostname="127.0.0.1")
            return connection.call("ApiVersions", 0).error == 0
        except (ssl.SSLError, ConnectionError, EOFError):
            return False


def gets_in(port: int, authority: Authority, client: Identity | None) -> bool:
    old, new = (is_served(port, authority, client, it) for it in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3))
    assert old == new, "both versions of TLS agree"
    return new


@pytest.fixture(scope="module")
def authority(tmp_path_factory) -> Authority:
    """Signs the brokers."""
    return Authority(tmp_path_factory.mktemp("certificates") / "ca")


def test_only_authorities_vouch_for_clients(brokers, broker_kind, authority, tmp_path):
    others = [
        by_openssl(tmp_path, "leaf", LEAF),
        by_openssl(tmp_path, "no-constraints", HOST),
        by_openssl(tmp_path, "signs-no-certificates", "basicConstraints=CA:TRUE\nkeyUsage=digitalSignature"),
        by_keytool(tmp_path, "keytool"),
        authority.issue("signed-by-a-stranger"),
    ]
    authorities = [
        self_signed(tmp_path, "req-x509"),
        by_openssl(tmp_path, "key-usage", "basicConstraints=CA:TRUE\nkeyUsage=digitalSignature,keyCertSign"),
        by_keytool(tmp_path, "keytool-ca", "-ext", "bc:c"),
    ]
    settings = key_store(authority.issue("broker")) | trusting(tmp_path, *others, *authorities)
    port = TlsBroker(brokers.create(broker_kind), settings).port
    for entry in others + authorities:
        assert gets_in(port, authority, entry), entry.key.stem
        assert gets_in(port, authority, issued_by(entry)) == (entry in authorities), entry.key.stem


def test_the_owner_of_a_key_in_a_trust_store_vouches_for_nobody(brokers, broker_kind, authority, tmp_path):
    """The key store serves as the trust store too, which then has no authority at all."""
    owner = by_keytool(tmp_path, "owner")
    port = TlsBroker(brokers.create(broker_kind), key_store(authority.issue("broker")) | {
        "ssl.client.auth": "required",
        "ssl.truststore.location": tmp_path / "owner.p12",
        "ssl.truststore.password": PASSWORD,
    }).port
    assert [gets_in(port, authority, client) for client in (owner, issued_by(owner), None)] == [True, False, False]


def test_a_trusted_broker_vouches_for_no_other(brokers, broker_kind, tmp_path):
    trusted = by_openssl(tmp_path, "trusted", LEAF)
    client = tmp_path / "client.properties"
    client.write_text("security.protocol=SSL\nssl.truststore.type=PEM\n"
                      f"ssl.truststore.location={trusted.certificate}\n")

    def list_topics(shown: Identity) -> subprocess.CompletedProcess[str]:
        to = ["--bootstrap-server", TlsBroker(brokers.create(broker_kind), key_store(shown)).address]
        command = [Corelane.binary, "topics", "list", *to, "--command-config", client]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    itself, other = list_topics(trusted), list_topics(issued_by(trusted))
    assert itself.returncode == 0, itself.stderr
    assert other.returncode != 0
    assert "its certificate is signed by a certificate that is no authority" in other.stderr


def test_a_trusted_server_of_token_keys_vouches_for_no_other(brokers, broker_kind, tmp_path):
    provider, trusted = Provider(tmp_path / "provider"), by_openssl(tmp_path, "trusted", LEAF)
    options = f'ssl.truststore.location="{trusted.certificate}" ssl.truststore.type="PEM"'
    itself, other = KeyServer(provider, trusted), KeyServer(provider, issued_by(trusted))
    try:
        start(brokers.create(broker_kind), itself.url, tmp_path, options)
        with pytest.raises(AssertionError, match=r"the keys at https://.* cannot be used: .*signed by nobody"):
            start(brokers.create(broker_kind), other.url, tmp_path, options,
                  sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms=0)
    finally:
        itself.close()
        other.close()


@pytest.mark.parametrize(("variables", "serves_strangers"), [
    ({}, False),
    ({"KAFKA_TLS_CLIENT_AUTH": "none", "KAFKA_TLS_SECURE_CLIENT_AUTH": "required"}, False),
    ({"KAFKA_TLS_CLIENT_AUTH_FILE": "client-auth"}, True),
])
def test_clients_need_certificates_as_in_bitnamis_image(variables, serves_strangers, authority, tmp_path):
    port = free_port()
    (tmp_path / "client-auth").write_text("requested\n")
    variables = variables | {
        "KAFKA_CFG_LISTENERS": f"SECURE://127.0.0.1:{port}",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "SECURE:SSL",
        "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "SECURE",
        "KAFKA_CFG_LOG_DIRS": str(tmp_path / "data"),
        "KAFKA_CFG_SSL_KEYSTORE_LOCATION": str(authority.issue("broker").pem),
        "KAFKA_CFG_SSL_TRUSTSTORE_LOCATION": str(authority.certificate),
    }
    command = [Corelane.binary, "start", "--from-environment", "--cores", str(min(os.sched_getaffinity(0)))]
    with subprocess.Popen(command, env=variables, cwd=tmp_path) as broker:
        try:
            until("the broker listens", lambda: socket.create_connection(("127.0.0.1", port)).close() is None)
            assert gets_in(port, authority, authority.issue("alice"))
            assert gets_in(port, authority, None) == serves_strangers
        finally:
            broker.kill()
