"""Certificates and stores for tests, made by openssl and keytool when a test needs them."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

PASSWORD = "store secret"
KEYS = {
    "ec": ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
    "rsa": ["-newkey", "rsa:2048"],
}
# `openssl req` cannot choose the dates of a certificate.
CA_SETTINGS = """
[ca]
default_ca = tests
[tests]
database = {directory}/index
new_certs_dir = {directory}
rand_serial = yes
default_md = sha256
policy = any
copy_extensions = copy
[any]
commonName = optional
"""


def run(*command: object) -> str:
    done = subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@dataclass
class Identity:
    """A key and its certificate, each in a file of its own, and the certificate of the authority."""

    key: Path
    certificate: Path
    authority: Path

    @property
    def pem(self) -> Path:
        """All in one file, as a key store in PEM has it."""
        path = self.key.with_suffix(".pem")
        path.write_text(self.key.read_text() + self.certificate.read_text() + self.authority.read_text())
        return path

    def pkcs12(self, *options: str) -> Path:
        """As a key store in PKCS#12, which openssl protects as `options` say."""
        path = self.key.with_suffix(f".{len(options)}.p12")
        run("openssl", "pkcs12", "-export", "-inkey", self.key, "-in", self.certificate, "-certfile", self.authority,
            "-name", "broker", "-out", path, "-passout", f"pass:{PASSWORD}", *options)
        return path

    def java_store(self, kind: str) -> Path:
        """As a key store that keytool has written."""
        path = self.key.with_suffix(f".{kind}")
        path.unlink(missing_ok=True)
        run("keytool", "-importkeystore", "-noprompt", "-srckeystore", self.pkcs12(), "-srcstoretype", "PKCS12",
            "-srcstorepass", PASSWORD, "-destkeystore", path, "-deststoretype", kind, "-deststorepass", PASSWORD)
        return path


class Authority:
    """Signs certificates."""

    def __init__(self, directory: Path, name: str = "Test CA"):
        directory.mkdir(parents=True)
        self.directory = directory
        self.key, self.certificate = directory / "ca.key", directory / "ca.pem"
        # Python's default context refuses an authority without a key usage.
        run("openssl", "req", "-x509", *KEYS["ec"], "-nodes", "-subj", f"/CN={name}", "-keyout", self.key,
            "-addext", "keyUsage=critical,digitalSignature,keyCertSign", "-out", self.certificate)

    def issue(self, name: str, subject: str | None = None, kind: str = "ec", hosts: str = "IP:127.0.0.1") -> Identity:
        """Signs a certificate for a new key."""
        key, certificate = self.directory / f"{name}.key", self.directory / f"{name}.crt"
        run("openssl", "req", "-x509", "-CA", self.certificate, "-CAkey", self.key, *KEYS[kind], "-nodes", "-utf8",
            "-subj", subject or f"/CN={name}", "-addext", f"subjectAltName={hosts}",
            "-addext", "basicConstraints=critical,CA:FALSE", "-keyout", key, "-out", certificate)
        return Identity(key, certificate, self.certificate)

    def issue_expired(self, name: str) -> Identity:
        """Signs a certificate that was valid in 2020."""
        settings, request = self.directory / "ca.conf", self.directory / f"{name}.csr"
        settings.write_text(CA_SETTINGS.format(directory=self.directory))
        (self.directory / "index").touch()
        key, certificate = self.directory / f"{name}.key", self.directory / f"{name}.crt"
        run("openssl", "req", "-new", *KEYS["ec"], "-nodes", "-subj", f"/CN={name}",
            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", request)
        run("openssl", "ca", "-batch", "-notext", "-config", settings, "-cert", self.certificate, "-keyfile", self.key,
            "-startdate", "20200101000000Z", "-enddate", "20210101000000Z", "-in", request, "-out", certificate)
        return Identity(key, certificate, self.certificate)

    def trust_store(self, kind: str) -> Path:
        """Its certificate alone, as a trust store that keytool has written."""
        path = self.directory / f"trust.{kind}"
        path.unlink(missing_ok=True)
        run("keytool", "-importcert", "-noprompt", "-alias", "ca", "-file", self.certificate, "-keystore", path,
            "-storetype", kind, "-storepass", PASSWORD)
        return path


def self_signed(directory: Path, name: str) -> Identity:
    """As `openssl req -x509` makes it by default: it says that it is an authority."""
    key, certificate = directory / f"{name}.key", directory / f"{name}.crt"
    run("openssl", "req", "-x509", *KEYS["ec"], "-nodes", "-subj", f"/CN={name}", "-keyout", key, "-out", certificate)
    return Identity(key, certificate, certificate)
