"""Certificates as users make them: version 1, keytool's EC keys, and the forms that are refused with a remedy."""

import re
import ssl
import subprocess
from pathlib import Path

import pytest
from test_tls import TlsBroker, key_store
from test_tls_stores import start
from test_trust_stores import gets_in, trusting

from harness.broker import Corelane, free_port
from harness.paths import KAFKA
from harness.waiting import until
from security import recipes
from security.certificates import KEYS, PASSWORD, Authority, Identity, run
from security.recipes import issue, root

pytestmark = pytest.mark.in_turn

ASKS_KAFKA = False
P521 = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-521"]
LEAF = "basicConstraints=CA:FALSE"
NOBODY = "signed by nobody in the trust store"


def properties(path: Path, settings: dict[str, object]) -> Path:
    path.write_text("".join(f"{name}={value}\n" for name, value in {"security.protocol": "SSL", **settings}.items()))
    return path


def at_localhost(broker, settings: dict[str, object]) -> str:
    """A CN names a host, and never an address."""
    port = free_port()
    listeners = f"PLAINTEXT://127.0.0.1:{broker.port},SSL://localhost:{port}"
    TlsBroker(broker, settings | {"listeners": listeners, "advertised.listeners": listeners})
    return f"localhost:{port}"


def refusal_by_command(address: str, folder: Path, settings: dict[str, object]) -> str:
    """Empty if the command line accepts the broker."""
    file = properties(folder / "client.properties", settings)
    command = [Corelane.binary, "topics", "list", "-b", address, "--command-config", file]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    return f"refused: {done.stderr}" if done.returncode else ""


