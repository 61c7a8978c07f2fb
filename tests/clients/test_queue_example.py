"""The example and the commands of docs/start/queues.md, as they stand there."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from harness.broker import Corelane
from harness.dev_broker import DevBroker
from harness.paths import REPOSITORY, WORK

PAGE = (REPOSITORY / "docs" / "start" / "queues.md").read_text()
SECONDS_MAX = 240


@pytest.fixture
def shell(tmp_path):
    shutil.copytree(REPOSITORY / "examples" / "queue", tmp_path / "examples" / "queue")
    (tmp_path / "corelane").symlink_to(Corelane.binary.absolute())
    (tmp_path / "tmp").mkdir()
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "TMPDIR": str(tmp_path / "tmp")}

    def run(line, **variables):
        how = {"cwd": tmp_path, "env": environment | variables, "timeout": SECONDS_MAX}
        return subprocess.check_output(line, shell=True, text=True, **how)

    return run


def by_address(output):
    """The lines without their times. Only those of one key have a fixed order."""
    lines = [line.split(" s: ")[-1] for line in output.splitlines()]
    return sorted(lines, key=lambda line: re.findall(r"\w+@|nonsense", line))


@pytest.mark.default_cases(is_first_run=[False])
@pytest.mark.parametrize("is_first_run", [False, True])
def test_the_example_prints_what_the_page_shows(shell, tmp_path, is_first_run):
    if not is_first_run:
        (tmp_path / "examples" / ".venv").symlink_to(WORK / "venv")
    [(command, shown)] = re.findall(r"^\$ (.*)\n([^`]+)", PAGE, re.MULTILINE)
    printed = shell(command, CORELANE_PROFILE="of-the-user")
    assert by_address(printed) == by_address(shown)
    # The delay and the pauses. A busy machine only lengthens them.
    for age, attempt in re.findall(r"^(\S+) s: .* attempt (\d)", printed, re.MULTILINE):
        assert float(age) >= {"1": 1.0, "2": 1.4, "3": 2.2}[attempt], printed
    assert not list((tmp_path / "tmp").iterdir())


def test_the_example_finds_the_program_that_the_readme_builds(shell, tmp_path):
    (tmp_path / "examples" / ".venv").symlink_to(WORK / "venv")
    (tmp_path / "target" / "quick").mkdir(parents=True)
    (tmp_path / "corelane").rename(tmp_path / "target" / "quick" / "corelane")
    assert "dead letter: nonsense" in shell("examples/queue/run")


def test_the_commands_set_up_a_queue_and_remove_its_group(shell, tmp_path):
    commands = re.findall(r"^    (corelane .*)", PAGE, re.MULTILINE)
    with DevBroker(tmp_path, "--temporary") as broker:
        place = commands.index("corelane groups list")
        commands[place:place] = [
            "echo nonsense | corelane produce -t jobs",
            f"{sys.executable} examples/queue/worker.py --deliveries 1 --bootstrap-server {broker.address}",
            "corelane consume dlq.jobs --from-beginning --max-messages 1 --json",
        ]
        commands.append("corelane groups list")
        printed = [shell(command, CORELANE_BOOTSTRAP_SERVERS=broker.address) for command in commands]
    dead_letter, listed, described = printed[place + 2 : place + 5]
    assert "nonsense" in dead_letter and "__dlq.errors.delivery.count" in dead_letter
    assert "workers" in listed and "jobs" in described and "workers" not in printed[-1]
