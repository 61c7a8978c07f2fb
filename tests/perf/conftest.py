"""Fixtures of the tests of `corelane perf run`."""

import pytest

from harness.perf_run import Observer, Perf


@pytest.fixture
def perf(tmp_path, monkeypatch):
    monkeypatch.setenv("CORELANE_PROFILES_DIR", str(tmp_path / "profiles"))
    perf = Perf(tmp_path)
    yield perf
    perf.end()


@pytest.fixture
def observer(broker, perf):
    return Observer(broker.address, perf.prefix)