def refusal_at_start(folder: Path, settings: dict[str, object]) -> str:
    done = subprocess.run(start(folder, free_port(), settings), capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    return done.stderr


def with_issuer(leaf: Identity) -> Identity:
    return Identity(leaf.key, leaf.pem, leaf.authority)


def with_wrong_secret(owner: Identity) -> Identity:
    """OpenSSL compares only the public half of a key with the certificate."""
    der, key = owner.key.with_suffix(".der"), owner.key.with_suffix(".wrong")
    run("openssl", "ec", "-in", owner.key, "-outform", "DER", "-out", der)
    changed = bytearray(der.read_bytes())
    changed[20] ^= 1
    key.write_text(ssl.DER_cert_to_PEM_cert(bytes(changed)).replace("CERTIFICATE", "EC PRIVATE KEY"))
    return Identity(key, owner.certificate, owner.authority)


KEYTOOL = {
    "P-256": ("-keyalg", "EC", "-groupname", "secp256r1"),
    "P-384 in JKS": ("-keyalg", "EC", "-groupname", "secp384r1", "-storetype", "JKS"),
    "RSA": ("-keyalg", "RSA"),
    "Ed25519": ("-keyalg", "Ed25519"),
}


@pytest.mark.default_cases(kind=["P-256"])
@pytest.mark.parametrize("kind", KEYTOOL)
def test_the_recipe_of_kafkas_documentation(brokers, broker_kind, kind, tmp_path):
    authority = root(tmp_path, "ca", key=KEYS["rsa"])
    stores = {
        "ssl.keystore.location": recipes.key_store(tmp_path / "own.jks", authority, "localhost", *KEYTOOL[kind]),
        "ssl.keystore.password": PASSWORD,
        "ssl.truststore.location": recipes.trust_store(tmp_path / "trust.jks", authority),
        "ssl.truststore.password": PASSWORD,
    }
    address = at_localhost(brokers.create(broker_kind), stores | {
        "ssl.client.auth": "required",
        "ssl.enabled.protocols": "TLSv1.3,TLSv1.2,TLSv1.1,TLSv1",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:CN=localhost,O=Shop",
    })
    for versions in ("TLSv1.3", "TLSv1.2,TLSv1.1,TLSv1"):
        assert refusal_by_command(address, tmp_path, stores | {"ssl.enabled.protocols": versions}) == ""
    created = run(KAFKA / "tool", "kafka-topics", "--bootstrap-server", address, "--create", "--topic", "t",
                  "--command-config", tmp_path / "client.properties")
    assert "Created topic t" in created


def check_clients(broker, folder: Path, trusted: list[Identity], clients: list[tuple[Identity, str]]) -> None:
    """Each client has the reason that the log gives for its refusal, or none."""
    own = Authority(folder / "of-broker")
    broker.before = ["env", "RUST_LOG=info"]
    port = TlsBroker(broker, key_store(own.issue("broker")) | trusting(folder, *trusted)).port
    for client, reason in clients:
        before = len(broker.log_path.read_text())
        assert gets_in(port, own, client) == (not reason), client.key.name
        until(f"the log says of {client.key.name}: {reason}",
              lambda r=reason, at=before: r in broker.log_path.read_text()[at:])


def test_a_client_of_version_1_is_in_the_trust_store_or_signed_by_a_root(brokers, broker_kind, tmp_path):
    authority, stranger = root(tmp_path, "ca"), root(tmp_path, "stranger")
    constrained = root(tmp_path, "constrained", "-addext", "nameConstraints=critical,permitted;DNS:example.org")
    leaf, pinned = issue(authority, "leaf", cn="leaf"), issue(stranger, "pinned", cn="pinned")
    pinned_expired = issue(stranger, "pinned-expired", "-days", "-1")
    namesake = issue(stranger, "namesake", "-sha512", cn="stranger")
    old_root = issue(stranger, "old", cn="old", key=KEYS["rsa"])
    run("openssl", "x509", "-req", "-sha1", "-in", tmp_path / "old.csr", "-signkey", old_root.key,
        "-out", old_root.certificate)
    trusted = [authority, constrained, pinned, pinned_expired, namesake, old_root]
    intermediate = issue(authority, "intermediate", cn="intermediate", extensions="basicConstraints=CA:TRUE")
    check_clients(brokers.create(broker_kind), tmp_path, trusted, [
        (issue(old_root, "by-old-root"), ""),
        (issue(root(tmp_path / "rsa", "ca", key=KEYS["rsa"]), "by-another-kind-of-key"), NOBODY),
        (leaf, ""),
        (pinned, ""),
        (namesake, ""),
        (issue(authority, "expired", "-days", "-1"), "has expired"),
        (pinned_expired, "has expired"),
        (with_issuer(issue(stranger, "by-stranger")), NOBODY),
        (issue(root(tmp_path / "again", "ca"), "by-the-same-name"), NOBODY),
        (with_issuer(issue(leaf, "by-leaf")), NOBODY),
        (with_issuer(issue(leaf, "version-3-by-leaf", extensions=LEAF)), "cannot be an intermediate"),
        (with_issuer(issue(pinned, "by-pinned")), NOBODY),
        (issue(namesake, "by-namesake"), NOBODY),
        (with_issuer(issue(intermediate, "by-intermediate")), "the authority that signed it directly"),
        (issue(constrained, "by-constrained"), "name constraints"),
        (with_wrong_secret(leaf), "lacks its private key"),
        (with_wrong_secret(pinned), "lacks its private key"),
    ])


def test_forms_that_java_takes_are_refused_with_their_cause(brokers, broker_kind, tmp_path):
    authority, rsa = root(tmp_path, "ca"), root(tmp_path, "rsa", key=KEYS["rsa"])
    p521, short = root(tmp_path, "p521", key=P521), root(tmp_path, "short", key=["-newkey", "rsa:1024"])
    check_clients(brokers.create(broker_kind), tmp_path, [authority, rsa, p521, short], [
        (issue(authority, "own-p521", key=P521, extensions=LEAF), "P-256, P-384 or Ed25519"),
        (issue(p521, "by-p521", extensions=LEAF), "has an authority with a key for P-521"),
        (issue(short, "by-short"), "has an authority with an RSA key of 1024 bits"),
        (issue(authority, "sha512", "-sha512", extensions=LEAF), "sign it again with SHA-256"),
        (issue(authority, "sha512-version-1", "-sha512"), "sign it again with SHA-256"),
        (issue(rsa, "pss", "-sigopt", "rsa_padding_mode:pss", extensions=LEAF), "sign it again with SHA-256"),
        (issue(authority, "ca-true", extensions="basicConstraints=CA:TRUE"), LEAF),
        (issue(authority, "any", extensions="extendedKeyUsage=anyExtendedKeyUsage"), "=serverAuth,clientAuth"),
        (issue(authority, "policy", extensions="certificatePolicies=critical,1.2.3"), "without `critical`"),
        (issue(authority, "remedies", "-sha256",
               extensions=f"{LEAF}\nextendedKeyUsage=serverAuth,clientAuth\ncertificatePolicies=1.2.3"), ""),
    ])


def test_a_broker_of_version_1_is_checked_by_the_command_line(brokers, broker_kind, tmp_path):
    authority = root(tmp_path, "ca")
    sound, elsewhere = issue(authority, "sound"), issue(authority, "elsewhere", cn="broker.example.org")
    stranger = issue(root(tmp_path / "again", "ca"), "stranger")
    for shown, trusted, host, reason, is_of_host in [
        (sound, sound, "localhost", "", False),
        (issue(authority, "address", cn="127.0.0.1"), authority, "127.0.0.1", "cannot name an IP address", True),
        (elsewhere, authority, "localhost", "is not for localhost, but for broker.example.org", True),
        (elsewhere, elsewhere, "localhost", "is not for localhost", True),
        (issue(authority, "version-3", extensions=LEAF), authority, "localhost", "names no host", True),
        (issue(authority, "expired", "-days", "-1"), authority, "localhost", "has expired", False),
        (stranger, authority, "localhost", NOBODY, False),
        (issue(elsewhere, "by-leaf"), authority, "localhost", NOBODY, False),
        (issue(authority, "sha1", "-sha1"), authority, "localhost", "sign it again with SHA-256", False),
    ]:
        address = at_localhost(brokers.create(broker_kind), key_store(shown)).replace("localhost", host)
        trust = {"ssl.truststore.location": trusted.certificate}
        refusal = refusal_by_command(address, tmp_path, trust)
        assert reason in refusal and bool(reason) == bool(refusal), shown.key.name
        any_host = refusal_by_command(address, tmp_path, trust | {"ssl.endpoint.identification.algorithm": ""})
        assert bool(any_host) == (bool(reason) and not is_of_host), shown.key.name


def test_the_key_decides_which_certificate_is_the_brokers(brokers, broker_kind, tmp_path):
    authority = root(tmp_path, "localhost")
    own = issue(authority, "same-subject")
    unrelated_first = tmp_path / "unrelated-first.pem"
    unrelated_first.write_text(root(tmp_path, "unrelated").certificate.read_text() + own.pem.read_text(), "utf-16")
    for store in (own.pem, unrelated_first):
        address = at_localhost(brokers.create(broker_kind), {"ssl.keystore.location": store})
        assert refusal_by_command(address, tmp_path, {"ssl.truststore.location": own.certificate}) == ""


@pytest.mark.full_only
def test_a_dsa_key_is_passed_over(brokers, broker_kind, tmp_path):
    authority, store = root(tmp_path, "ca"), tmp_path / "own.p12"
    settings = {"ssl.keystore.location": store, "ssl.keystore.password": PASSWORD}
    recipes.keytool(store, "-genkeypair", "-alias", "first", "-keyalg", "DSA", "-dname", "CN=localhost")
    assert re.search("is for a DSA key; .* -keyalg RSA", refusal_at_start(tmp_path, settings))
    recipes.key_store(store, authority, "localhost", "-keyalg", "RSA")
    address = at_localhost(brokers.create(broker_kind), settings)
    assert refusal_by_command(address, tmp_path, {"ssl.truststore.location": authority.certificate}) == ""


def test_an_own_key_is_refused_for_its_true_cause(tmp_path):
    one, other = root(tmp_path, "one"), root(tmp_path, "other")
    run("openssl", "ec", "-no_public", "-in", other.key, "-out", one.key)
    assert "does not belong to its certificate" in refusal_at_start(tmp_path, key_store(one))
    assert "is for a key for P-521" in refusal_at_start(tmp_path, key_store(root(tmp_path, "p521", key=P521)))


@pytest.mark.parametrize("conversion", [
    "pkcs8 -topk8 -v1 PBE-MD5-DES", "pkcs8 -topk8 -v1 PBE-SHA1-RC4-128", "ec -aes128", "pkey -outform DER",
])
def test_the_remedies_for_files_work_as_typed(brokers, broker_kind, conversion, tmp_path):
    def follow(message: str, file: Path, *typed: str) -> Path:
        names = {"FILE": file, "NEW": file.with_suffix(".new")}
        run(*(names.get(word, word) for word in re.search("openssl .* NEW", message)[0].split()), *typed)
        return names["NEW"]

    authority = root(tmp_path, "ca")
    own, key, der = issue(authority, "own"), tmp_path / "old", tmp_path / "ca.der"
    passwords = ("-passin", f"pass:{PASSWORD}", "-passout", f"pass:{PASSWORD}")
    run("openssl", *conversion.split(), "-provider", "default", "-provider", "legacy", *passwords, "-in", own.key,
        "-out", key)
    settings = {"ssl.keystore.location": key, "ssl.key.password": PASSWORD}
    own.key = follow(refusal_at_start(tmp_path, settings), key, *passwords)
    address = at_localhost(brokers.create(broker_kind), settings | key_store(own))
    run("openssl", "x509", "-in", authority.certificate, "-outform", "DER", "-out", der)
    trusted = follow(refusal_by_command(address, tmp_path, {"ssl.truststore.location": der}), der)
    assert refusal_by_command(address, tmp_path, {"ssl.truststore.location": trusted}) == ""
