"""Runs the commands of a page in docs/operate as they are typed, apart from hosts, ports and paths."""

import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

from harness.broker import Corelane
from harness.paths import REPOSITORY


def blocks(page: str, language: str) -> list[str]:
    text = (REPOSITORY / "docs" / "operate" / page).read_text()
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def adapted(text: str, replacements: Mapping[str, object]) -> str:
    """Where several match, the first one counts."""
    return re.sub("|".join(map(re.escape, replacements)), lambda found: str(replacements[found[0]]), text)


def shell(commands: str, directory: Path, status: int = 0) -> str:
    """Returns the standard output, or the standard error of commands that are expected to fail."""
    variables = os.environ | {"PATH": f"{Corelane.binary.parent}:{os.environ['PATH']}"}
    bash = ["bash", "-e", "-c", commands]
    done = subprocess.run(bash, cwd=directory, env=variables, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == status, f"{commands}\n{done.stdout}{done.stderr}"
    return done.stderr if status else done.stdout
