"""The scripts for share and streams groups, ours and Java's, print with Corelane what Java's print with Kafka 4.4.0."""

import difflib
import functools

import pytest

from clients.group_tool_scenarios import JAVA_SCENARIOS, SCENARIOS, Terminal
from clients.test_command_line import Ours
from harness.newest_kafka import QUICK_GROUPS

REFERENCE = "kafka-4.4"
SETTINGS = QUICK_GROUPS | {"node.id": 1, "auto.create.topics.enable": "false"}
pytestmark = pytest.mark.in_turn


def play(scenario, scripts, broker):
    terminal = Terminal(scripts, broker)
    scenario(terminal)
    return terminal.lines


@pytest.fixture(scope="module")
def assert_as_with_kafka(module_brokers, newest_toolbox):
    kafka = module_brokers.create(REFERENCE, **SETTINGS).start()
    expected = functools.cache(lambda scenario: play(scenario, newest_toolbox, kafka))

    def check(scenario, lines):
        difference = "\n".join(difflib.unified_diff(expected(scenario), lines, "Kafka", "here", lineterm="", n=2))
        assert not difference, difference

    return check


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_our_scripts(scenario, broker_kind, module_brokers, tmp_path, full, request):
    lines = play(scenario, Ours(tmp_path), module_brokers.share(broker_kind, **SETTINGS))
    if full:
        request.getfixturevalue("assert_as_with_kafka")(scenario, lines)


@pytest.mark.full_only
@pytest.mark.parametrize("scenario", SCENARIOS + JAVA_SCENARIOS)
def test_the_scripts_of_kafka(scenario, brokers, newest_toolbox, assert_as_with_kafka):
    assert_as_with_kafka(scenario, play(scenario, newest_toolbox, brokers.create("corelane-2", **SETTINGS).start()))
