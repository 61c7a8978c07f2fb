"""Fixtures of the tests about logins."""

import pytest
from logins import secure

from harness.gssapi import Context
from harness.kerberos import BROKER, Kdc


@pytest.fixture(scope="module")
def secure_broker(module_brokers, broker_kind, tmp_path_factory):
    """One for each kind, shared by the tests of a module."""
    if broker_kind not in module_brokers.shared:
        folder = tmp_path_factory.mktemp("clients")
        module_brokers.shared[broker_kind] = secure(module_brokers, broker_kind, folder)
    return module_brokers.shared[broker_kind]


@pytest.fixture(scope="module")
def kdc(tmp_path_factory):
    kdc = Kdc(tmp_path_factory.mktemp("kdc"))
    kdc.keytab(BROKER)
    yield kdc
    kdc.end()


@pytest.fixture
def context_of(kdc, monkeypatch):
    """Begins a login with the tickets of a cache."""
    monkeypatch.setenv("KRB5_CONFIG", str(kdc.config))

    def begin(cache, service=BROKER, **options):
        monkeypatch.setenv("KRB5CCNAME", str(cache))
        return Context(service, **options)

    return begin
