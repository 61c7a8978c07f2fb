"""Key stores and trust stores: which ones a broker opens, and what it says of those that it does not."""

import socket
import ssl
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from harness.broker import Corelane, free_port
from security.certificates import PASSWORD, Authority, run

SECONDS = 60


@pytest.fixture(scope="module")
def authority(tmp_path_factory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certificates") / "ca")


@pytest.fixture(scope="module")
def broker_identity(authority):
    return authority.issue("broker")


def encrypted(identity, *options: str) -> Path:
    """The key store in PEM, with its key encrypted as `options` say."""
    path = identity.key.with_suffix(f".{len(options)}.encrypted.pem")
    run("openssl", "pkcs8", "-topk8", "-in", identity.key, "-out", path, "-passout", f"pass:{PASSWORD}", *options)
    path.write_text(path.read_text() + identity.certificate.read_text())
    return path


def old_form(identity) -> Path:
    """The key store in PEM, with its key as OpenSSL 1 wrote it."""
    path = identity.key.with_suffix(".old.pem")
    run("openssl", "ec", "-in", identity.key, "-out", path)
    path.write_text(identity.certificate.read_text() + path.read_text())
    return path


def inline(identity) -> dict[str, object]:
    """PEM in the settings, in one line as scripts write it."""
    return {"ssl.keystore.type": "PEM", "ssl.keystore.key": " ".join(identity.key.read_text().split("\n")),
            "ssl.keystore.certificate.chain": identity.certificate.read_text()}


OPENED: dict[str, Callable] = {
    "PEM": lambda one: {"ssl.keystore.location": one.pem},
    "PEM with an encrypted key": lambda one: {
        "ssl.keystore.location": encrypted(one), "ssl.key.password": PASSWORD},
    "PEM with a key that PKCS#12 encrypts": lambda one: {
        "ssl.keystore.location": encrypted(one, "-v1", "PBE-SHA1-3DES"), "ssl.key.password": PASSWORD},
    "PEM with a key of OpenSSL 1": lambda one: {"ssl.keystore.location": old_form(one)},
    "PEM in the settings": inline,
    "PKCS#12 of openssl": lambda one: {"ssl.keystore.location": one.pkcs12(), "ssl.keystore.password": PASSWORD},
    "PKCS#12 of old tools": lambda one: {
        "ssl.keystore.location": one.pkcs12("-legacy"), "ssl.keystore.password": PASSWORD},
    "PKCS#12 of keytool": lambda one: {
        "ssl.keystore.location": one.java_store("PKCS12"), "ssl.keystore.password": PASSWORD},
    "JKS": lambda one: {"ssl.keystore.location": one.java_store("JKS"), "ssl.keystore.password": PASSWORD},
}


def start(directory: Path, port: int, settings: dict[str, object]) -> list[str]:
    all_settings = {"listeners": f"SSL://127.0.0.1:{port}", "log.dirs": directory / "data", **settings}
    # A file keeps what is secret out of the list of processes, and lines of PEM are continued in it.
    text = "".join(f"{name}={str(value).replace(chr(10), chr(92) + 'n')}\n" for name, value in all_settings.items())
    file = directory / "server.properties"
    file.write_text(text)
    return [str(Corelane.binary), "start", "--cores", "0", "--config", str(file)]


def shown_certificate(port: int, authority: Authority) -> bytes:
    """What a client gets that trusts the authority."""
    context = ssl.create_default_context(cafile=str(authority.certificate))
    with (
        socket.create_connection(("127.0.0.1", port), SECONDS) as plain,
        context.wrap_socket(plain, server_hostname="127.0.0.1") as encrypted_socket,
    ):
        return encrypted_socket.getpeercert(binary_form=True)


@pytest.mark.parametrize("form", OPENED)
def test_a_broker_shows_the_certificate_of_its_key_store(form, authority, broker_identity, tmp_path):
    port = free_port()
    command = start(tmp_path, port, OPENED[form](broker_identity))
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    try:
        output = ""
        while f"127.0.0.1:{port}" not in output:
            line = process.stdout.readline()
            assert line, output
            output += line
        expected = ssl.PEM_cert_to_DER_cert(broker_identity.certificate.read_text())
        assert shown_certificate(port, authority) == expected
    finally:
        process.terminate()
        rest, _ = process.communicate(timeout=SECONDS)
    assert PASSWORD not in output + rest


def foreign_key(one, authority) -> Path:
    path = one.key.with_suffix(".foreign.pem")
    path.write_text(authority.issue("other").key.read_text() + one.certificate.read_text())
    return path


def stored(path: Path | str, **further: object) -> dict[str, object]:
    """A key store in a file, and other settings of TLS."""
    named = {f"ssl.{name.replace('_', '.')}": value for name, value in further.items()}
    return {"ssl.keystore.location": path, **named}


# Settings made of the broker's certificate and the authority, and a part of what is said of them.
REFUSED: dict[str, tuple[Callable, str]] = {
    "no key store": (lambda one, ca: {}, "ssl.keystore.location: a listener with TLS needs a key and a certificate"),
    "no such file": (lambda one, ca: stored("/nowhere.pem"), "/nowhere.pem cannot be read: No such file"),
    "another key": (lambda one, ca: stored(foreign_key(one, ca)), "does not belong to its certificate"),
    "a wrong password": (lambda one, ca: stored(one.pkcs12(), keystore_password="no"), "the password is wrong"),
    "a wrong password for JKS": (
        lambda one, ca: stored(one.java_store("JKS"), keystore_password="no"), "the password is wrong"),
    "a missing password": (lambda one, ca: stored(one.pkcs12()), "set ssl.keystore.password"),
    "a missing key password": (lambda one, ca: stored(encrypted(one)), "set ssl.key.password"),
    "a wrong key password": (lambda one, ca: stored(encrypted(one), key_password="no"), "correct ssl.key.password"),
    "a password without a store": (lambda one, ca: {"ssl.keystore.password": "x"}, "set ssl.keystore.location"),
    "a key without a chain": (
        lambda one, ca: {"ssl.keystore.type": "PEM", "ssl.keystore.key": "x"}, "set ssl.keystore.certificate.chain"),
    "PEM under another type": (lambda one, ca: inline(one) | {"ssl.keystore.type": "JKS"}, "add ssl.keystore.type=PEM"),
    "no trust store": (lambda one, ca: stored(one.pem, client_auth="required"), "set ssl.truststore.location"),
    "a trust store without its password": (
        lambda one, ca: stored(one.pem, client_auth="required", truststore_location=ca.trust_store("PKCS12")),
        "set ssl.truststore.password"),
    "an old version": (lambda one, ca: stored(one.pem, enabled_protocols="TLSv1.1"), "TLSv1.1 is not supported"),
    "unknown cipher suites": (
        lambda one, ca: stored(one.pem, cipher_suites="TLS_RSA_WITH_AES_128_CBC_SHA"), "none of them is supported"),
    "cipher suites for another kind of key": (
        lambda one, ca: stored(one.pem, cipher_suites="TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"), "listener's ECDSA key"),
    "a rule that is none": (lambda one, ca: stored(one.pem, principal_mapping_rules="RULE:x"), "is incomplete"),
}


def test_check_finds_a_name_rule_that_a_start_refuses(broker_identity, tmp_path):
    settings = stored(broker_identity.pem, principal_mapping_rules="RULE:^CN=([[:alpha:]]+)$/$1/,DEFAULT")
    command = [Corelane.binary, "check", start(tmp_path, free_port(), settings)[-1]]
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=False)
    assert done.returncode == 2 and "ssl.principal.mapping.rules" in done.stderr, done.stderr


@pytest.mark.parametrize("what", REFUSED)
def test_a_broker_does_not_start_with(what, authority, broker_identity, tmp_path):
    settings, said = REFUSED[what]
    command = start(tmp_path, free_port(), settings(broker_identity, authority))
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=False)
    assert done.returncode != 0
    assert said in done.stderr, done.stderr
    assert PASSWORD not in done.stderr
