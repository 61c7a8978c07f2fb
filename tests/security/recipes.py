"""Stores and certificates by the recipe of Kafka's documentation: keytool asks, and `openssl x509 -req` signs."""

from pathlib import Path

import pytest

from security.certificates import KEYS, PASSWORD, Identity, run


def keytool(store: Path, *arguments: object) -> None:
    quick_start = ("-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC")
    run("keytool", *quick_start, "-noprompt", "-keystore", store, "-storepass", PASSWORD, *arguments)


def root(directory: Path, name: str, *options: str, key: list[str] = KEYS["ec"]) -> Identity:
    directory.mkdir(exist_ok=True)
    made = Identity(directory / f"{name}.key", directory / f"{name}.crt", directory / f"{name}.crt")
    run("openssl", "req", "-new", "-x509", *key, "-nodes", "-subj", f"/CN={name}", "-keyout", made.key,
        "-out", made.certificate, *options)
    return made


def sign(request: Path, issuer: Identity, *options: str, extensions: str = "") -> Path:
    """Without extensions, the certificate has version 1."""
    certificate, file = request.with_suffix(".crt"), request.with_suffix(".ext")
    file.write_text(extensions)
    run("openssl", "x509", "-req", "-CA", issuer.certificate, "-CAkey", issuer.key, "-in", request, "-out", certificate,
        "-days", 365, "-CAcreateserial", *options, *(["-extfile", file] if extensions else []))
    if not extensions and "Version: 1 " not in run("openssl", "x509", "-in", certificate, "-noout", "-text"):
        pytest.skip("OpenSSL makes no version 1 by this recipe from 3.2 on")
    return certificate


def issue(
    issuer: Identity, name: str, *options: str, cn: str = "localhost", key: list[str] = KEYS["ec"], extensions: str = ""
) -> Identity:
    request, private = issuer.key.with_name(f"{name}.csr"), issuer.key.with_name(f"{name}.key")
    run("openssl", "req", "-new", *key, "-nodes", "-subj", f"/CN={cn}", "-keyout", private, "-out", request)
    return Identity(private, sign(request, issuer, *options, extensions=extensions), issuer.certificate)


def key_store(store: Path, issuer: Identity, cn: str, *options: str) -> Path:
    request = store.with_suffix(".csr")
    keytool(store, "-genkey", "-alias", "own", "-keypass", PASSWORD, "-dname", f"CN={cn},O=Shop", *options)
    keytool(store, "-certreq", "-alias", "own", "-file", request)
    trust_store(store, issuer)
    keytool(store, "-import", "-alias", "own", "-file", sign(request, issuer))
    return store


def trust_store(store: Path, issuer: Identity) -> Path:
    keytool(store, "-import", "-alias", "CARoot", "-file", issuer.certificate)
    return store
