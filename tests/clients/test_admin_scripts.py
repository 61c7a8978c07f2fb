"""Scripts as administrators have them, which look at what Kafka's tools print and how they end.

They run with our program under the names of the tools; against Apache Kafka, with Kafka's own tools. What a script has to print
stands at its end.
"""

import os
import re
import subprocess

import pytest

from harness.broker import Corelane
from harness.paths import KAFKA, TESTS

SCRIPTS = sorted((TESTS / "clients" / "admin_scripts").glob("*.sh"))
TOOLS = re.findall(r"^ +(kafka-[\w-]+)\) class=", (KAFKA / "tool").read_text(), re.MULTILINE)
# Kafka's tools take seconds to start, and many more on a busy machine.
SECONDS_MAX = 300
SETTINGS = {"node.id": 1, "group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 5}


@pytest.fixture
def broker(module_brokers, broker_kind):
    return module_brokers.share(broker_kind, **SETTINGS)


@pytest.fixture
def tools(broker, tmp_path):
    """A folder with all tools."""
    for name in TOOLS:
        tool = tmp_path / f"{name}.sh"
        if broker.is_reference:
            tool.write_text(f'#!/bin/sh\nexec {KAFKA / "tool"} {name} "$@"\n')
            tool.chmod(0o755)
        else:
            tool.symlink_to(Corelane.binary)
    return tmp_path


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.stem)
@pytest.mark.default_cases(broker_kind=["corelane-1"])
def test_a_script_finds_what_it_looks_for(script, broker, broker_kind, tools):
    expected = re.findall(r"^#> ?(.*)$", script.read_text(), re.MULTILINE)
    assert expected, "it says what it prints"
    environment = os.environ | {"PATH": f"{tools}:{os.environ['PATH']}", "BROKER": broker.address, "LC_ALL": "C.UTF-8"}
    done = subprocess.run(["bash", script], env=environment, capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
    assert done.stdout.splitlines() == expected, done.stderr
