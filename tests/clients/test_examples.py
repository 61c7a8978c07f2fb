"""The programs in the documents, run as they stand there; only the broker's address is another."""

import re
import subprocess
import sys

import pytest

from harness.paths import REPOSITORY


def programs(document: str, broker) -> list[str]:
    text = (REPOSITORY / document).read_text()
    found = re.findall(r"```python\n(.*?)```", text, re.DOTALL)
    assert all("localhost:9092" in program for program in found)
    return [program.replace("localhost:9092", broker.address) for program in found]


def run(program: str) -> list[str]:
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout.splitlines()


@pytest.mark.in_turn
def test_quickstart(broker):
    [program] = programs("docs/start/guide.md", broker)
    assert run(program)[-1].endswith("b'who' b'hello from Python'")
