"""Fixtures of the tests of tiered storage."""

import pytest

from tiered.logs import tiered_settings


@pytest.fixture
def store(tmp_path):
    """An empty directory for remote segments."""
    (tmp_path / "store").mkdir()
    return tmp_path / "store"


@pytest.fixture
def tiered_broker(brokers, store):
    """A running broker of this test's own, with two shards, that tiers to `store`."""
    return brokers.create("corelane-2", **tiered_settings(store)).start()


@pytest.fixture(scope="module")
def shared_store(tmp_path_factory):
    return tmp_path_factory.mktemp("store")


@pytest.fixture(scope="module")
def shared_broker(module_brokers, shared_store):
    """As `tiered_broker`, for all tests of a module. It tiers to `shared_store`."""
    return module_brokers.create("corelane-2", **tiered_settings(shared_store)).start()
