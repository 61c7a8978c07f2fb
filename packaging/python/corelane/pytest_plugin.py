"""The fixtures `corelane` and `fresh_corelane`. pytest finds them through the wheel's entry point."""

from collections.abc import Generator, Iterator, Mapping
from typing import Any

import pytest

from .broker import Broker, BrokerError

# The name of both the option in pytest's configuration and the mark.
SETTINGS = "corelane_settings"


@pytest.fixture(scope="session")
def corelane(pytestconfig: pytest.Config) -> Iterator[Broker]:
    """A broker that all tests share. It has `bootstrap_servers`, `registry_url` and `console_url`."""
    with _start(_configured_settings(pytestconfig)) as broker:
        yield broker


@pytest.fixture
def fresh_corelane(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """An empty broker for this test alone. `@pytest.mark.corelane_settings({...})` gives it settings."""
    settings = _configured_settings(request.config)
    # The mark closest to the test wins.
    for mark in reversed(list(request.node.iter_markers(SETTINGS))):
        if mark.kwargs or len(mark.args) != 1 or not isinstance(mark.args[0], Mapping):
            pytest.fail(f'the mark takes one dictionary, as in {SETTINGS}({{"num.partitions": 3}})', pytrace=False)
        settings.update(mark.args[0])
    with _start(settings) as broker:
        yield broker


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini(SETTINGS, "Settings of all Corelane brokers, one NAME=VALUE on each line", type="linelist")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", f"{SETTINGS}(settings): a dictionary of broker settings for fresh_corelane")


def pytest_runtest_call(item: pytest.Item) -> None:
    fixtures = getattr(item, "fixturenames", ())
    if item.get_closest_marker(SETTINGS) and "corelane" in fixtures and "fresh_corelane" not in fixtures:
        remedy = f"use the fixture fresh_corelane, or set {SETTINGS} in pytest's configuration file"
        pytest.fail(f"the mark {SETTINGS} cannot change the shared broker; {remedy}", pytrace=False)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Adds the broker's log to the report of a failed test."""
    report = (yield).get_result()
    if report.failed:
        for name, value in (getattr(item, "funcargs", None) or {}).items():
            if isinstance(value, Broker):
                report.sections.append((f"Captured log of {name}", value.log()))


def _configured_settings(config: pytest.Config) -> dict[str, object]:
    settings: dict[str, object] = {}
    for line in config.getini(SETTINGS):
        name, separator, value = line.partition("=")
        if not separator:
            pytest.fail(f"{SETTINGS} has the line {line!r}; write it as NAME=VALUE", pytrace=False)
        settings[name.strip()] = value.strip()
    return settings


def _start(settings: Mapping[str, object]) -> Broker:
    try:
        return Broker(settings)
    except BrokerError as error:
        # The broker's message names the cause, and a traceback would bury it.
        raise pytest.fail.Exception(str(error), pytrace=False) from None
